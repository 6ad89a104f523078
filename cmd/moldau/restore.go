package main

import (
	"errors"
	"fmt"
	"strconv"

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
		Short: "Restore a cluster or a topic from a backup",
		Long: "Restore a backup (see moldau.backup.enable) into the empty data directories of a stopped node. Use the\n" +
			"same settings as `moldau serve`. In a cluster, run it on each node with the same --restore-point, and\n" +
			"start the nodes afterwards.\n\n" +
			"Without --apply it only shows what it would restore, and what is lost. You can interrupt it and run it\n" +
			"again. See\n" + cli.DocsURL + "docs/guide/restore.md",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.Node, err = f.loadConfig(); err != nil {
				return err
			}
			if err = restore.Node(cmd.Context(), o, cmd.OutOrStdout()); ifEmpty && errors.Is(err, restore.ErrNotEmpty) {
				cli.AddFact(cmd.OutOrStdout(), "applied", false)
				_, err = fmt.Fprintln(cmd.OutOrStdout(), "The node already has data, so nothing was restored.")
			}
			return err
		},
	}
	f.defineSettingFlags(cmd)
	cli.AddChoiceFlags(cmd, &o.Choice)
	flags := cmd.Flags()
	flags.StringVar(&o.From, "from", "", "the `URL` of the store (default: the setting moldau.remote.url)")
	flags.BoolVar(&o.SingleNode, "single-node", false, "restore all partitions to this node, with a replication factor of 1")
	flags.Int32SliceVar(&o.Brokers, "brokers", nil, "the `IDS` of all brokers of the restored cluster, such as 1,2,3 (default: those of the backup)")
	flags.BoolVar(&o.TakeOver, "take-over", false, "restore even if the old cluster is still running, which stops its backups and uploads")
	flags.BoolVar(&o.ReadOnly, "read-only", false, "test restore: neither this command nor the restored cluster writes to the store")
	flags.BoolVar(&o.StartOver, "start-over", false, "abandon an earlier restore; the command says when this is needed")
	flags.BoolVar(&o.SkipCorrupt, "skip-corrupt", false, "discard the records of a partition up to and including its last corrupt or missing ones")
	flags.BoolVar(&ifEmpty, "if-empty", false, "do nothing and succeed if the node already has data (for init containers)")
	flags.BoolVar(&o.Apply, "apply", false, "write the files")
	cmd.AddCommand(cli.RestoreTopicCommand(), restoreUndoCommand())
	return cli.ReportInJSON(cmd)
}

func restoreUndoCommand() *cobra.Command {
	var from string
	var o restore.UndoOptions
	cmd := &cobra.Command{
		Use:   "undo GENERATION",
		Short: "Undo a restore, and return the store to the previous cluster",
		Long: "Undo a restore, and return the store to the cluster that had it before. The older cluster then resumes\n" +
			"its backup and its tiered topics, without a restart. Stop the restored nodes first; they can never use\n" +
			"the store again.\n\n" +
			"Without --apply it only shows what it would do. You can interrupt it and run it again.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			generation, err := strconv.ParseInt(args[0], 10, 32)
			if err != nil || generation < 1 {
				return &cli.UsageError{Err: errors.New("specify the generation that the restore printed, such as 1")}
			}
			store, err := cli.OpenStore(from)
			if err != nil {
				return err
			}
			o.Generation = int32(generation)
			cli.AddFact(cmd.OutOrStdout(), "generation", generation)
			return restore.Undo(cmd.Context(), store, o, cmd.OutOrStdout())
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "the `URL` of the store (default: MOLDAU_REMOTE_URL)")
	cmd.Flags().BoolVar(&o.Apply, "apply", false, "change the store")
	return cli.ReportInJSON(cmd)
}
