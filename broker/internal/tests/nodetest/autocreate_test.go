package nodetest

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestDeletedTopicIsNotRecreatedAtOnce checks that a Metadata request does not auto-create a topic
// that was just deleted. This gives the user time to create the topic with other settings. After
// recreateDelay, the request creates the topic, as in Kafka.
func TestDeletedTopicIsNotRecreatedAtOnce(t *testing.T) {
	const recreateDelay = 200 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		withBroker(t, broker.Config{FS: vfs.NewMemFS()}, func(w *testBroker) {
			cl := w.client()
			defer cl.Close()
			metadata := func(topic string) (partitions int, err error) {
				req := kmsg.NewPtrMetadataRequest()
				req.AllowAutoTopicCreation = true
				req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
				resp, err := req.RequestWith(t.Context(), cl)
				mustSucceed(t, err)
				return len(resp.Topics[0].Partitions), kerr.ErrorForCode(resp.Topics[0].ErrorCode)
			}

			_, _ = metadata("orders") // The request that creates a topic does not return it yet.
			if n, err := metadata("orders"); n != 1 || err != nil {
				t.Fatalf("a new topic has %d partitions: %v", n, err)
			}
			deleteTopic(t, cl, "orders")
			for range 2 {
				if _, err := metadata("orders"); !errors.Is(err, kerr.UnknownTopicOrPartition) {
					t.Errorf("just after the deletion: %v, want UNKNOWN_TOPIC_OR_PARTITION", err)
				}
				time.Sleep(recreateDelay / 2)
			}
			_, _ = metadata("orders")
			if n, err := metadata("orders"); n != 1 || err != nil {
				t.Errorf("%v after the deletion: %d partitions, %v", recreateDelay, n, err)
			}

			deleteTopic(t, cl, "orders")
			createTopics(t, cl, 3, "orders")
			if n, err := metadata("orders"); n != 3 || err != nil {
				t.Errorf("created by CreateTopics at once after the deletion: %d partitions, %v", n, err)
			}
		})
	})
}
