package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const reportInterval = 5 * time.Second

// Flush is one run of `moldau tables flush`.
type Flush struct {
	cl             *client.Client
	topic, topicID string
	wanted         []tablestate.End
}

// BeginFlush saves the current end offset of each partition of a topic. Flush.Wait then waits until the table has reached them.
func BeginFlush(ctx context.Context, cl *client.Client, topic string) (*Flush, error) {
	t, err := readTopic(ctx, cl, topic)
	if err != nil {
		return nil, err
	}
	f := &Flush{cl: cl, topic: topic, topicID: kafkaid.ID(t.TopicID).String()}
	bounds, err := cl.ConfirmedBounds(ctx, topic, -1)
	// Use the high watermarks. A last stable offset may be too low, because a transaction's commit is acknowledged before its markers are written.
	for p, b := range bounds {
		f.wanted = append(f.wanted, tablestate.End{Partition: p, Offset: b.HighWatermark, LeaderEpoch: b.LeaderEpoch})
	}
	return f, err
}

// Wait asks the brokers to commit to the table now, and waits until it has reached the offsets that BeginFlush saved. It fails
// if the table makes no progress for the client's timeout. From time to time it calls report with the reason for the wait.
func (f *Flush) Wait(ctx context.Context, report func(reason error)) (tablestate.Table, error) {
	began := time.Now()
	least, movedAt, shownAt := int64(-1), began, began
	for {
		t, lacking, err := f.try(ctx)
		// For the first second, retry even if the topic seems to have no table. The brokers may not know yet that it was just turned
		// on.
		if err == nil || isFinal(err) && (!isNotFound(err) || time.Since(began) > 5*pause) {
			return t, err
		}
		if lacking > 0 && (least < 0 || lacking < least) {
			least, movedAt = lacking, time.Now()
		}
		if time.Since(movedAt) > f.cl.Timeout || retry.Sleep(ctx, pause) != nil {
			return t, fmt.Errorf("the table is not flushed: %v", err) //nolint:errorlint // A deadline in it is not that of the command.
		}
		if time.Since(shownAt) > reportInterval {
			report(err)
			shownAt = time.Now()
		}
	}
}

// try sends one flush request to all brokers. It returns a nil error if the table has reached the offsets in f.wanted. The result
// lacking is the number of offsets that the table has yet to read, summed over all partitions.
func (f *Flush) try(ctx context.Context) (t tablestate.Table, lacking int64, _ error) {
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

// CheckFiles makes a broker check that the files of a topic's table exist.
func CheckFiles(ctx context.Context, cl *client.Client, topic string) error {
	return askAnyBroker(ctx, cl, tablestate.Request{Action: tablestate.Check, Topic: topic})
}
