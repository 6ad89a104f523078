package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
)

func restoreCommand() *cobra.Command {
	var f serveFlags
	var o restore.Options
	var ifEmpty bool
	cmd := &cobra.Command{
		Use:   "restore [server.properties]",
		Short: "Bring a cluster or a topic back from its backup",
		Long: "Fill the empty data directories of a stopped node from the backup of moldau.backup.enable.\n" +
			"Give it the same settings as `moldau serve`. In a cluster, run it on each node with the\n" +
			"same --cut, and start the nodes afterwards.\n\n" +
			"Without --apply it only shows what it would restore, and what is lost. You can interrupt it\n" +
			"and run it again. See docs/guide/backup.md.",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.Node, err = f.loadConfig(); err != nil {
				return err
			}
			if err = restore.Node(cmd.Context(), o, cmd.OutOrStdout()); ifEmpty && errors.Is(err, restore.ErrNotEmpty) {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), "The node has data, so nothing is restored.")
			}
			return err
		},
	}
	f.defineSettingFlags(cmd)
	cli.AddChoiceFlags(cmd, &o.Choice)
	flags := cmd.Flags()
	flags.StringVar(&o.From, "from", "", "the `URL` of the store (default: the setting moldau.remote.url)")
	flags.BoolVar(&o.SingleNode, "single-node", false, "give all partitions to this node, with one replica")
	flags.BoolVar(&o.ReadOnly, "read-only", false, "a drill: neither this command nor the restored cluster writes to the store")
	flags.BoolVar(&o.StartOver, "start-over", false, "abandon an earlier restore; the command says when this is needed")
	flags.BoolVar(&ifEmpty, "if-empty", false, "succeed without a change if the node has data, as an init container must")
	flags.BoolVar(&o.Apply, "apply", false, "write the files")
	cmd.AddCommand(cli.RestoreTopicCommand())
	return cmd
}
