package tieredtest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// The only replica loses its producer snapshots while the bucket is down, and restarts once more before the bucket returns.
func TestRetryIsRecognizedAfterTheSnapshotsAreLost(t *testing.T) {
	dir := t.TempDir()
	runIn(t, dir, 1, "", "", func(c *cluster) {
		builder := batch.NewBuilder(batch.HeaderFields{ProducerID: 7})
		builder.Append(time.Now().UnixMilli(), nil, value(0))
		records := builder.Build()
		send := func() kmsg.ProduceResponseTopicPartition {
			req := kmsg.NewPtrProduceRequest()
			req.Version, req.Acks, req.TimeoutMillis = 12, -1, 5000
			req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}}
			resp, err := c.SendToNode(c.ctx(), c.leader("t"), req)
			c.must(err)
			return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		}
		c.must(kerr.ErrorForCode(send().ErrorCode))
		c.awaitEmptyDisks("t", 1)
		c.wait(10 * time.Second)
		c.must(c.Stop(1))
		snapshots, _ := filepath.Glob(filepath.Join(dir, "t-0", "*.snapshot"))
		for _, path := range snapshots {
			c.must(os.Remove(path))
		}
		c.takeStoreDown()
		c.must(c.Restart(1))
		c.restart(1)
		if got := send(); !kerr.IsRetriable(kerr.ErrorForCode(got.ErrorCode)) {
			t.Fatalf("while the bucket is down, the retry gets the offset %d and the code %d", got.BaseOffset, got.ErrorCode)
		}
		c.store.SetFaults(nil)
		c.wait(time.Minute)
		if got := send(); got.ErrorCode != 0 || got.BaseOffset != 0 {
			t.Errorf("the retry gets the offset %d and the code %d", got.BaseOffset, got.ErrorCode)
		}
	})
}
