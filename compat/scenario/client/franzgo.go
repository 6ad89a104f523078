package client

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// NewFranzClient returns a franz-go client with a short fetch wait and a short minimum metadata age.
// The client is closed at the end of the scenario.
func NewFranzClient(t *scenario.T, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(t.CurrentBrokerAddr()), kgo.Dialer(t.DialContext), kgo.ClientID("moldau-compat"),
		kgo.MetadataMinAge(50 * time.Millisecond), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	}, opts...)...)
	t.RequireNoError("a client of franz-go", err)
	t.Cleanup(cl.Close)
	return cl
}

// PollFranzRecords polls until it has n records.
func PollFranzRecords(t *scenario.T, cl *kgo.Client, n int) (got []*kgo.Record) {
	for len(got) < n {
		fetches := cl.PollFetches(t.Context())
		if t.Context().Err() != nil {
			t.Fatalf("%d of %d records came", len(got), n)
		}
		if err := fetches.Err(); err != nil {
			t.Fatalf("poll by franz-go after %d records: %v", len(got), err)
		}
		got = append(got, fetches.Records()...)
	}
	return got
}

// ConsecutiveNumberStrings returns n consecutive numbers as strings.
func ConsecutiveNumberStrings(from, n int) (all []string) {
	for i := range n {
		all = append(all, strconv.Itoa(from+i))
	}
	return all
}

// FranzRecordValues returns the values of records as strings.
func FranzRecordValues(records []*kgo.Record) (all []string) {
	for _, r := range records {
		all = append(all, string(r.Value))
	}
	return all
}

// AssignmentTracker records which partitions a member of a group owns and which were revoked.
type AssignmentTracker struct {
	mu            sync.Mutex
	held, revoked []int32 // Partitions of one topic.
}

func (h *AssignmentTracker) onPartitionsAssigned(_ context.Context, _ *kgo.Client, more map[string][]int32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, ps := range more {
		h.held = append(h.held, ps...)
	}
	slices.Sort(h.held)
}

func (h *AssignmentTracker) onPartitionsRevoked(_ context.Context, _ *kgo.Client, less map[string][]int32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, ps := range less {
		h.revoked = append(h.revoked, ps...)
		h.held = slices.DeleteFunc(h.held, func(p int32) bool { return slices.Contains(ps, p) })
	}
	slices.Sort(h.revoked)
}

// OwnedAndRevokedPartitions returns the partitions that the member owns now, and the partitions that
// were revoked from it. Both slices are copies.
func (h *AssignmentTracker) OwnedAndRevokedPartitions() (held, revoked []int32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.held), slices.Clone(h.revoked)
}

// ClientOptions returns the client options for a member of a group.
func (h *AssignmentTracker) ClientOptions(group, topic string, more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(),
		kgo.HeartbeatInterval(200 * time.Millisecond), kgo.SessionTimeout(10 * time.Second),
		kgo.OnPartitionsAssigned(h.onPartitionsAssigned), kgo.OnPartitionsRevoked(h.onPartitionsRevoked), kgo.OnPartitionsLost(h.onPartitionsRevoked),
	}, more...)
}

// PollFranzWithShortTimeout polls for a few milliseconds.
func PollFranzWithShortTimeout(t *scenario.T, cl *kgo.Client) []*kgo.Record {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	return cl.PollFetches(ctx).Records()
}
