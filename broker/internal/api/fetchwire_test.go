package api

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// memFileRange is a rpc.FileRange whose bytes are in memory.
type memFileRange []byte

func (s memFileRange) Len() int { return len(s) }
func (s memFileRange) ReadAt(p []byte, off int64) (int, error) {
	return bytes.NewReader(s).ReadAt(p, off)
}
func (s memFileRange) File() (uintptr, int64, bool) { return 0, 0, false }

// drawFetchResult generates a random fetch result of one partition, and returns it both as this package's
// type and as kmsg's type.
func drawFetchResult(t *rapid.T) (fetchPartitionResult, kmsg.FetchResponseTopicPartition) {
	p := newFetchErrorResult(topicNameOrID{}, rapid.Int32().Draw(t, "index"), rapid.SampledFrom([]int16{0, 1, 6}).Draw(t, "code"))
	k := kmsg.NewFetchResponseTopicPartition()
	k.Partition, k.ErrorCode = p.index, p.code
	k.RecordBatches = []byte{} // As in Kafka, the records are never null.
	p.highWatermark, p.stable, p.logStart = rapid.Int64().Draw(t, "hw"), rapid.Int64().Draw(t, "stable"), rapid.Int64().Draw(t, "start")
	k.HighWatermark, k.LastStableOffset, k.LogStartOffset = p.highWatermark, p.stable, p.logStart
	if rapid.Bool().Draw(t, "read committed") {
		p.aborted = []producer.AbortedTxn{}
		k.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
		for i := range rapid.Int64Range(0, 3).Draw(t, "aborted") {
			p.aborted = append(p.aborted, producer.AbortedTxn{ProducerID: i, First: i * 10, Last: 99})
			a := kmsg.NewFetchResponseTopicPartitionAbortedTransaction()
			a.ProducerID, a.FirstOffset = i, i*10
			k.AbortedTransactions = append(k.AbortedTransactions, a)
		}
	}
	if rapid.Bool().Draw(t, "preferred") {
		p.preferred, k.PreferredReadReplica = 2, 2
	}
	if rapid.Bool().Draw(t, "diverging") {
		p.diverging = &epochEndOffset{4, 77}
		k.DivergingEpoch.Epoch, k.DivergingEpoch.EndOffset = 4, 77
	}
	if rapid.Bool().Draw(t, "leader") {
		p.currentLeader = leaderHint{2, 5}
		k.CurrentLeader.LeaderID, k.CurrentLeader.LeaderEpoch = 2, 5
	}
	if rapid.Bool().Draw(t, "records") {
		k.RecordBatches = rapid.SliceOfN(rapid.Byte(), 0, 200).Draw(t, "bytes")
		p.records = memFileRange(k.RecordBatches)
	}
	return p, k
}

// TestFetchResponseAsKmsgWritesIt checks that this package encodes random Fetch responses to the same
// bytes as kmsg.
func TestFetchResponseAsKmsgWritesIt(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := fetchResponse{
			version:    rapid.Int16Range(4, 18).Draw(t, "version"),
			throttleMs: rapid.Int32().Draw(t, "throttle"),
			code:       rapid.SampledFrom([]int16{0, 70}).Draw(t, "code"),
			sessionID:  rapid.Int32().Draw(t, "session"),
			nodes:      drawNodes(t),
		}
		want := kmsg.NewPtrFetchResponse()
		want.Version, want.ThrottleMillis, want.ErrorCode, want.SessionID = f.version, f.throttleMs, f.code, f.sessionID
		for i := range rapid.IntRange(0, 4).Draw(t, "topics") {
			topic := kmsg.NewFetchResponseTopic()
			topic.Topic, topic.TopicID = string(rune('a'+i%2)), kafkaid.ID{byte(i % 2), 9} // A topic may appear more than once.
			for range rapid.IntRange(1, 3).Draw(t, "partitions") {
				p, k := drawFetchResult(t)
				p.topic = topicNameOrID{topic.Topic, topic.TopicID}
				f.parts = append(f.parts, p)
				topic.Partitions = append(topic.Partitions, k)
			}
			want.Topics = append(want.Topics, topic)
		}
		if f.version >= 16 {
			for _, n := range f.nodes {
				b := kmsg.NewFetchResponseBroker()
				b.NodeID, b.Host, b.Port, b.Rack = n.id, n.host, n.port, n.rack
				want.Brokers = append(want.Brokers, b)
			}
		}
		encoded, cuts := f.appendTo([]byte("size and header"), nil)
		var got []byte
		for _, p := range insertFileRanges(encoded, cuts) {
			if p.Span != nil {
				got = append(got, p.Span.(memFileRange)...)
			} else {
				got = append(got, p.Bytes...)
			}
		}
		if want := want.AppendTo([]byte("size and header")); !bytes.Equal(got, want) {
			t.Fatalf("version %d:\n got %x\nwant %x", f.version, got, want)
		}
	})
}

func (memFileRange) CheckReadable() {}
func (memFileRange) Mapped() []byte { return nil }
