package cli

import (
	"cmp"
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
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	tablesGuide = DocsURL + "docs/guide/tables.md"
	// tablesPause is the time between two questions to the brokers.
	tablesPause = 200 * time.Millisecond
)

func tablesCommand(a *app) *cobra.Command {
	c := newParentCommand("tables", "Keep topics as Iceberg tables that DuckDB and Spark can query",
		enableTableCommand(a), tableStatusCommand(a), flushTableCommand(a), verifyTableCommand(a), resumeTableCommand(a), dropTableCommand(a))
	c.Long = "Keep topics as Apache Iceberg tables, with one row for each committed record. The brokers need the setting\n" +
		config.TablesURL + ", and each command needs READ permission on the topic. See\n" + tablesGuide
	return c
}

// untilTablesAnswer repeats a call while a broker starts, or has older metadata than another.
func untilTablesAnswer(ctx context.Context, call func() error) (last error) {
	_ = retry.Policy{Pause: retry.Every(tablesPause), Tries: 25, IsFinal: isFinalForTables}.Do(ctx, func() error {
		err := call()
		if last == nil || ctx.Err() == nil || err == nil { // The end of the time is not the reason.
			last = err
		}
		return err
	})
	return last
}

func isFinalForTables(err error) bool {
	_, isRefusal := errors.AsType[*client.TablesRefusal](err)
	return isRefusal || errors.Is(err, client.ErrNoTables) || ExitCode(err) == ExitNotThere || errors.Is(err, kerr.TopicAuthorizationFailed)
}

// askAnyBroker sends a request to the first broker that answers.
func askAnyBroker(ctx context.Context, cl *client.Client, q tablestate.Request) error {
	return untilTablesAnswer(ctx, func() error {
		m, err := cl.ReadMetadata(ctx, client.AnyBroker, []string{q.Topic})
		if err != nil {
			return err
		}
		failures := []error{}
		for _, b := range m.Brokers {
			if _, err = cl.AskTables(ctx, b.NodeID, q); err == nil || isFinalForTables(err) {
				return err
			}
			failures = append(failures, err)
		}
		return cmp.Or(append(failures, errors.New("no broker is running"))...)
	})
}

// readTopic returns the metadata of a topic that exists.
func readTopic(ctx context.Context, cl *client.Client, name string) (t kmsg.MetadataResponseTopic, _ error) {
	m, err := cl.ReadMetadata(ctx, client.AnyBroker, []string{name})
	switch {
	case err != nil:
		return t, err
	case len(m.Topics) != 1 || m.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code:
		return t, &NotFoundError{fmt.Sprintf("there is no topic %s; `moldau topics` lists them", name)}
	}
	if err := client.ErrorFromCode(m.Topics[0].ErrorCode, nil); err != nil {
		return t, fmt.Errorf("topic %s: %w", name, err)
	}
	return m.Topics[0], nil
}

// topicTable is the table of a topic, or of its earlier namesake.
type topicTable struct {
	tablestate.Table
	head *plan.Head
	url  string
}

func newNoTableError(topic string) error {
	return &NotFoundError{fmt.Sprintf("the topic %s has no table; `moldau tables status` lists the tables", topic)}
}

func readTable(ctx context.Context, cl *client.Client, topic string) (t topicTable, _ error) {
	var all client.Tables
	err := untilTablesAnswer(ctx, func() (err error) {
		all, err = cl.AskAllTables(ctx, tablestate.Request{Action: tablestate.Status, Topic: topic})
		return err
	})
	if err != nil {
		return t, err
	}
	if len(all.Tables) == 0 {
		return t, newNoTableError(topic)
	}
	if all.Tables[0].ID == "" { // A table sorts before a topic that waits.
		return t, &NotFoundError{fmt.Sprintf("the topic %s has no table yet, but gets one as soon as it can; see `moldau tables status %[1]s`, or prevent it with: moldau topics alter %[1]s --unset %s",
			topic, config.Table)}
	}
	t.Table, t.url = all.Tables[0], all.URL
	t.head, err = plan.DecodeHead(t.Head)
	return t, err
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

// sampleTopic asks the leaders in turn, until one has records.
func sampleTopic(ctx context.Context, cl *client.Client, topic, mode string) (sample *tablestate.Sample, err error) {
	err = untilTablesAnswer(ctx, func() error {
		t, err := readTopic(ctx, cl, topic)
		if err != nil {
			return err
		}
		asked := map[int32]bool{-1: true}
		for _, p := range t.Partitions {
			if asked[p.Leader] || sample != nil && sample.Rows > 0 {
				continue
			}
			r, err := cl.AskTables(ctx, p.Leader, tablestate.Request{Action: tablestate.Preview, Topic: topic, Mode: mode})
			if err != nil {
				return err
			}
			asked[p.Leader], sample = true, r.Preview
		}
		if sample == nil {
			return fmt.Errorf("no partition of %s has a leader", topic)
		}
		return nil
	})
	return sample, err
}

func (a *app) enableTable(ctx context.Context, cmd *cobra.Command, cl *client.Client, topic, mode string, f consent) error {
	sample, err := sampleTopic(ctx, cl, topic, mode)
	if err != nil {
		return err
	}
	mode = sample.Mode
	if sample.Rows > 0 && sample.ErrorRows == sample.Rows {
		return fmt.Errorf("none of the newest %d records can be decoded: %s; choose --mode text or --mode raw, or set %s=%s with `moldau configs alter` if you want rows with errors",
			sample.Rows, appendForTerminal(nil, []byte(sample.FirstError)), config.Table, mode)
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
		t.addRow(escaped(c.Name), escaped(c.Type))
	}
	err := t.writeText(w)
	switch {
	case s.Rows == 0:
		fmt.Fprintln(w, "\nThe topic has no records yet. Columns are added as records arrive.")
	case s.ErrorRows > 0:
		fmt.Fprintf(w, "\n%d of the newest %d records become rows with an error, such as: %s\n", s.ErrorRows, s.Rows, escaped(s.FirstError))
	case s.PartialRows == 0:
		fmt.Fprintf(w, "\nChecked the newest %s and found no decoding errors.\n", units.Count(s.Rows, "record"))
	}
	if s.PartialRows > 0 {
		fmt.Fprintf(w, "\nWARNING: %s\n", describePartialRows(fmt.Sprintf("%d of the newest %d records", s.PartialRows, s.Rows), s.Warnings))
	}
	return err
}

func describePartialRows(records string, warnings []string) string {
	lines := []string{records + " do not fit their columns completely; their rows have the original bytes in _kafka.raw"}
	for _, warning := range warnings {
		lines = append(lines, escaped(warning))
	}
	return strings.Join(lines, "\n  ")
}

func escaped(text string) string { return string(appendForTerminal(nil, []byte(text))) }

func tableStatusCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "status [TOPIC]", Short: "Show the rows, files, lag and problems of tables", Args: cobra.MaximumNArgs(1),
		Long: "Show the tables of the topics that you may read. With TOPIC, also show where the table is, and its gaps.\n" +
			"The exit code is 4 if a table is stalled or stopped, or if a broker does not respond.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				topic := strings.Join(args, "")
				all, err := cl.AskAllTables(ctx, tablestate.Request{Action: tablestate.Status, Topic: topic})
				if err != nil {
					return err
				}
				if topic != "" && len(all.Tables) == 0 {
					return newNoTableError(topic)
				}
				return a.printTables(cmd, all)
			})
		},
	})
}

// tableStatus is a table in the JSON of `moldau tables status`.
type tableStatus struct {
	tablestate.Table
	State     string          `json:"state"`
	Ends      map[int32]int64 `json:"ends,omitempty"`
	Gaps      []plan.Gap      `json:"gaps,omitempty"`
	Forgotten []string        `json:"forgotten,omitempty"`
}

func (a *app) printTables(cmd *cobra.Command, all client.Tables) error {
	t, statuses, notes := newTable("TABLE", "TOPIC", "MODE", "STATE", "ROWS", "ERROR ROWS", "FILES", "SIZE", "LAG", "GAPS"), []tableStatus{}, []string{}
	troubled := 0
	for _, table := range all.Tables {
		table.Confirmed = nil
		s := tableStatus{Table: table, State: table.State()}
		if s.Trouble != "" {
			notes, troubled = append(notes, fmt.Sprintf("%s (%s): %s", s.Topic, s.Cause, escaped(s.Trouble))), troubled+1
		}
		if s.PartialRows > 0 {
			notes = append(notes, describePartialRows(fmt.Sprintf("%s: %d records", s.Topic, s.PartialRows), s.Warnings))
		}
		if s.IsTopicDeleted {
			notes = append(notes, s.Topic+": the topic was deleted, and the table lacks the records that it had not read by then, if any")
		}
		if h, err := plan.DecodeHead(s.Head); err == nil {
			s.Head, s.Ends, s.Gaps, notes = nil, map[int32]int64{}, h.Gaps, append(notes, "location: "+s.Location)
			s.Forgotten, notes = h.Forgotten, append(notes, describeForgotten(h.Forgotten)...)
			for p, end := range h.Ends {
				s.Ends[p] = end.Offset
			}
			for _, p := range slices.Sorted(maps.Keys(h.Diverged)) {
				notes = append(notes, fmt.Sprintf("partition %d: the offsets %d to %d may have rows that the topic has lost or aborted", p, h.Diverged[p].Offset, h.Ends[p].Offset-1))
			}
			for _, g := range h.Gaps {
				notes = append(notes, describeGap(g))
			}
			notes = append(notes, describeUndatedCompaction(h.Ends)...)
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
		fmt.Fprintf(w, "\n%s\n", strings.Join(notes, "\n"))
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

func describeGap(g plan.Gap) string {
	offsets := fmt.Sprintf("the offsets %d to %d", g.Start, g.End-1)
	switch {
	case g.IsFork:
		return fmt.Sprintf("partition %d: %s may have rows that the topic has lost or aborted, and a second row", g.Partition, offsets)
	case g.Compacted > 0:
		return fmt.Sprintf("partition %d: compaction removed %d of %s before the table read them; compaction waits only for a table "+
			"that is on, for at most %s, and never at the source of a mirror", g.Partition, g.Compacted, offsets, config.CompactionHold)
	}
	return fmt.Sprintf("partition %d: %s were deleted or lost before the table read them", g.Partition, offsets)
}

func describeUndatedCompaction(ends map[int32]position.End) (notes []string) {
	for _, p := range slices.Sorted(maps.Keys(ends)) {
		if end := ends[p]; end.HasUndatedCompaction() {
			notes = append(notes, fmt.Sprintf("partition %d: the mirror copied the offsets %d to %d after the table was enabled; "+
				"records that its source had compacted by then have no row, and do not count as a gap",
				p, end.Baseline.End, end.Baseline.SourceEnd-1))
		}
	}
	return notes
}

func describeForgotten(folders []string) (notes []string) {
	for _, folder := range folders {
		notes = append(notes, "the folder "+escaped(folder)+" had an earlier table of this topic, which this cluster does not know; it may have rows that this table lacks")
	}
	return notes
}

// atRiskError gives an error the code ExitAtRisk.
type atRiskError struct{ error }

func (atRiskError) Is(target error) bool { return target == errAtRisk }

func flushTableCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "flush TOPIC", Short: "Wait until a table has caught up with its topic", Args: requireArgs("TOPIC"),
		Long: "Make the brokers commit now, and wait until the table has all records that were committed before. It also waits\n" +
			"for the transactions that are open. It fails if the table makes no progress for the time of --timeout.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				table, err := a.flushTable(ctx, cmd, cl, args[0])
				if err != nil {
					return err
				}
				return a.printChanges(cmd, true, change{Action: "flush", Kind: "table", Name: "kafka." + table.Name, What: units.Count(table.Rows, "row")})
			})
		},
	})
}

// flushTable waits for longer than ctx lasts, while the table makes progress.
func (a *app) flushTable(ctx context.Context, cmd *cobra.Command, cl *client.Client, topic string) (table tablestate.Table, _ error) {
	t, err := readTopic(ctx, cl, topic)
	if err != nil {
		return table, err
	}
	f := tableFlush{cl: cl, topic: topic, topicID: keeper.TopicIDText(t.TopicID)}
	for tries := 1; ; tries++ { // A leader may change just now.
		if err = f.readWanted(ctx); !errors.Is(err, client.ErrOldLeader) || tries == 3 || retry.Sleep(ctx, tablesPause) != nil {
			break
		}
	}
	if err != nil {
		return table, err
	}
	return f.await(cmd.Context(), cmd.ErrOrStderr(), a.timeout)
}

func (f *tableFlush) readWanted(ctx context.Context) error {
	// Not the last stable offsets, because a commit is acknowledged before its markers are written.
	ends, err := f.cl.ListEndOffsets(ctx, f.topic)
	if err = cmp.Or(err, ends.Error()); err != nil {
		return err
	}
	epochs := map[int32]int32{}
	f.wanted = nil
	for p, end := range ends[f.topic] {
		f.wanted, epochs[p] = append(f.wanted, tablestate.End{Partition: p, Offset: end.Offset, LeaderEpoch: end.LeaderEpoch}), end.LeaderEpoch
	}
	return f.cl.CheckLeaderEpochs(ctx, f.topic, epochs)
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
	check := func(ctx context.Context, topic string) error {
		return askAnyBroker(ctx, cl, tablestate.Request{Action: tablestate.Check, Topic: topic})
	}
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

// tableFlush is one run of `moldau tables flush`.
type tableFlush struct {
	cl             *client.Client
	topic, topicID string
	wanted         []tablestate.End
}

func (f *tableFlush) await(ctx context.Context, progress io.Writer, patience time.Duration) (tablestate.Table, error) {
	began := time.Now()
	least, movedAt, shownAt := int64(-1), began, began
	for {
		t, lacking, err := f.try(ctx)
		// The setting may be so new that the brokers do not know it yet.
		isFinal := isFinalForTables(err) && (ExitCode(err) != ExitNotThere || time.Since(began) > 5*tablesPause)
		if err == nil || isFinal {
			return t, err
		}
		if lacking > 0 && (least < 0 || lacking < least) {
			least, movedAt = lacking, time.Now()
		}
		if time.Since(movedAt) > patience || retry.Sleep(ctx, tablesPause) != nil {
			return t, fmt.Errorf("the table is not flushed: %v", err) //nolint:errorlint // A deadline in it is not that of the command.
		}
		if time.Since(shownAt) > logInterval/2 {
			fmt.Fprintln(progress, "waiting:", escaped(err.Error()))
			shownAt = time.Now()
		}
	}
}

// try returns nil if the table has all that is wanted.
func (f *tableFlush) try(ctx context.Context) (t tablestate.Table, lacking int64, _ error) {
	all, err := f.cl.AskAllTables(ctx, tablestate.Request{Action: tablestate.Flush, Topic: f.topic})
	if err != nil {
		return t, 0, err
	}
	i := slices.IndexFunc(all.Tables, func(t tablestate.Table) bool { return t.Mode != config.TableOff })
	if i < 0 {
		return t, 0, &NotFoundError{fmt.Sprintf("the topic %s feeds no table; run: moldau tables enable %[1]s", f.topic)}
	}
	t = all.Tables[i]
	if t.State() == tablestate.Stopped {
		return t, 0, &client.TablesRefusal{Message: t.Trouble}
	}
	h, err := plan.DecodeHead(t.Head)
	if err != nil || h.TopicID != f.topicID {
		return t, 0, errors.New(cmp.Or(t.Trouble, "the table does not exist yet"))
	}
	isReached := true
	for _, end := range f.wanted {
		lacking, isReached = lacking+max(end.Offset-h.Ends[end.Partition].Offset, 0), isReached && t.Reaches(end)
	}
	switch {
	case isReached:
		return t, 0, nil
	case t.Trouble != "":
		return t, lacking, errors.New(t.Trouble)
	case all.Unanswered != nil:
		return t, lacking, all.Unanswered
	case lacking == 0:
		return t, 0, errors.New("not all leaders have confirmed that their partitions have the records that the table has")
	}
	return t, lacking, fmt.Errorf("it lacks %s, which may be behind an open transaction", units.Count(lacking, "offset"))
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
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				t, err := readTable(ctx, cl, args[0])
				if err != nil {
					return err
				}
				done := change{Action: "resume", Kind: "table", Name: "kafka." + t.Name}
				switch {
				case t.Cause == string(keeper.CauseCopy):
					done.What = "this cluster takes its files over; if the cluster of the backup still runs, the two destroy the " +
						"table; the restore points in the former store will soon be unable to restore this table, so make a new " +
						"backup"
				case t.head.Diverged != nil:
					if f.isGiven() && !fromStart && t.head.HasUnplacedFork() {
						return fmt.Errorf("nothing was changed, because all records of a partition may get a second row: %s; add --from-start if you accept that", describeResume(t.head))
					}
					done.What = describeResume(t.head)
				default:
					fmt.Fprintf(cmd.ErrOrStderr(), "the table %s has not diverged\n", t.Name)
					return a.printChanges(cmd, f.isGiven())
				}
				if !f.isGiven() {
					return a.preview(cmd, f, a.bootstrap, done)
				}
				q := tablestate.Request{Action: tablestate.Resume, Topic: t.Topic, TableID: t.ID, OnlyTakeOver: t.Cause == string(keeper.CauseCopy), FromStart: fromStart}
				if err := askAnyBroker(ctx, cl, q); err != nil {
					return err
				}
				return errors.Join(a.printChanges(cmd, true, done), checkResumed(ctx, cl, t.Topic))
			})
		},
	})
	c.Flags().BoolVar(&fromStart, "from-start", false, "resume even if the divergence point of a partition has not been found, and read that partition from the beginning")
	f.registerFlags(c)
	return c
}

// checkResumed fails if a table has a second reason to stop, or if the brokers disagree about the first.
func checkResumed(ctx context.Context, cl *client.Client, topic string) error {
	t, err := readTable(ctx, cl, topic)
	if err == nil && t.State() == tablestate.Stopped {
		return atRiskError{fmt.Errorf("the table is still stopped (%s): %s", t.Cause, escaped(t.Trouble))}
	}
	return nil // The change is made, whether or not the status answers.
}

func describeResume(h *plan.Head) string {
	var forks []string
	for _, p := range slices.Sorted(maps.Keys(h.Diverged)) {
		forks = append(forks, fmt.Sprintf("partition %d continues at offset %d, and keeps its rows from there up to %d", p, h.Diverged[p].Offset, h.Ends[p].Offset-1))
		if h.Diverged[p].Denied != nil {
			forks[len(forks)-1] += " (its log could not be read to find the divergence point; if you wait until it can, the offset may be higher)"
		}
	}
	return strings.Join(forks, "; ") + ", so those offsets may get a second row"
}

func dropTableCommand(a *app) *cobra.Command {
	var f consent
	c := a.addFormatFlag(&cobra.Command{
		Use: "drop TOPIC", Short: "Delete a table and its files", Args: requireArgs("TOPIC"),
		Long: "Turn the table of a topic off, take it out of the catalog, and let the brokers delete its files. The\n" +
			"topic stays. With a backup, the files stay for as long as a restore could need them. If the table is\n" +
			"that of an earlier topic of this name, the present topic then gets its own. It needs DELETE and\n" +
			"ALTER_CONFIGS permissions on the topic.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
				t, err := readTable(ctx, cl, args[0])
				if err != nil {
					return err
				}
				done := change{Action: "delete", Kind: "table", Name: "kafka." + t.Name, What: fmt.Sprintf("%s, %s in %s", units.Count(t.Rows, "row"), units.FormatBytes(t.Bytes), t.Location)}
				if t.Cause == string(keeper.CauseCopy) || t.Cause == string(keeper.CauseStore) {
					done.What += "; the files may stay, because: " + escaped(t.Trouble)
				}
				if !f.isGiven() {
					return a.preview(cmd, f, a.bootstrap, done)
				}
				if err := dropTable(ctx, cl, t); err != nil {
					return err
				}
				return a.printChanges(cmd, true, done)
			})
		},
	})
	f.registerFlags(c)
	return c
}

func dropTable(ctx context.Context, cl *client.Client, t topicTable) error {
	q := tablestate.Request{Action: tablestate.Drop, Topic: t.Topic, TableID: t.ID, KeepsFiles: t.Cause == string(keeper.CauseCopy)}
	if t.Mode != config.TableOff {
		// A user who may not drop the table must not leave it turned off.
		if err := askAnyBroker(ctx, cl, tablestate.Request{Action: q.Action, Topic: q.Topic, TableID: q.TableID, OnlyCheck: true}); err != nil {
			return err
		}
		if err := cl.ChangeSettings(ctx, client.SettingChanges{client.TopicResource(t.Topic): {config.Table: nil}}); err != nil {
			return err
		}
	}
	return askAnyBroker(ctx, cl, q)
}
