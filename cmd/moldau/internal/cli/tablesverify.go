package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/plugin/s3"
	"github.com/moldau-broker/moldau/plugin/tables/command"
	"github.com/moldau-broker/moldau/protocol/config"
)

func verifyTableCommand(a *app) *cobra.Command {
	var url string
	c := a.addFormatFlag(&cobra.Command{
		Use: "verify TOPIC", Short: "Compare a table with its topic, row by row", Args: requireArgs("TOPIC"),
		Long: "Read all files of a table and all records of its topic on this machine, and check that each committed\n" +
			"record below the table's end has exactly one row with its values. It needs credentials for the bucket in\n" +
			"the AWS_ variables, and the registry for values with a schema. The exit code is 4 if they differ, or if\n" +
			"a file is corrupt.",
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			report, err := a.verifyTable(ctx, cmd, cl, args[0], url)
			if err != nil {
				return err
			}
			if w := cmd.OutOrStdout(); a.format == "json" {
				err = writeJSON(w, report)
			} else {
				printVerification(w, args[0], report)
			}
			if report.ProblemCount > 0 {
				return atRiskError{fmt.Errorf("the table has %d problems; drop it and enable it again to build it from the "+
					"topic, which loses the rows of records that the topic no longer has; but rows from before a change of %s "+
					"may differ and still be correct", report.ProblemCount, config.TableContext)}
			}
			return err
		}),
	})
	c.Flags().StringVar(&url, "remote", "", "the `URL` of the tables as this machine reaches them (default: "+config.TablesURL+" of the brokers)")
	a.registry.registerFlags(c.Flags())
	return c
}

func printVerification(w io.Writer, topic string, r command.Report) {
	fmt.Fprintf(w, "Checked %s in %s: %d matching, %d not decodable, %d no longer in the topic.\n", units.Count(r.Rows, "row"), units.Count(r.Files, "file"), r.Equal, r.Undecoded, r.Outlived)
	if r.IsTopicDeleted {
		fmt.Fprintln(w, "Only the files were checked, because the table's topic was deleted. A new topic of that name has no rows in it.")
	}
	if r.UnreadOffsets > 0 {
		fmt.Fprintf(w, "The table has not read %s yet; see: moldau tables status %s\n", units.Count(r.UnreadOffsets, "later offset"), topic)
	}
	if r.GapOffsets > 0 {
		fmt.Fprintf(w, "The table has gaps of %d offsets; see: moldau tables status %s\n", r.GapOffsets, topic)
	}
	for _, p := range append(command.DescribeForgotten(r.Forgotten), r.Problems...) {
		fmt.Fprintln(w, forTerminal(p))
	}
}

func (a *app) verifyTable(ctx context.Context, cmd *cobra.Command, cl *client.Client, topic, url string) (report command.Report, _ error) {
	t, err := command.Read(ctx, cl, topic)
	if err != nil {
		return report, err
	}
	store, err := s3.Open(cmp.Or(url, t.StoreURL), vfs.OS)
	if err != nil {
		return report, err
	}
	defer objectstore.CloseIdle(store)
	registry, err := a.connectToRegistry(cmd)
	if err != nil {
		return report, err
	}
	defer registry.Close()
	bar := newProgressBar(cmd.ErrOrStderr())
	defer bar.close()
	report, err = t.Verify(cmd.Context(), cl, store, registry, func(files, bytes int64) {
		bar.draw(operator.Progress{Done: int(files), Moves: int(t.Files), Copied: bytes, Bytes: t.Bytes}, "files")
	})
	if command.IsRegistryError(err) {
		err = fmt.Errorf("%w%s", err, a.registryHint(cmd, err))
	}
	return report, err
}
