package testcluster

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/internal/explain"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// The number of lines of a story in the report of a failed test, and in the error of a failed wait.
const (
	LinesInReport = 100
	LinesInError  = 15
)

// hintTimeout limits the requests that find the facts for hints, because the cluster of a failed test may hang.
const hintTimeout = 2 * time.Second

// Event is the result of a client's request for one topic or group, or the cause of a rebalance. Equal requests of a
// client that follow each other are one event.
type Event struct {
	Kind            string `json:"kind" enum:"request,member-joined,member-removed,group-changed" doc:"All kinds but request are causes of a rebalance."`
	ClientID        string `json:"clientId"`
	Principal       string `json:"principal"`
	API             string `json:"api" doc:"Such as Produce. Empty for a rebalance."`
	Topic           string `json:"topic"`
	Group           string `json:"group"`
	TransactionalID string `json:"transactionalId"`
	Error           string `json:"error" doc:"Kafka's name of the error, CONNECTION_CLOSED, or empty."`
	Reason          string `json:"reason" doc:"Explains the error or the rebalance. The text can change in any release."`
	Injected        bool   `json:"injected" doc:"A fault has caused the error."`
	Count           int    `json:"count" doc:"The number of requests."`
}

// Events returns what the clients have done since the last reset, in the order in which each event first occurred.
func (c *Cluster) Events() []Event {
	recorded, _ := c.story.Events()
	events := make([]Event, len(recorded))
	for i, e := range recorded {
		events[i] = Event{string(e.Kind), e.ClientID, e.Principal, e.API, e.Topic, e.Group, e.TransactionalID, e.Error, e.Reason, e.IsInjected, int(e.Count)}
	}
	return events
}

// Story describes the events for a person in at most maxLines lines, followed by the state of the topics and by hints.
func (c *Cluster) Story(maxLines int) string {
	events, dropped := c.story.Events()
	withRegistry := c.registryStory.mergeInto(events)
	if len(withRegistry) == 0 {
		return explain.Story(nil, 0, nil, nil, maxLines)
	}
	ctx, cancel := context.WithTimeout(context.Background(), hintTimeout)
	defer cancel()
	skipped := c.clock.timeSkippedSince(time.Time{})
	facts := explain.Facts{Events: events, HasSkippedTime: skipped > 0, IsEmpty: func(topic string) (isEmpty, ok bool) {
		t, err := c.DescribeTopic(ctx, topic)
		has := func(sign int) bool {
			return slices.ContainsFunc(t.Partitions, func(p PartitionState) bool { return cmp.Compare(p.EndOffset, 0) == sign })
		}
		return !has(1), err == nil && !has(-1)
	}}
	// The errors are ignored, because a story without some hints is better than none.
	facts.Topics, _ = c.ListTopics(ctx)
	for _, node := range c.availableNodeIDs() {
		open, _ := explain.OpenTransactions(0, time.Now().Add(skipped), func(req kmsg.Request) (kmsg.Response, error) {
			return c.sendRequest(ctx, node, req, false)
		})
		facts.Transactions = append(facts.Transactions, open...)
	}
	hints := explain.Hints(facts)
	return explain.Story(withRegistry, dropped, c.readTopicsForStory(ctx, facts.Topics, events), hints, maxLines)
}

// These limits keep the story short, and bound the time and the memory that it takes.
const maxTopicsInStory, maxRecordsInStory, maxRecordBytesInStory = 8, 10_000, 32 << 20

// readTopicsForStory returns the state of some topics, first those that the clients have named. It leaves out a topic
// that it cannot read.
func (c *Cluster) readTopicsForStory(ctx context.Context, names []string, events []activity.Event) (topics []explain.Topic) {
	groupsOfTopic := map[string]map[string]bool{}
	for _, e := range events {
		if groupsOfTopic[e.Topic] == nil {
			groupsOfTopic[e.Topic] = map[string]bool{}
		}
		if e.Group != "" {
			groupsOfTopic[e.Topic][e.Group] = true
		}
	}
	var named, others []string
	for _, name := range names {
		if groupsOfTopic[name] != nil {
			named = append(named, name)
		} else if !strings.HasPrefix(name, "_") { // Such a topic belongs to a service, as _schemas does.
			others = append(others, name)
		}
	}
	names = slices.Concat(named, others)
	for _, name := range names[:min(len(names), maxTopicsInStory)] {
		t, ok := c.readTopicForStory(ctx, name)
		if !ok {
			continue
		}
		for group := range groupsOfTopic[name] {
			// A share group finishes records in any order, so its offset does not count them.
			if g, err := c.DescribeGroup(ctx, group); err == nil && g.Type != "share" {
				t.Committed[group] = map[int32]int64{}
				for _, o := range g.Offsets {
					if o.Topic == name && o.Offset >= 0 {
						t.Committed[group][o.Partition] = o.Offset
					}
				}
			}
		}
		topics = append(topics, t)
	}
	return topics
}

// readTopicForStory returns a topic without committed offsets. It does not wait for a partition that has no leader.
func (c *Cluster) readTopicForStory(ctx context.Context, name string) (_ explain.Topic, ok bool) {
	state, err := c.DescribeTopic(ctx, name)
	if err != nil || slices.ContainsFunc(state.Partitions, func(p PartitionState) bool { return p.EndOffset < 0 }) {
		return explain.Topic{}, false
	}
	t := explain.Topic{Name: name, Partitions: len(state.Partitions), Committed: map[string]map[int32]int64{}}
	records, err := c.ReadRecords(ctx, RecordQuery{Topic: name, MaxRecords: maxRecordsInStory, MaxBytes: maxRecordBytesInStory})
	if t.IsTooLarge = len(records) == maxRecordsInStory; !t.IsTooLarge {
		for _, r := range records {
			t.Records = append(t.Records, explain.Record{Partition: r.Partition, Offset: r.Offset, Key: r.Key})
		}
	}
	return t, err == nil
}

// outcomeKeeper passes requests to the broker's handler, and keeps what the handler has reported for the recorder.
type outcomeKeeper struct {
	next      server.Handler
	hasServed bool
	outcome   recorder.Outcome
	err       error
}

// Serve implements server.Handler.
func (k *outcomeKeeper) Serve(ctx context.Context, call *rpc.Request) (rpc.Response, error) {
	a, err := k.next.Serve(ctx, call)
	k.hasServed, k.outcome, k.err = true, a.Outcome, err
	return a, err
}

// runHooksAndRecord runs the hooks. If they replace the broker's response, it tells the recorder what the broker
// has done, and which errors the hooks have added.
func (x *interceptedCall) runHooksAndRecord(ctx context.Context) (rpc.Response, error) {
	notes, broker := x.call.Notes(), &outcomeKeeper{next: x.next}
	notes.AddRequest(x.req.Body) // The broker may never see the request.
	x.next = broker
	a, err := x.runNextHookOrBroker(ctx, 0)
	var replaced recorder.Outcome
	switch {
	case err != nil && broker.err == nil:
		notes.MarkInjected()
		return a, err
	case err != nil, a.Outcome != nil, a.Release != nil, a.LoginError != nil: // The response is the broker's own.
		return a, err
	case a.None && a.Close:
		// Any code will do. The response only serves to find the topics of the request.
		replaced = notes.OutcomeOf(buildErrorResponse(x.req.Body, kerr.UnknownServerError.Code))
		if len(replaced) == 0 {
			replaced = recorder.Outcome{{}}
		}
		for i := range replaced {
			replaced[i].Code, replaced[i].IsClosed = 0, true
		}
	case !a.None:
		if resp, _, err := decodeResponse(x.call, a); err == nil {
			replaced = notes.OutcomeOf(resp)
		}
	}
	a.Outcome = broker.outcome
	for _, r := range replaced {
		isFromBroker := slices.ContainsFunc(broker.outcome, func(own recorder.Result) bool { return own.Code == r.Code })
		if r.IsInjected = r.IsClosed || r.Code != 0 && !isFromBroker; r.IsInjected || !broker.hasServed {
			a.Outcome = append(a.Outcome, r)
		}
	}
	return a, nil
}
