package mirrortest

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// kafka-go fetches as Kafka 2.1 does, and fails at the empty batches that the source does not have.
func TestOldConsumerGetsTheGapsOfTheSource(t *testing.T) {
	inWorld(t, func(w *world) {
		a, emptied := w.startOldSource(), batch.DefaultHeaderFields(2, 0)
		emptied.ProducerID, emptied.ProducerEpoch, emptied.BaseSequence = 5, 0, 0
		a.change("t", func(t *oldTopic) { t.compacted = true })
		a.addRecords("t", 0, "a")
		a.add("t", 2, batch.NewEmptyBatch(emptied, 0, 1000))
		a.addRecords("t", 5, "b")
		a.change("t", func(t *oldTopic) { t.hw, t.end = 9, 9 })
		b := w.start("b", 1).mirror("a")
		b.awaitRecords("t", committed, "0:ka=a 5:kb=b")
		b.awaitNoLag("a")
		old := b.client(kgo.MaxVersions(kversion.V2_1_0()))
		for _, c := range []struct {
			offset   int64
			maxBytes int32
			want     string
		}{{0, 1 << 20, "[0 2 5]"}, {3, 1, "[5]"}, {6, 1 << 20, "[6]"}, {9, 1 << 20, "[]"}} {
			req, asked := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
			asked.FetchOffset, asked.PartitionMaxBytes = c.offset, c.maxBytes
			req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
			resp, err := client.SendToBroker[*kmsg.FetchResponse](b.ctx(), old, 1, req)
			b.must(err)
			var bases []int64
			for got, rest, err := batch.ParseFirstBatch(resp.Topics[0].Partitions[0].RecordBatches); err == nil; got, rest, err = batch.ParseFirstBatch(rest) {
				bases = append(bases, got.BaseOffset())
			}
			if fmt.Sprint(bases) != c.want {
				t.Errorf("a fetch of %+v has batches at %v", c, bases)
			}
		}
	})
}
