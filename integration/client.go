package integration

import (
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// NewAdminClient returns an admin client that is closed when the test ends.
func NewAdminClient(t *testing.T, addr string, opts ...kgo.Opt) *kadm.Client {
	t.Helper()
	client, err := kgo.NewClient(append(slices.Clip(opts), kgo.SeedBrokers(addr))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return kadm.NewClient(client)
}

// CreateTopic creates a topic with one replica. Its segments have only 1 MiB, so that even a short
// test fills several.
func CreateTopic(t *testing.T, adm *kadm.Client, topic string, partitions int32) {
	t.Helper()
	size := "1048576"
	if _, err := adm.CreateTopic(t.Context(), partitions, 1, map[string]*string{"segment.bytes": &size}, topic); err != nil {
		t.Fatal(err)
	}
}

// ConfigureShareGroup sets the lock duration and the delivery limit of a share group, and makes the
// group start at the earliest offset. Call it before creating the topic, so that a node that knows
// the topic also knows the settings.
func ConfigureShareGroup(t *testing.T, client *kgo.Client, group string, lockDuration time.Duration, deliveryLimit int) {
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
			{Name: "share.record.lock.duration.ms", Value: new(strconv.FormatInt(lockDuration.Milliseconds(), 10))},
			{Name: "share.delivery.count.limit", Value: new(strconv.Itoa(deliveryLimit))},
		},
	}}}
	if resp, err := req.RequestWith(t.Context(), client); err != nil || resp.Resources[0].ErrorCode != 0 {
		t.Fatalf("configure the group: %+v, %v", resp, err)
	}
}

// EncodeRequest returns a request as a client sends it, with its size and header. The correlation id is 1.
func EncodeRequest(req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1)
}

// FirstError keeps the first of several errors. It is safe for concurrent use.
type FirstError struct {
	mu struct {
		sync.Mutex
		err error
	}
}

// Add keeps err if it is the first error.
func (f *FirstError) Add(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.err == nil {
		f.mu.err = err
	}
}

// Err returns the first error, or nil.
func (f *FirstError) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.err
}
