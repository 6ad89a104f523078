package mirror

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func newAnswer(version int16) *kmsg.FetchResponse {
	p := kmsg.NewFetchResponseTopicPartition()
	p.Partition, p.ErrorCode, p.HighWatermark, p.LogStartOffset, p.RecordBatches = 3, 1, 20, 10, []byte("records")
	p.AbortedTransactions, p.DivergingEpoch.EndOffset = make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, 2), 5
	return &kmsg.FetchResponse{Version: version, Topics: []kmsg.FetchResponseTopic{{Topic: "t", TopicID: kafkaid.ID{1}, Partitions: []kmsg.FetchResponseTopicPartition{p, p}}}}
}

func TestEachVersionOfFetchIsRead(t *testing.T) {
	for version := int16(minFetchVersion); version <= maxFetchVersion; version++ {
		r := fetchResponse{Version: version}
		if err := r.ReadFrom(newAnswer(version).AppendTo(nil)); err != nil {
			t.Fatalf("version %d: %v", version, err)
		}
		right := 0
		_ = r.forEachPartition(func(p fetchedPartition) {
			if (p.Topic == "t") != (p.TopicID == (kafkaid.ID{1})) && p.Partition == 3 && p.errorCode == 1 && p.highWatermark == 20 &&
				(p.logStart == 10 || p.logStart == -1 && version < 5) && bytes.Equal(p.records, []byte("records")) {
				right++
			}
		})
		if right != 2 {
			t.Errorf("version %d has %d right partitions", version, right)
		}
	}
}

func FuzzFetchResponse(f *testing.F) {
	for version := int16(minFetchVersion); version <= maxFetchVersion; version++ {
		f.Add(uint8(version-minFetchVersion), newAnswer(version).AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, version uint8, body []byte) {
		r := fetchResponse{Version: minFetchVersion + int16(version)%(maxFetchVersion-minFetchVersion+1)}
		if r.ReadFrom(body) == nil && r.forEachPartition(func(fetchedPartition) {}) != nil {
			t.Error("a response that was read cannot be read again")
		}
	})
}
