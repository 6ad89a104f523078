package command

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/protocol/config"
)

func (t Table) isOfAnotherCluster() bool { return t.Cause == string(keeper.CauseCopy) }

// DescribeResume returns a text for the user that says what Resume would do. It returns "" if Resume has nothing to do.
func (t Table) DescribeResume() string {
	h := t.head
	switch {
	case t.isOfAnotherCluster():
		return "this cluster takes its files over; if the cluster of the backup still runs, the two destroy the " +
			"table; the restore points in the former store will soon be unable to restore this table, so make a new backup"
	case h.Diverged == nil:
		return ""
	}
	var forks []string
	for _, p := range slices.Sorted(maps.Keys(h.Diverged)) {
		forks = append(forks, fmt.Sprintf("partition %d continues at offset %d, and keeps its rows from there up to %d", p, h.Diverged[p].Offset, h.Ends[p].Offset-1))
		if h.Diverged[p].Denied != nil {
			forks[len(forks)-1] += " (its log could not be read to find the divergence point; if you wait until it can, the offset may be higher)"
		}
	}
	return strings.Join(forks, "; ") + ", so those offsets may get a second row"
}

// ResumesFromStart reports whether Resume would read a partition from its start, because it is not known yet where its log has diverged.
func (t Table) ResumesFromStart() bool { return !t.isOfAnotherCluster() && t.head.HasUnplacedFork() }

// Resume restarts a stopped table. If that requires reading a partition again from its start, the broker refuses unless fromStart is set.
func (t Table) Resume(ctx context.Context, cl *client.Client, fromStart bool) error {
	return askAnyBroker(ctx, cl, tablestate.Request{Action: tablestate.Resume, Topic: t.Topic, TableID: t.ID, OnlyTakeOver: t.isOfAnotherCluster(), FromStart: fromStart})
}

// DescribeDrop says what Drop would delete.
func (t Table) DescribeDrop() string {
	what := fmt.Sprintf("%s, %s in %s", units.Count(t.Rows, "row"), units.FormatBytes(t.Bytes), t.Location)
	if t.isOfAnotherCluster() || t.Cause == string(keeper.CauseStore) {
		what += "; the files may stay, because: " + t.Trouble
	}
	return what
}

// Drop turns the table off, and lets the brokers delete its files.
func (t Table) Drop(ctx context.Context, cl *client.Client) error {
	q := tablestate.Request{Action: tablestate.Drop, Topic: t.Topic, TableID: t.ID, KeepsFiles: t.isOfAnotherCluster()}
	if t.Mode != config.TableOff {
		// Check the permission to drop first, so that a refused drop does not leave the table turned off.
		if err := askAnyBroker(ctx, cl, tablestate.Request{Action: q.Action, Topic: q.Topic, TableID: q.TableID, OnlyCheck: true}); err != nil {
			return err
		}
		if err := cl.ChangeSettings(ctx, client.SettingChanges{client.TopicResource(t.Topic): {config.Table: nil}}); err != nil {
			return err
		}
	}
	return askAnyBroker(ctx, cl, q)
}
