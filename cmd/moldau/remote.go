package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/logstore/objectstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func remoteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remote",
		Short: "Check the object store of tiered topics and backups",
		Long: "These commands talk to the object store, and need no running broker. They take the value of\n" +
			"moldau.remote.url as their argument, or from MOLDAU_REMOTE_URL.",
	}
	cmd.AddCommand(remoteCheckCommand())
	return cmd
}

// openStore opens the store of the first argument, or else that of the environment.
func openStore(args []string) (objectstore.Store, error) {
	url := cmp.Or(append(args, os.Getenv("MOLDAU_REMOTE_URL"))...)
	store, err := objectstore.Open(url, vfs.OS)
	if err != nil {
		return nil, &cli.UsageError{Err: fmt.Errorf("the URL of the store: %w", err)}
	}
	return store, nil
}

func remoteCheckCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check [URL]",
		Short: "Try whether a store and its credentials can do all that Moldau needs",
		Args:  cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			store, err := openStore(args)
			if err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			err = objectstore.Check(cmd.Context(), store, func(step string, took time.Duration) {
				fmt.Fprintf(out, "ok  %s (%d ms)\n", step, took.Milliseconds())
			})
			if err != nil {
				return err
			}
			switch owner, err := objectstore.Owner(cmd.Context(), store); {
			case errors.Is(err, objectstore.ErrNotFound):
				fmt.Fprintln(out, "The store works. No cluster uses it yet.")
			case err != nil:
				return err
			default:
				fmt.Fprintf(out, "The store works. It belongs to the cluster %s.\n", owner)
			}
			return nil
		},
	}
}
