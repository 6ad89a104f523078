package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/internal/operator/placement"
	"github.com/moldau-broker/moldau/internal/units"
)

// changeFlags holds the flags of the commands that change a cluster.
type changeFlags struct {
	apply    bool
	throttle int64
	patience time.Duration
}

// addChangeFlags makes c a command that previews or applies the task of newTask.
func (a *app) addChangeFlags(c *cobra.Command, newTask func(ctx context.Context, cl *client.Client, args []string) (operator.Task, error)) *cobra.Command {
	f := changeFlags{throttle: operator.DefaultThrottle}
	c.Flags().BoolVar(&f.apply, "apply", false, "apply the plan; without this flag, only show it")
	usage := fmt.Sprintf("the `bytes` per second that each broker copies, such as 500KiB or 1GiB; 0 for no limit (default %dMiB)", f.throttle>>20)
	c.Flags().Func("throttle", usage, func(text string) (err error) {
		f.throttle, err = parseRate(text)
		return err
	})
	c.Flags().DurationVar(&f.patience, "broker-timeout", time.Minute, "how long a reassignment waits for a broker that is down before choosing another broker")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		return a.runWithClient(cmd, func(ctx context.Context, cl *client.Client) error {
			task, err := newTask(ctx, cl, args)
			if err != nil {
				return err
			}
			o := &operator.Operator{Client: cl, Throttle: f.throttle, KeepRate: !cmd.Flags().Changed("throttle"), Patience: f.patience}
			return a.runTask(cmd, o, task, f.apply)
		})
	}
	return a.addFormatFlag(c)
}

// parseRate parses the flag --throttle.
func parseRate(text string) (int64, error) {
	size := strings.TrimSuffix(text, "/s")
	if _, err := strconv.ParseUint(size, 10, 63); err == nil {
		size += "B"
	}
	rate, ok := units.ParseBytes(size)
	if !ok {
		return 0, usageErrorf("use bytes per second, such as 50MiB")
	}
	if rate > 0 && rate < 10<<10 {
		return 0, usageErrorf("the lowest limit is 10KiB; is the unit missing?")
	}
	return rate, nil
}

// changeReport is the output of --format json.
type changeReport struct {
	operator.Plan

	Bytes    int64 `json:"bytes"`    // What the moves copy.
	Throttle int64 `json:"throttle"` // Bytes per second.
	Applied  bool  `json:"applied"`  // The task is done.
}

// runTask prints the plan of a task, and applies it if asked to. --timeout limits only single requests, because
// moves can take hours.
func (a *app) runTask(cmd *cobra.Command, o *operator.Operator, task operator.Task, apply bool) error {
	ctx, w := cmd.Context(), a.textOutput(cmd)
	state, err := operator.Observe(ctx, o.Client)
	if err != nil {
		return err
	}
	plan, err := task(state)
	if err != nil {
		return err
	}
	report := changeReport{Plan: plan, Throttle: o.Throttle}
	for _, m := range plan.Moves {
		report.Bytes += m.Bytes * int64(len(m.Added()))
	}
	if err = cmp.Or(printPlan(w, state, report, apply), plan.Err()); err == nil && apply {
		bar := newProgressBar(cmd.ErrOrStderr())
		o.OnEvent, o.OnProgress = bar.printLine, bar.update
		var last operator.Plan
		last, err = o.Apply(ctx, state, task)
		bar.close()
		report.Applied, report.Refused, report.Notes = err == nil, last.Refused, last.Notes
		switch {
		case report.Applied:
			printNotes(w, slices.DeleteFunc(slices.Clone(last.Notes), func(note string) bool { return slices.Contains(plan.Notes, note) }))
			fmt.Fprintln(w, "done")
		case ctx.Err() != nil:
			err = errors.New("interrupted; run the same command again to resume")
		default:
			err = errors.New(err.Error() + "; run the same command again to resume") // Not wrapped, or a general hint would replace the text.
		}
	}
	if a.format == "json" {
		p := &report.Plan // Scripts get lists, and never null.
		p.Before, p.Moves, p.After, p.Refused, p.Notes = orEmpty(p.Before), orEmpty(p.Moves), orEmpty(p.After), orEmpty(p.Refused), orEmpty(p.Notes)
		p.DiskMoves = orEmpty(p.DiskMoves)
		err = cmp.Or(err, writeJSON(cmd.OutOrStdout(), report))
	}
	return err
}

func orEmpty[T any](list []T) []T { return append([]T{}, list...) }

func printPlan(w io.Writer, s *operator.State, r changeReport, apply bool) error {
	if len(r.Refused) > 0 {
		refused := newTable("PARTITION", "REJECTED BECAUSE")
		for _, refusal := range s.ByTopic(r.Refused) {
			refused.addRow(refusal.Partition, refusal.Reason)
		}
		fmt.Fprintln(w, "Nothing was changed.")
		return writeFirstRows(w, refused, shownRows)
	}
	var steps []string
	for _, step := range r.Before {
		steps = append(steps, step.String())
	}
	if len(s.Moving) > 0 && !r.IgnoresMoves {
		steps = append(steps, fmt.Sprintf("wait for the ongoing reassignment of %s, then check whether more moves are needed", units.Count(len(s.Moving), "partition")))
	}
	if len(r.Moves) > 0 {
		steps = append(steps, describeMoves(r))
	}
	for _, step := range r.After {
		steps = append(steps, step.String())
	}
	if len(steps) == 0 {
		fmt.Fprintln(w, "There is nothing to change.")
	}
	for i, step := range steps {
		fmt.Fprintf(w, "%d. %s\n", i+1, step)
	}
	err := printMoves(w, s, r.Moves)
	if len(steps) > 0 {
		fmt.Fprintln(w)
	}
	printNotes(w, r.Notes)
	if !apply && len(steps) > 0 {
		fmt.Fprintln(w, "This is a preview. Add --apply to make the change.")
	}
	return err
}

// describeMoves sums up the moves. The busiest broker decides how long they take.
func describeMoves(r changeReport) string {
	text := fmt.Sprintf("move %s, copying %s", units.Count(len(r.Moves), "partition"), units.FormatBytes(r.Bytes))
	if r.Throttle == 0 {
		return text + " without a throttle"
	}
	var busiest int64
	sent, received := map[int32]int64{}, map[int32]int64{}
	for _, m := range r.Moves {
		for _, id := range m.Added() {
			sent[m.From[0]] += m.Bytes
			received[id] += m.Bytes
			busiest = max(busiest, sent[m.From[0]], received[id])
		}
	}
	return fmt.Sprintf("%s in about %v at %s/s per broker", text, time.Duration(busiest/r.Throttle+1)*time.Second, units.FormatBytes(r.Throttle))
}

func printMoves(w io.Writer, s *operator.State, moves []placement.Move) error {
	if len(moves) == 0 {
		return nil
	}
	brokers := newTable("BROKER", "RACK", "REPLICAS", "REPLICAS AFTER", "SIZE", "SIZE AFTER")
	count, bytes := s.ReplicasAfter(nil)
	countAfter, bytesAfter := s.ReplicasAfter(moves)
	for _, b := range s.Brokers {
		brokers.addRow(b.ID, b.Rack, count[b.ID], countAfter[b.ID], units.FormatBytes(bytes[b.ID]), units.FormatBytes(bytesAfter[b.ID]))
	}
	largest := newTable("TOPIC", "PARTITION", "FROM", "TO", "SIZE")
	for _, m := range slices.SortedStableFunc(slices.Values(moves), func(a, b placement.Move) int { return cmp.Compare(b.Bytes, a.Bytes) }) {
		largest.addRow(m.Topic, m.Partition, m.From, m.To, units.FormatBytes(m.Bytes))
	}
	return errors.Join(writeFirstRows(w, brokers, len(s.Brokers)), writeFirstRows(w, largest, shownRows/2))
}

func printNotes(w io.Writer, notes []string) {
	for _, note := range notes {
		fmt.Fprintln(w, "note:", note)
	}
}
