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

// sendBatch sends the batch of an idempotent producer that has the given sequence number.
func (c *cluster) sendBatch(sequence int32) kmsg.ProduceResponseTopicPartition {
	c.t.Helper()
	b := batch.NewBuilder(batch.HeaderFields{ProducerID: 7, BaseSequence: sequence})
	b.Append(time.Now().UnixMilli(), nil, value(int(sequence)))
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = 12, -1, 5000
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.Build()}}}}
	resp, err := c.SendToNode(c.ctx(), c.leader("t"), req)
	c.must(err)
	return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

// expectDuplicate repeats a batch as a producer does. The batch's offset is its sequence number.
func (c *cluster) expectDuplicate(sequence int32) {
	c.t.Helper()
	var got kmsg.ProduceResponseTopicPartition
	c.await("a final response", func() bool {
		got = c.sendBatch(sequence)
		return !kerr.IsRetriable(kerr.ErrorForCode(got.ErrorCode))
	})
	if got.ErrorCode != 0 || got.BaseOffset != int64(sequence) {
		c.t.Errorf("the retry gets the offset %d and the code %d", got.BaseOffset, got.ErrorCode)
	}
}

// The only replica loses its producer snapshots while the bucket is down, and restarts once more before the bucket returns.
func TestRetryIsRecognizedAfterTheSnapshotsAreLost(t *testing.T) {
	dir := t.TempDir()
	runIn(t, dir, 1, "", "", func(c *cluster) {
		c.must(kerr.ErrorForCode(c.sendBatch(0).ErrorCode))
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
		if got := c.sendBatch(0); !kerr.IsRetriable(kerr.ErrorForCode(got.ErrorCode)) {
			t.Fatalf("while the bucket is down, the retry gets the offset %d and the code %d", got.BaseOffset, got.ErrorCode)
		}
		c.store.SetFaults(nil)
		c.expectDuplicate(0)
	})
}

// A snapshot has only the last batch of a producer.
func TestRetryOfAnOlderTieredBatchIsRecognizedAfterARestart(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		for sequence := range int32(4) {
			c.must(kerr.ErrorForCode(c.sendBatch(sequence).ErrorCode))
		}
		c.awaitEmptyDisks("t", 1)
		c.restart(1)
		c.expectDuplicate(0)
	})
}

// The unclean election keeps only the first batch of an uploaded segment. A new replica begins behind that batch.
func TestNewReplicaKnowsTheProducersOfATruncatedSegment(t *testing.T) {
	run(t, 3, "min.insync.replicas=1", "local.retention.bytes=-2 unclean.leader.election.enable=true", func(c *cluster) {
		c.reassign(2)
		c.awaitReplicas(2)
		c.reassign(2, 1)
		c.awaitReplicas(2, 1)
		c.must(kerr.ErrorForCode(c.sendBatch(0).ErrorCode))
		c.must(c.Stop(1))
		for sequence := range int32(8) {
			c.must(kerr.ErrorForCode(c.sendBatch(sequence + 1).ErrorCode))
		}
		c.await("an upload", func() bool { return c.offset(latestTiered) >= 0 })
		c.must(c.Kill(2))
		c.must(c.Restart(1))
		c.await("an unclean election", func() bool {
			id, _ := c.WaitForLeader(c.ctx(), time.Second, "t", 0)
			return id == 1
		})
		c.must(c.alter("t", "local.retention.bytes=0"))
		c.awaitEmptyDisks("t", 1)
		c.reassign(3)
		c.awaitReplicas(3)
		c.expectDuplicate(0)
	})
}
