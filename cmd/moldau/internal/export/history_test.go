package export

import (
	"context"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// makeUnclean makes t again, on the nodes 1 and 2, with unclean elections and some blank-separated settings.
func (r *rig) makeUnclean(settings string) {
	r.DeleteTopic("t")
	topic := kmsg.CreateTopicsRequestTopic{
		Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2}}},
	}
	for pair := range strings.FieldsSeq("unclean.leader.election.enable=true min.insync.replicas=1 " + settings) {
		name, value, _ := strings.Cut(pair, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	_, err := r.Do(r.t.Context(), req)
	r.must(err)
	r.WaitForTopic("t")
}

// Compaction removes the offset 0 for the offset 2, which lies beyond the first export.
func TestALossBeyondTheEndRevivesACompactedRecord(t *testing.T) {
	slow.Test(t)
	for _, c := range []struct {
		isLost, hasFrom bool
		later           string
	}{{false, false, ""}, {false, true, ""}, {true, false, ""}, {true, false, "cde"}, {true, true, "cde"}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			withRig(t, 1, func(r *rig) {
				r.makeUnclean("cleanup.policy=compact segment.ms=1000 min.cleanable.dirty.ratio=0")
				put := func(keys string) {
					for _, key := range []byte(keys) {
						r.Produce("t", brokertest.Record{Key: []byte{key}, Value: value(1)})
						pass(time.Minute)
					}
				}
				if c.hasFrom { // The range then begins at the offset 1.
					r.options.From = Moment{"first", time.Now().Add(-time.Second)}
				}
				if put("ka"); c.isLost {
					r.Stop(2)
				}
				r.options.Until = Moment{"then", time.Now().Add(-time.Second)}
				put("kb")
				r.gives("0/1")
				if r.Stop(1); c.isLost {
					r.Restart(2)
				}
				pass(time.Minute)
				put(c.later)
				r.options.From, r.options.Until, r.options.After = Moment{}, Moment{}, r.store
				if r.moveTo(objectstore.NewMem()); c.isLost {
					r.fails("older values from offset 0 on")
				} else {
					r.gives("0/2", "0/3")
				}
			}, brokertest.Nodes(5))
		})
	}
}

// Kafka 2.8 has topic ids only in its metadata, and 2.7 has none.
func TestATopicIsMadeAgainBetweenTwoFetchesByName(t *testing.T) {
	for metadataVersion, want := range map[int16]string{11: "made again", 9: "another history"} {
		withRig(t, 1, func(r *rig) {
			r.add(0, 1, 1)
			r.add(0, 1, 1)
			r.On(kmsg.Fetch).Handle(func(ctx context.Context, req *brokertest.Request) (kmsg.Response, error) {
				p := &req.Body.(*kmsg.FetchRequest).Topics[0].Partitions[0]
				if p.PartitionMaxBytes = 1; p.FetchOffset == 1 {
					r.DeleteTopic("t")
					r.CreateTopic("t", 1)
					r.add(0, 2, 2)
				}
				return req.Serve(ctx)
			})
			r.fails(want)
		}, brokertest.MaxVersions(func(key int16) (int16, bool) {
			if highest, ok := map[kmsg.Key]int16{kmsg.Fetch: 12, kmsg.Metadata: metadataVersion}[kmsg.Key(key)]; ok {
				return highest, true
			}
			return math.MaxInt16, true
		}))
	}
}

func TestAGapDoesNotEndACompactedRange(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		s := r.gives("0/0")
		s.Partitions[0].Compacted.HighWatermark = 4
		r.goOnAfter(s)
		r.add(0, 1, 2)
		pass(time.Minute)
		r.options.Until = Moment{"then", time.Now().Add(-time.Second)}
		r.add(0, 1, 1)
		var first kadm.Offsets
		first.AddOffset("t", 0, 2, -1)
		_, err := r.options.Cluster.DeleteRecords(r.t.Context(), first)
		r.must(err)
		r.options.AllowGaps = true
		if got := r.gives("0/2").Partitions[0].Compacted; got != s.Partitions[0].Compacted {
			r.t.Errorf("the compacted range is %+v", got)
		}
	})
}

// The offset before the range has no batch either, so only the empty answer tells the high watermark of its compacted range.
func TestARangeBeginsAmongUnsentRecords(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.makeUnclean("cleanup.policy=compact")
		for i := range 3 {
			if r.Produce("t", brokertest.Record{Key: []byte("k"), Value: value(1)}); i == 0 {
				r.Stop(1)
			}
			pass(time.Minute)
		}
		r.On(kmsg.Fetch).Handle(func(ctx context.Context, req *brokertest.Request) (kmsg.Response, error) {
			resp, err := req.Serve(ctx)
			if err == nil && req.Body.(*kmsg.FetchRequest).MaxBytes == fetchBytes {
				resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches = nil
			}
			return resp, err
		})
		r.options.From = Moment{"now", time.Now()}
		r.fails("most likely because compaction has removed them")
	}, brokertest.Nodes(3))
}

// The replaced leader has only the first record, and the other brokers are slow to say that it was replaced.
func TestAReplacedLeaderNeitherShortensNorStopsAnExport(t *testing.T) {
	slow.Test(t)
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		old := r.Leader("t", 0)
		r.Isolate(old)
		pass(time.Minute)
		r.add(0, 1, 1)
		r.goOnAfter(r.gives("0/0", "0/1"))
		r.add(0, 1, 1)
		r.On(kmsg.Metadata, kmsg.ListOffsets).Handle(func(ctx context.Context, req *brokertest.Request) (kmsg.Response, error) {
			if req.Node != old {
				pass(3 * time.Second)
			}
			return req.Serve(ctx)
		})
		for range 10 { // The client draws the brokers that it asks.
			r.moveTo(objectstore.NewMem())
			r.options.Cluster = r.newClient(kgo.SeedBrokers(r.Addrs()[old-1]))
			if s, err := Run(r.t.Context(), r.options); err == nil && s.Rows != 1 || strings.Contains(fmt.Sprint(err), errForked.Error()) {
				r.t.Fatalf("the export has the state %+v, and the error %v", s, err)
			}
		}
		r.Heal()
	}, brokertest.Nodes(3))
}

func TestTheOnlyBrokerWithAnOldEpochHasLostRecords(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		s := r.gives("0/0")
		s.Partitions[0].Next, s.Partitions[0].End, s.Partitions[0].Epoch = 5, 5, 3
		r.goOnAfter(s)
		r.fails("ends at offset 1")
		r.fails("failed permanently")
	})
}
