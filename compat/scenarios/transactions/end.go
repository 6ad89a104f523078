package transactions

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// endScenarios test how transactions end.
var endScenarios = []scenario.Scenario{
	{ID: "transactions.control-record", Level: scenario.Core, Rule: "A transaction ends with a batch of one control record: its key has version and type, its value version and coordinator epoch.", Sources: []string{"KIP-98"}, Run: scenario.ForEachTxnProtocol(testEndTxnWritesControlRecord)},
	{ID: "transactions.end.all-fields", Level: scenario.Detail, Rule: "EndTxn can be repeated with the same outcome but not with the other one, and rejects fenced producers.", Sources: []string{"KIP-98", "KIP-890"}, Run: testEndTxnResponseFields},
	{ID: "transactions.markers.all-fields", Level: scenario.Detail, Rule: "WriteTxnMarkers ends a producer's transaction in each partition that exists.", Sources: []string{"KIP-98", "KIP-664", "KIP-1228"}, Run: testWriteTxnMarkersResponseFields},
	{ID: "transactions.log-append-time", Level: scenario.Detail, Rule: "The marker of a transaction has the timestamp type of its topic.", Sources: []string{"KIP-32", "KIP-98"}, Run: scenario.ForEachTxnProtocol(testMarkerUsesTopicTimestampType)},
}

func testEndTxnWritesControlRecord(p *scenario.TxnProducer) {
	t := p.T
	for commit, kind := range scenario.InOrder(map[bool]int16{false: 0, true: 1}) {
		topic := t.CreateUniqueTopic(1)
		before := time.Now().Add(-time.Hour).UnixMilli()
		clear(p.Next) // Each topic has its own sequence numbers.
		p.Produce(topic, 2, 0)
		id, epoch := p.ID, p.Epoch
		p.EndTransaction(commit, topic)
		bs := t.DecodeBatches(t.Fetch(11, topic, 0).RecordBatches)
		scenario.RequireEqual(t, "batches", len(bs), 2)
		marker := bs[1]
		// Clients do not see the transaction marker as a record, but a fetch at the marker's
		// offset still returns its batch.
		scenario.RequireEqual(t, "base offset of a fetch from the marker", scenario.RequireOneElement(t, "batches", t.DecodeBatches(t.Fetch(11, topic, 2).RecordBatches)).Base, 2)
		behind := t.Fetch(11, topic, 3)
		t.RequireNoErrorCode("a fetch after the marker", behind.ErrorCode)
		scenario.RequireEqual(t, "bytes after the marker", len(behind.RecordBatches), 0)
		scenario.RequireEqual(t, "high watermark", behind.HighWatermark, 3)
		scenario.RequireEqual(t, "offset", marker.Base, 2)
		scenario.RequireEqual(t, "last offset delta", marker.LastDelta, 0)
		scenario.RequireEqual(t, "attributes: control and transactional", marker.Attrs, int16(scenario.AttrControl|scenario.AttrTransactional))
		scenario.RequireEqual(t, "producer id", marker.Producer, id)
		if p.Modern {
			scenario.CheckDetail(t, "epoch of the marker", marker.Epoch, epoch+1)
		} else {
			scenario.CheckDetail(t, "epoch", marker.Epoch, epoch)
		}
		scenario.CheckDetail(t, "sequence", marker.Sequence, -1)
		r := scenario.RequireOneElement(t, "records", marker.Records)
		scenario.CheckDetail(t, "headers", len(r.Headers), 0)
		scenario.RequireEqual(t, "the timestamp is current", r.At > before, true)
		scenario.RequireEqual(t, "length of the key", len(r.Key), 4)
		scenario.RequireEqual(t, "version of the key", binary.BigEndian.Uint16(r.Key), 0)
		scenario.RequireEqual(t, "type", int16(binary.BigEndian.Uint16(r.Key[2:])), kind)
		t.CheckDetails(func() {
			scenario.RequireEqual(t, "length of the value", len(r.Value), 6)
			scenario.RequireEqual(t, "version of the value", binary.BigEndian.Uint16(r.Value), 0)
			if e := int32(binary.BigEndian.Uint32(r.Value[2:])); e < 0 {
				t.Fatalf("the coordinator epoch is %d", e)
			}
		})
	}
}

func testEndTxnResponseFields(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.EndTxn, 0, 5, func(v int16) {
		p := &scenario.TxnProducer{T: t, Modern: v >= 5, TxnID: t.NewTransactionalID()}
		p.InitProducerID()
		end := func(what string, commit bool, epoch int16, want kmsg.EndTxnResponse) {
			req := &kmsg.EndTxnRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: epoch, Commit: commit}
			got := scenario.RetryWhileCoordinatorBusy(t, v, req, func(r *kmsg.EndTxnResponse) []int16 { return []int16{r.ErrorCode} })
			scenario.RequireEqualFields(t, what, got, &want)
			clear(p.Added)
		}
		refused := func(code int16) kmsg.EndTxnResponse {
			return kmsg.EndTxnResponse{ErrorCode: code, ProducerID: -1, ProducerEpoch: -1}
		}
		ended := func(epoch int16) kmsg.EndTxnResponse {
			return kmsg.EndTxnResponse{ProducerID: p.ID, ProducerEpoch: epoch}
		}
		end("a commit without a transaction", true, p.Epoch, refused(kerr.InvalidTxnState.Code))
		p.Produce(topic, 1, 0)
		end("a future epoch", true, p.Epoch+1, refused(producerFencedErrorCode(v, 2)))
		end("a commit", true, p.Epoch, ended(p.Epoch+1))
		end("the commit repeated", true, p.Epoch, ended(p.Epoch+1))
		end("an abort after the commit", false, p.Epoch, refused(kerr.InvalidTxnState.Code))
		if p.Modern {
			p.Epoch++
			clear(p.Next) // Sequence numbers restart at 0 in a new epoch.
		}
		p.Produce(topic, 1, 0)
		end("an abort", false, p.Epoch, ended(p.Epoch+1))
		end("the abort repeated", false, p.Epoch, ended(p.Epoch+1))
		end("a commit after the abort", true, p.Epoch, refused(kerr.InvalidTxnState.Code))
		p.ID++
		end("another producer", true, p.Epoch, refused(kerr.InvalidProducerIDMapping.Code))
	})
}

func testWriteTxnMarkersResponseFields(t *scenario.T) {
	missing := t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.WriteTxnMarkers, 1, 2, func(v int16) {
		for _, commit := range []bool{false, true} {
			topic, other := t.CreateUniqueTopic(2), t.CreateUniqueTopic(1)
			p, q := t.NewTxnV1Producer(), t.NewTxnV1Producer()
			p.InitProducerID() // This raises the epoch above 0.
			p.Produce(topic, 2, 0, 1)
			q.Produce(other, 1, 0)
			marker := func(of *scenario.TxnProducer, topics ...kmsg.WriteTxnMarkersRequestMarkerTopic) kmsg.WriteTxnMarkersRequestMarker {
				return scenario.BuildWithDefaults(func(m *kmsg.WriteTxnMarkersRequestMarker) {
					m.ProducerID, m.ProducerEpoch, m.Committed, m.CoordinatorEpoch, m.Topics = of.ID, of.Epoch, commit, 7, topics
				})
			}
			of := func(topic string, partitions ...int32) kmsg.WriteTxnMarkersRequestMarkerTopic {
				return kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: topic, Partitions: partitions}
			}
			answer := func(of *scenario.TxnProducer, entries ...topicErrorCodes) kmsg.WriteTxnMarkersResponseMarker {
				return scenario.BuildWithDefaults(func(m *kmsg.WriteTxnMarkersResponseMarker) {
					m.ProducerID = of.ID
					for _, e := range entries {
						rt := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: e.topic}
						for _, n := range slices.Sorted(maps.Keys(e.codes)) {
							rt.Partitions = append(rt.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: n, ErrorCode: e.codes[n]})
						}
						m.Topics = append(m.Topics, rt)
					}
				})
			}
			write := func(what string, markers []kmsg.WriteTxnMarkersRequestMarker, want ...kmsg.WriteTxnMarkersResponseMarker) {
				req, resp := kmsg.NewPtrWriteTxnMarkersRequest(), kmsg.NewPtrWriteTxnMarkersResponse()
				req.Markers, resp.Markers = markers, want
				scenario.RequireEqualFields(t, what, sortWriteTxnMarkersResponse(scenario.RoundTrip[*kmsg.WriteTxnMarkersResponse](t, v, req)), sortWriteTxnMarkersResponse(resp))
			}
			list := func(all ...kmsg.WriteTxnMarkersRequestMarker) []kmsg.WriteTxnMarkersRequestMarker { return all }
			unknown := kerr.UnknownTopicOrPartition.Code
			write("nothing", nil)
			write("without a transaction", list(marker(p, of(missing, 0), of(other, 1))),
				answer(p, topicErrorCodes{missing, map[int32]int16{0: unknown}}, topicErrorCodes{other, map[int32]int16{1: unknown}}))
			old := *p
			old.Epoch--
			write("the previous epoch", list(marker(&old, of(topic, 0))), answer(&old, topicErrorCodes{topic, map[int32]int16{0: kerr.InvalidProducerEpoch.Code}}))
			scenario.RequireEqual(t, "end of the log before", t.EndOffset(topic), 2)
			write("two producers, and a partition that does not exist", list(marker(p, of(topic, 0, 1, 2)), marker(q, of(other, 0))),
				answer(p, topicErrorCodes{topic, map[int32]int16{0: 0, 1: 0, 2: unknown}}), answer(q, topicErrorCodes{other, map[int32]int16{0: 0}}))
			for _, name := range []string{topic, other} {
				got := t.FetchReadCommitted(name, 0)
				scenario.RequireEqual(t, "stable offset of "+name, got.LastStableOffset, got.HighWatermark)
				scenario.RequireEqual(t, "aborted transactions of "+name, len(got.AbortedTransactions) == 0, commit)
				bs := t.DecodeBatches(got.RecordBatches)
				last := bs[len(bs)-1]
				scenario.RequireEqualLists(t, "key and value of the marker", slices.Concat(scenario.RequireOneElement(t, "records", last.Records).Key, last.Records[0].Value),
					[]byte{0, 0, 0, byte(boolToInt(commit)), 0, 0, 0, 0, 0, 7})
				producers := describeActiveProducers(t, name)
				scenario.RequireEqual(t, "transaction of the producer", producers[0].CurrentTxnStartOffset, -1)
				scenario.RequireEqual(t, "epoch of its coordinator", producers[0].CoordinatorEpoch, 7)
			}
			lower := marker(p, of(topic, 0))
			lower.CoordinatorEpoch = 6
			write("a lower coordinator epoch", list(lower), answer(p, topicErrorCodes{topic, map[int32]int16{0: kerr.TransactionCoordinatorFenced.Code}}))
		}
	})
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

func sortWriteTxnMarkersResponse(resp *kmsg.WriteTxnMarkersResponse) *kmsg.WriteTxnMarkersResponse {
	scenario.SortBy(resp.Markers, func(x kmsg.WriteTxnMarkersResponseMarker) int64 { return x.ProducerID })
	for _, m := range resp.Markers {
		scenario.SortBy(m.Topics, func(rt kmsg.WriteTxnMarkersResponseMarkerTopic) string { return rt.Topic })
		for _, rt := range m.Topics {
			scenario.SortBy(rt.Partitions, func(p kmsg.WriteTxnMarkersResponseMarkerTopicPartition) int32 { return p.Partition })
		}
	}
	return resp
}

// describeActiveProducers returns the active producers of the topic's partition 0, as reported by
// DescribeProducers.
func describeActiveProducers(t *scenario.T, topic string) []kmsg.DescribeProducersResponseTopicPartitionActiveProducer {
	req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
	got := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.DescribeProducersResponse](t, 0, req).Topics).Partitions)
	t.RequireNoErrorCode("DescribeProducers", got.ErrorCode)
	return got.ActiveProducers
}

func testMarkerUsesTopicTimestampType(p *scenario.TxnProducer) {
	t := p.T
	for settings, stamped := range scenario.InOrder(map[string]int16{"CreateTime": 0, "LogAppendTime": scenario.AttrLogAppendTime}) {
		topic := t.CreateUniqueTopic(1, "message.timestamp.type="+settings)
		before := time.Now().Add(-time.Hour).UnixMilli()
		clear(p.Next) // Each topic has its own sequence numbers.
		p.Produce(topic, 1, 0)
		p.EndTransaction(true, topic)
		bs := t.DecodeBatches(t.Fetch(11, topic, 0).RecordBatches)
		scenario.RequireEqual(t, "batches", len(bs), 2)
		marker := bs[1]
		scenario.RequireEqual(t, "attributes of the marker", marker.Attrs, scenario.AttrControl|scenario.AttrTransactional|stamped)
		scenario.RequireEqual(t, "the timestamp of its record is current", scenario.RequireOneElement(t, "records", marker.Records).At > before, true)
	}
}
