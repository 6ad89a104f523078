package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/explain"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// ErrNoActivity means that the brokers do not answer the queries of package activity.
var ErrNoActivity = errors.New("the cluster does not record what its clients do; that needs Moldau after 0.3.0")

// Activity is what the brokers have recorded. All times are converted to this machine's clock.
type Activity struct {
	// Clients has one entry for each identity, with the sums of all brokers. It is sorted by client id.
	Clients []activity.Client
	Events  []activity.Event // Oldest first.
	// Omitted counts the clients that did not fit into the brokers' reports.
	Omitted int64
	// Silent has the errors of the brokers whose part is missing.
	Silent map[int32]error

	answering []int32 // The other brokers.
}

// ReadActivity sends a query to every broker. It returns an error only if none of them answers it.
func (cl *Client) ReadActivity(ctx context.Context, q activity.Query) (Activity, error) {
	m, err := cl.ReadMetadata(ctx, AnyBroker, []string{})
	if err != nil {
		return Activity{}, err
	}
	return cl.ReadActivityOfBrokers(ctx, LiveBrokers(m), q)
}

// ReadActivityOfBrokers is ReadActivity for a caller that knows which brokers answer.
func (cl *Client) ReadActivityOfBrokers(ctx context.Context, brokers []int32, q activity.Query) (Activity, error) {
	reports, silent := AskBrokers(brokers, func(id int32) (activity.Report, error) { return cl.askForActivity(ctx, id, q) })
	if len(reports) == 0 && len(silent) > 0 {
		return Activity{}, silent[slices.Min(brokers)]
	}
	a, clients := Activity{Silent: silent, answering: slices.Sorted(maps.Keys(reports))}, map[activity.Identity]activity.Client{}
	for _, id := range a.answering {
		a.Events, a.Omitted = append(a.Events, reports[id].Events...), a.Omitted+reports[id].Omitted
		for _, c := range reports[id].Clients {
			sum := clients[c.Identity]
			sum.Identity = c.Identity
			sum.Add(c)
			clients[c.Identity] = sum
		}
	}
	slices.SortStableFunc(a.Events, func(x, y activity.Event) int { return x.Last.Compare(y.Last) })
	a.Clients = slices.SortedFunc(maps.Values(clients), func(x, y activity.Client) int {
		return cmp.Or(cmp.Compare(x.ClientID, y.ClientID), cmp.Compare(x.Principal, y.Principal), cmp.Compare(x.Host, y.Host))
	})
	return a, nil
}

// askForActivity returns the report of one broker, with its times converted to this machine's clock.
func (cl *Client) askForActivity(ctx context.Context, broker int32, q activity.Query) (activity.Report, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	activity.Ask.Put(&req.UnknownTags, q)
	resp, err := SendToBroker[*kmsg.DescribeClusterResponse](ctx, cl, broker, req)
	if IsUnsupportedAPIError(err) {
		return activity.Report{}, ErrNoActivity
	} else if err != nil {
		return activity.Report{}, err
	}
	r, ok := activity.Answer.Get(&resp.UnknownTags)
	switch {
	case !ok:
		return r, ErrNoActivity
	case r.ErrorCode != 0:
		return r, &activityRefusal{explain.Escape(r.Refusal), kerr.ErrorForCode(r.ErrorCode)}
	}
	// A smaller difference may only be the time that the response took.
	if shift := time.Since(r.Now); shift.Abs() > time.Second {
		for i := range r.Events {
			r.Events[i].First, r.Events[i].Last = r.Events[i].First.Add(shift), r.Events[i].Last.Add(shift)
		}
		for i := range r.Clients {
			r.Clients[i].LastRequest = r.Clients[i].LastRequest.Add(shift)
		}
	}
	return r, nil
}

// activityRefusal is a broker's reason for not answering a query. It wraps the error of the code.
type activityRefusal struct {
	reason string
	code   error
}

func (e *activityRefusal) Error() string { return e.reason }
func (e *activityRefusal) Unwrap() error { return e.code }

// Failures returns the failed requests of each client, oldest first.
func (a Activity) Failures() map[activity.Identity][]activity.Event {
	failures := map[activity.Identity][]activity.Event{}
	for _, e := range a.Events {
		if e.IsFailure() {
			failures[e.Identity] = append(failures[e.Identity], e)
		}
	}
	return failures
}

// Warnings says which parts are missing.
func (a Activity) Warnings() (warnings []string) {
	for _, id := range slices.Sorted(maps.Keys(a.Silent)) {
		warnings = append(warnings, fmt.Sprintf("what broker %d has recorded is missing: %v", id, a.Silent[id]))
	}
	if a.Omitted > 0 {
		warnings = append(warnings, fmt.Sprintf("the %d clients with the oldest requests are missing, because the brokers' reports are full", a.Omitted))
	}
	return warnings
}

const (
	// RecentActivity is the age up to which an event counts for a hint.
	RecentActivity = 15 * time.Minute
	// blockingAge is how long a transaction must be open to get a hint. Most applications commit within seconds.
	blockingAge = 30 * time.Second
)

// Diagnose names the likely mistakes of applications. a must have the errors and the rebalances. If the topics or the
// transactions cannot be read, it returns the other hints and an error.
func (cl *Client) Diagnose(ctx context.Context, a Activity) ([]explain.Hint, error) {
	facts := explain.Facts{
		Events: slices.DeleteFunc(slices.Clone(a.Events), func(e activity.Event) bool { return time.Since(e.Last) > RecentActivity }),
		IsEmpty: func(topic string) (isEmpty, ok bool) {
			ctx, cancel := context.WithTimeout(ctx, time.Second) // A partition may have no leader.
			defer cancel()
			ends, err := cl.ListEndOffsets(ctx, topic)
			isEmpty = true
			for _, end := range ends[topic] {
				isEmpty = isEmpty && end.Offset == 0
			}
			return isEmpty, err == nil && ends.Error() == nil
		},
		FindUnfinished: func(group string, before time.Time) []explain.Position {
			return cl.findUnfinishedRecords(ctx, group, before)
		},
	}
	var topicsErr, transactionsErr error
	if slices.ContainsFunc(facts.Events, explain.NeedsTopics) {
		var m *kmsg.MetadataResponse
		if m, topicsErr = cl.ReadMetadata(ctx, AnyBroker, nil); topicsErr == nil {
			facts.Topics = []string{}
			for _, t := range m.Topics {
				facts.Topics = append(facts.Topics, *t.Topic)
			}
		}
	}
	facts.Transactions, transactionsErr = cl.listBlockingTransactions(ctx, a.answering)
	return explain.Hints(facts), cmp.Or(topicsErr, transactionsErr)
}

// findUnfinishedRecords returns the committed offsets of a group that point to a record from before a time. It leaves
// out what it cannot read, because the hint is useful without it.
func (cl *Client) findUnfinishedRecords(ctx context.Context, group string, before time.Time) (unfinished []explain.Position) {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // A partition may have no leader.
	defer cancel()
	fetched, _ := cl.FetchOffsets(ctx, group)
	committed := offsetsByPartition(fetched)
	if len(committed) == 0 {
		return nil
	}
	partitions := slices.SortedFunc(maps.Keys(committed), TopicPartition.Compare)
	newer, _ := cl.OffsetsForTimestamp(ctx, partitions, before.UnixMilli())
	ends, _ := cl.OffsetsForTimestamp(ctx, partitions, Latest)
	for _, p := range partitions {
		firstNewer, ok := newer[p]
		if firstNewer.At < 0 && firstNewer.Err == nil { // All records are older.
			firstNewer = ends[p]
		}
		// A consumer that has finished a transaction's records may commit the offset of the transaction's marker. So a
		// single offset that is left proves nothing.
		if ok && firstNewer.Err == nil && committed[p]+1 < firstNewer.At {
			unfinished = append(unfinished, explain.Position{Topic: p.Topic, Partition: p.Partition, Offset: committed[p]})
		}
	}
	return unfinished
}

// listBlockingTransactions does not retry, so that a coordinator that is down does not hold up the other hints.
func (cl *Client) listBlockingTransactions(ctx context.Context, brokers []int32) ([]explain.Transaction, error) {
	found, silent := AskBrokers(brokers, func(id int32) ([]explain.Transaction, error) {
		return explain.OpenTransactions(blockingAge, time.Now(), func(req kmsg.Request) (kmsg.Response, error) {
			return SendToBroker[kmsg.Response](ctx, cl, id, req)
		})
	})
	all := slices.Concat(slices.Collect(maps.Values(found))...)
	slices.SortFunc(all, func(x, y explain.Transaction) int { return cmp.Compare(y.Age, x.Age) })
	return all, errors.Join(slices.Collect(maps.Values(silent))...)
}
