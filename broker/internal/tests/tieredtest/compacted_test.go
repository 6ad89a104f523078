package tieredtest

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/tagged"
)

// Tables and exports take a gap for lost records if the leader says that compaction cannot explain it.
func TestNewReplicaKnowsThatTheBucketHasCompactedRecords(t *testing.T) {
	run(t, 3, "log.cleaner.enable=true log.cleaner.backoff.ms=1000 min.insync.replicas=1", "remote.storage.enable=false cleanup.policy=compact", func(c *cluster) {
		c.reassign(1)
		c.awaitReplicas(1)
		for n := range 20 {
			c.must(c.Produce(c.ctx(), "t", []testcluster.Record{{Key: []byte("key"), Value: value(n)}}))
		}
		c.wait(time.Minute)
		if records, err := testcluster.DecodeRecordBatches(c.fetch(1, fetchRequest("t", 0)).RecordBatches); err != nil || records[0].Offset == 0 {
			t.Fatalf("the log is not compacted: %v", err)
		}
		c.must(c.alter("t", "cleanup.policy=delete"))
		c.must(c.alter("t", "remote.storage.enable=true"))
		for _, node := range []int32{2, 3} { // The second one can learn it only from the first.
			c.awaitEmptyDisks("t", c.leader("t"))
			c.reassign(node)
			c.awaitReplicas(node)
			req := fetchRequest("t", 0)
			req.UnknownTags.Set(tagged.WantLosses, nil)
			p := c.fetch(c.leader("t"), req)
			if losses := tagged.Bytes(&p.UnknownTags, tagged.Losses); p.ErrorCode != 0 || len(losses) > 0 {
				t.Errorf("node %d answers with the code %d and the losses %x", node, p.ErrorCode, losses)
			}
			c.must(c.Produce(c.ctx(), "t", []testcluster.Record{{Value: value(0)}}))
		}
	})
}
