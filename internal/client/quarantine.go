package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/quarantinestate"
	"github.com/moldau-broker/moldau/internal/units"
)

// Tail is what a replica has removed in one truncation, and its broker has quarantined.
type Tail struct {
	quarantinestate.Tail

	Broker int32
}

// Tails lists the selected tails of all brokers. incomplete has an error for each reason why there may be more.
func (cl *Client) Tails(ctx context.Context, r quarantinestate.Request) (tails []Tail, incomplete, err error) {
	brokers, err := cl.RegisteredBrokers(ctx, AnyBroker)
	if err != nil {
		return nil, nil, err
	}
	var ids []int32
	for _, b := range brokers {
		ids = append(ids, b.NodeID)
	}
	answers, silent := AskBrokers(ids, func(id int32) (*kmsg.DescribeLogDirsResponse, error) { return cl.askAboutTails(ctx, id, r) })
	for _, id := range slices.Sorted(maps.Keys(silent)) {
		incomplete = errors.Join(incomplete, fmt.Errorf("it is not known what broker %d keeps: %w", id, silent[id]))
	}
	for _, id := range slices.Sorted(maps.Keys(answers)) {
		for _, d := range answers[id].Dirs {
			list, _ := quarantinestate.Listed.Get(&d.UnknownTags) // Apache Kafka keeps nothing.
			for _, t := range list.Tails {
				tails = append(tails, Tail{t, id})
			}
			if list.More > 0 {
				incomplete = errors.Join(incomplete, fmt.Errorf("%s of broker %d has %d more; choose a topic, or discard some", d.Dir, id, list.More))
			} else if d.ErrorCode != 0 {
				incomplete = errors.Join(incomplete, fmt.Errorf("it is not known what %s of broker %d keeps, because it is offline", d.Dir, id))
			}
		}
	}
	slices.SortStableFunc(tails, func(a, b Tail) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.First, b.First))
	})
	return tails, incomplete, nil
}

// DiscardTail deletes the records of a tail.
func (cl *Client) DiscardTail(ctx context.Context, t Tail) error {
	_, err := cl.actOnTail(ctx, t, quarantinestate.Request{Action: quarantinestate.Discard})
	return err
}

// ReadTail returns the batches of a tail from a position on, as many as fit into one response.
func (cl *Client) ReadTail(ctx context.Context, t Tail, at quarantinestate.Position) (quarantinestate.Result, error) {
	return cl.actOnTail(ctx, t, quarantinestate.Request{Action: quarantinestate.Read, At: at})
}

func (cl *Client) actOnTail(ctx context.Context, t Tail, r quarantinestate.Request) (result quarantinestate.Result, err error) {
	r.ID = t.ID
	resp, err := cl.askAboutTails(ctx, t.Broker, r)
	if err != nil {
		return result, fmt.Errorf("%s %s on broker %d: %w", r.Action, t.ID, t.Broker, err)
	}
	result, ok := quarantinestate.Done.Get(&resp.UnknownTags)
	if !ok || result.Error != "" {
		return result, fmt.Errorf("%s %s on broker %d: %s", r.Action, t.ID, t.Broker, cmp.Or(result.Error, "that broker has no quarantined records"))
	}
	return result, nil
}

func (cl *Client) askAboutTails(ctx context.Context, broker int32, r quarantinestate.Request) (*kmsg.DescribeLogDirsResponse, error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{} // The response then lists no replicas.
	quarantinestate.Ask.Put(&req.UnknownTags, r)
	resp, err := req.RequestWith(ctx, cl.Raw.Broker(int(broker)))
	if err != nil {
		return nil, err
	}
	return resp, ErrorFromCode(resp.ErrorCode, nil)
}

// judgeTails adds one finding for a directory, however many tails it has.
func (h *Health) judgeTails(d LogDir) {
	if len(d.Quarantine.Tails) == 0 {
		return
	}
	first, missing := d.Quarantine.Tails[0], int64(0)
	for _, t := range d.Quarantine.Tails {
		missing += t.MissingOffsets
	}
	what := fmt.Sprintf("node %d has truncated records that may have been committed: offsets %d to %d of %s-%d", d.Broker, first.First, first.Last, first.Topic, first.Partition)
	if more := len(d.Quarantine.Tails) + d.Quarantine.More - 1; more > 0 {
		what += ", and " + units.Count(more, "more range")
	}
	if missing > 0 {
		what += fmt.Sprintf("; %d offsets could not be quarantined", missing)
	}
	h.addWithSteps(Warning, runbook.RecordsTruncated, what, "`moldau cluster quarantine` shows what is kept, and until when")
}
