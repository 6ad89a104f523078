package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/broker/migration"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/tieredimport"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/config"
)

// RemoteImportCommand returns `moldau remote import`.
func RemoteImportCommand() *cobra.Command {
	a, r := &app{}, new(tieredimport.Import)
	c := &cobra.Command{
		Use: "import [URL]", Short: "Copy the records that Apache Kafka has tiered into Moldau's store", Args: cobra.MaximumNArgs(1),
		Long: "Fetch the records that a running cluster of Apache Kafka has in its remote storage, and store them with\n" +
			"the same offsets, so that its nodes can switch to Moldau. You can interrupt the command; the next run\n" +
			"resumes from there. Without --apply it only shows what is missing.\n\n" +
			"  --apply            copy, and change nothing in the cluster\n" +
			"  --apply --pause    copy, pause Kafka's uploads, and copy the rest; then switch the nodes\n" +
			"  --apply --finish   when all brokers run Moldau: let it upload; there is no way back\n" +
			"  --apply --cancel   when all brokers run Apache Kafka: let it upload again\n\n" +
			"See\n" + DocsURL + "docs/guide/migrate-tiered.md",
		RunE: func(cmd *cobra.Command, args []string) error {
			if r.Parallel < 1 || r.Pause && (r.Finish || r.Cancel) || r.Finish && r.Cancel {
				return usageErrorf("give at most one of --pause, --finish and --cancel, and a --parallel of at least 1")
			}
			store, err := OpenStore(cmp.Or(args...))
			if err != nil {
				return err
			}
			if r.Client, err = a.newClient(cmd.Context()); err != nil {
				return err
			}
			defer r.Client.Close()
			r.Log, r.Identify = cmd.ErrOrStderr(), r.Client.IdentifyNode
			return a.addErrorHint(runImport(cmd.Context(), r, store, cmd.OutOrStdout(), a.format == "json"))
		},
	}
	a.addConnectionFlags(c)
	c.Flags().BoolVar(&r.Apply, "apply", false, "make the changes")
	c.Flags().BoolVar(&r.Pause, "pause", false, "also pause the uploads of all tiered topics, so that the copy stays complete")
	c.Flags().BoolVar(&r.Finish, "finish", false, "delete "+config.ApacheTieringTopic+", and end the pause")
	c.Flags().BoolVar(&r.Cancel, "cancel", false, "end the pause, and stay with Apache Kafka")
	c.Flags().IntVar(&r.Parallel, "parallel", 4, "how many partitions to copy at a time; each needs up to 200 MB of memory")
	return a.addFormatFlag(c)
}

func runImport(ctx context.Context, r *tieredimport.Import, store objectstore.Store, out io.Writer, asJSON bool) error {
	result, err := r.Run(ctx, store)
	if err != nil {
		return err
	}
	if err := printImport(r, out, asJSON, cmp.Or(result, nextImportStep(r))); err != nil || !r.Apply || !r.Pause || r.IsComplete() {
		return err
	}
	return fmt.Errorf("%w: the import is not complete; run it again", migration.ErrStopped)
}

func nextImportStep(r *tieredimport.Import) string {
	switch {
	case len(r.Partitions) == 0:
		return "The cluster has no tiered topic."
	case r.IsComplete():
		return "The import is complete, and the uploads are paused. Switch the nodes, and then run this command with --finish."
	case !r.Apply && r.Pause:
		return "Nothing was changed. With --apply, the missing records are copied and the uploads are paused. The disks then grow until --finish or --cancel."
	case !r.Apply:
		return "Nothing was changed. With --apply, the missing records are copied."
	}
	return "Before you switch a node, run this command with --apply --pause."
}

func printImport(r *tieredimport.Import, out io.Writer, asJSON bool, next string) error {
	t := newTable("TOPIC", "PARTITION", "START", "NEEDED", "IMPORTED", "MISSING", "PAUSED")
	for _, p := range r.Partitions {
		t.addRow(p.Topic, p.Partition, p.Start, max(p.Needed, p.Start), max(p.Imported, p.Start), p.Missing(), r.IsPaused(p.Topic))
	}
	if asJSON {
		return writeJSON(out, map[string]any{
			"partitions": t.objects(), "complete": r.IsComplete(), "copied_bytes": r.Progress.Bytes, "skipped_offsets": r.Progress.Skipped, "next": next,
		})
	}
	if err := t.writeText(out); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "\n%s\n", next)
	return err
}
