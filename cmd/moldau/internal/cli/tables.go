package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/tables/command"
	"github.com/moldau-broker/moldau/protocol/config"
)

const tablesGuide = DocsURL + "docs/guide/tables.md"

func tablesCommand(a *app) *cobra.Command {
	c := newParentCommand("tables", "Keep topics as Iceberg tables that DuckDB and Spark can query",
		enableTableCommand(a), tableStatusCommand(a), flushTableCommand(a), verifyTableCommand(a), resumeTableCommand(a), dropTableCommand(a))
	c.Long = "Keep topics as Apache Iceberg tables, with one row for each committed record. The brokers need the setting\n" +
		config.TablesURL + ", and each command needs READ permission on the topic. See\n" + tablesGuide
	return c
}

func enableTableCommand(a *app) *cobra.Command {
	var f consent
	var mode string
	c := a.addFormatFlag(&cobra.Command{
		Use: "enable TOPIC", Short: "Enable the Iceberg table of a topic", Args: requireArgs("TOPIC"),
		Long: "Show the columns derived from the newest 100 records of a topic. With --apply, set " + config.Table + ". The table begins\n" +
			"at the topic's first record. Anyone who can read the bucket can read the table. It needs READ and\n" +
			"ALTER_CONFIGS permissions on the topic. To pause a table, set " + config.Table + "=off. See\n" + tablesGuide,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains([]string{"", "schema", "raw", "text"}, mode) {
				return usageErrorf("--mode %s: use schema, raw or text", mode)
			}
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				return a.enableTable(ctx, cmd, cl, args[0], mode, f)
			})
		},
	})
	c.Flags().StringVar(&mode, "mode", "",
		"what the values are: `schema` for those with a schema id, raw for bytes, text for UTF-8 such as JSON (default: as the table was, or else schema)")
	f.registerFlags(c)
	return c
}

func (a *app) enableTable(ctx context.Context, cmd *cobra.Command, cl *client.Client, topic, mode string, f consent) error {
	sample, err := command.Sample(ctx, cl, topic, mode)
	if err != nil {
		return err
	}
	mode = sample.Mode
	if sample.Rows > 0 && sample.ErrorRows == sample.Rows {
		return fmt.Errorf("none of the newest %d records can be decoded: %s; choose --mode text or --mode raw, or set %s=%s with `moldau configs alter` if you want rows with errors",
			sample.Rows, forTerminal(sample.FirstError), config.Table, mode)
	}
	if f.isGiven() {
		if err := cl.ChangeSettings(ctx, client.SettingChanges{client.TopicResource(topic): {config.Table: &mode}}); err != nil {
			return err
		}
	}
	done := change{Action: "enable", Kind: "table", Name: "kafka." + sample.Name, What: fmt.Sprintf("%s=%s on the topic %s", config.Table, mode, topic)}
	if w := cmd.OutOrStdout(); a.format == "json" {
		err = writeJSON(w, map[string]any{"changes": []change{done}, "applied": f.isGiven(), "sample": sample})
	} else {
		err = errors.Join(printSample(w, sample), a.printChanges(cmd, f.isGiven(), done))
	}
	if err != nil || f.isGiven() {
		return err
	}
	return f.endPreview(a.bootstrap)
}

func printSample(w io.Writer, s *tablestate.Sample) error {
	t := newTable("COLUMN", "TYPE")
	for _, c := range s.Columns {
		t.addRow(forTerminal(c.Name), forTerminal(c.Type))
	}
	err := t.writeText(w)
	switch {
	case s.Rows == 0:
		fmt.Fprintln(w, "\nThe topic has no records yet. Columns are added as records arrive.")
	case s.ErrorRows > 0:
		fmt.Fprintf(w, "\n%d of the newest %d records become rows with an error, such as: %s\n", s.ErrorRows, s.Rows, forTerminal(s.FirstError))
	case s.PartialRows == 0:
		fmt.Fprintf(w, "\nChecked the newest %s and found no decoding errors.\n", units.Count(s.Rows, "record"))
	}
	if s.PartialRows > 0 {
		fmt.Fprintf(w, "\nWARNING: %s\n", forTerminal(command.DescribePartialRows(fmt.Sprintf("%d of the newest %d records", s.PartialRows, s.Rows), s.Warnings)))
	}
	return err
}

func tableStatusCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "status [TOPIC]", Short: "Show the rows, files, lag and problems of tables", Args: cobra.MaximumNArgs(1),
		Long: "Show the tables of the topics that you may read. With TOPIC, also show where the table is, and its gaps.\n" +
			"The exit code is 4 if a table is stalled or stopped, or if a broker does not respond.",
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			topic := strings.Join(args, "")
			all, err := cl.AskAllTables(ctx, tablestate.Request{Action: tablestate.Status, Topic: topic})
			if err != nil {
				return err
			}
			if topic != "" && len(all.Tables) == 0 {
				return command.NewNoTableError(topic)
			}
			return a.printTables(cmd, all)
		}),
	})
}

func (a *app) printTables(cmd *cobra.Command, all client.Tables) error {
	t, statuses, notes := newTable("TABLE", "TOPIC", "MODE", "STATE", "ROWS", "ERROR ROWS", "FILES", "SIZE", "LAG", "GAPS"), []command.Status{}, []string{}
	troubled := 0
	for _, table := range all.Tables {
		s, more := command.Describe(table)
		if notes = append(notes, more...); s.Trouble != "" {
			troubled++
		}
		lag := strconv.FormatInt(s.LagOffsets, 10)
		if s.LagOffsets > 0 {
			lag += fmt.Sprintf(" (%v)", time.Duration(s.LagSeconds)*time.Second)
		}
		t.addRow(s.Name, s.Topic, s.Mode, s.State, s.Rows, s.ErrorRows, s.Files, units.FormatBytes(s.Bytes), lag, s.GapOffsets)
		statuses = append(statuses, s)
	}
	var err error
	if w := cmd.OutOrStdout(); a.format == "json" {
		err = writeJSON(w, statuses)
	} else if err = t.writeText(w); len(notes) > 0 {
		fmt.Fprintf(w, "\n%s\n", forTerminal(strings.Join(notes, "\n")))
	}
	switch {
	case err != nil:
		return err
	case all.Unanswered != nil:
		return atRiskError{fmt.Errorf("the lag is incomplete: %w", all.Unanswered)}
	case troubled > 0:
		return atRiskError{fmt.Errorf("%d of %d tables are stalled or stopped; see %s", troubled, len(all.Tables), runbook.TableStopped.URL())}
	}
	return nil
}

func flushTableCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "flush TOPIC", Short: "Wait until a table has caught up with its topic", Args: requireArgs("TOPIC"),
		Long: "Make the brokers commit now, and wait until the table has all records that were committed before. It also waits\n" +
			"for the transactions that are open. It fails if the table makes no progress for the time of --timeout.",
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			table, err := a.flushTable(ctx, cmd, cl, args[0])
			if err != nil {
				return err
			}
			return a.printChanges(cmd, true, change{Action: "flush", Kind: "table", Name: "kafka." + table.Name, What: units.Count(table.Rows, "row")})
		}),
	})
}

func (a *app) flushTable(ctx context.Context, cmd *cobra.Command, cl *client.Client, topic string) (tablestate.Table, error) {
	flush, err := command.BeginFlush(ctx, cl, topic)
	if err != nil {
		return tablestate.Table{}, err
	}
	return flush.Wait(cmd.Context(), func(reason error) { fmt.Fprintln(cmd.ErrOrStderr(), "waiting:", forTerminal(reason.Error())) })
}

// flushBeforeDeletion flushes the tables of those topics that have one, and checks their files. It fails for a table that is off.
func (a *app) flushBeforeDeletion(cmd *cobra.Command, cl *client.Client, topics []string) error {
	modes, err := cl.TableModes(cmd.Context(), topics...)
	if err != nil {
		return fmt.Errorf("no topic was deleted, because the cluster did not report which have a table: %w; `moldau topics delete --no-flush` does not ask", err)
	}
	flush := func(ctx context.Context, topic string) error {
		if modes[topic] == config.TableOff {
			return fmt.Errorf("it is off; turn it on with `moldau tables enable %s`, or drop it", topic)
		}
		_, err := a.flushTable(ctx, cmd, cl, topic)
		return err
	}
	check := func(ctx context.Context, topic string) error { return command.CheckFiles(ctx, cl, topic) }
	for _, step := range []func(context.Context, string) error{flush, check, flush} { // Records may come during the checks.
		for _, topic := range slices.Sorted(maps.Keys(modes)) {
			ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
			err := step(ctx, topic)
			if cancel(); err != nil {
				return fmt.Errorf("no topic was deleted, because the table of %s may lack records: %w; try again when that is fixed, or discard them with: moldau topics delete %[1]s --no-flush%[3]s",
					topic, err, connectionArgs(cmd))
			}
		}
	}
	return nil
}

func resumeTableCommand(a *app) *cobra.Command {
	var fromStart bool
	var f consent
	c := a.addFormatFlag(&cobra.Command{
		Use: "resume TOPIC", Short: "Resume a table whose topic has lost records", Args: requireArgs("TOPIC"),
		Long: "A table stops if an unclean election or a power failure removed records from its topic that are already\n" +
			"rows. This command keeps those rows, and resumes from the point of divergence. Some offsets then have\n" +
			"two rows. If you want exactly what the topic has, drop the table and enable it again. It needs\n" +
			"ALTER_CONFIGS permission on the topic.\n\n" +
			"After a restore with another " + config.RemoteURL + ", it takes the table over from the old cluster, which must be gone.\n" +
			"That also needs ALTER on the cluster.",
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			t, err := command.Read(ctx, cl, args[0])
			if err != nil {
				return err
			}
			done := change{Action: "resume", Kind: "table", Name: "kafka." + t.Name, What: t.DescribeResume()}
			switch {
			case done.What == "":
				fmt.Fprintf(cmd.ErrOrStderr(), "the table %s has not diverged\n", t.Name)
				return a.printChanges(cmd, f.isGiven())
			case f.isGiven() && !fromStart && t.ResumesFromStart():
				return fmt.Errorf("nothing was changed, because all records of a partition may get a second row: %s; add --from-start if you accept that", done.What)
			}
			if !f.isGiven() {
				return a.preview(cmd, f, a.bootstrap, done)
			}
			if err := t.Resume(ctx, cl, fromStart); err != nil {
				return err
			}
			return errors.Join(a.printChanges(cmd, true, done), checkResumed(ctx, cl, t.Topic))
		}),
	})
	c.Flags().BoolVar(&fromStart, "from-start", false, "resume even if the divergence point of a partition has not been found, and read that partition from the beginning")
	f.registerFlags(c)
	return c
}

// checkResumed fails if a table has a second reason to stop, or if the brokers disagree about the first.
func checkResumed(ctx context.Context, cl *client.Client, topic string) error {
	t, err := command.Read(ctx, cl, topic)
	if err == nil && t.State() == tablestate.Stopped {
		return atRiskError{fmt.Errorf("the table is still stopped (%s): %s", t.Cause, forTerminal(t.Trouble))}
	}
	return nil // The change is made, whether or not the status answers.
}

func dropTableCommand(a *app) *cobra.Command {
	var f consent
	c := a.addFormatFlag(&cobra.Command{
		Use: "drop TOPIC", Short: "Delete a table and its files", Args: requireArgs("TOPIC"),
		Long: "Turn the table of a topic off, take it out of the catalog, and let the brokers delete its files. The\n" +
			"topic stays. With a backup, the files stay for as long as a restore could need them. If the table is\n" +
			"that of an earlier topic of this name, the present topic then gets its own. It needs DELETE and\n" +
			"ALTER_CONFIGS permissions on the topic.",
		RunE: a.withClient(func(ctx context.Context, cmd *cobra.Command, cl *client.Client, args []string) error {
			t, err := command.Read(ctx, cl, args[0])
			if err != nil {
				return err
			}
			done := change{Action: "delete", Kind: "table", Name: "kafka." + t.Name, What: forTerminal(t.DescribeDrop())}
			return a.applyOrPreview(cmd, f, a.bootstrap, func() error { return t.Drop(ctx, cl) }, done)
		}),
	})
	f.registerFlags(c)
	return c
}
