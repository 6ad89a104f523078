package export

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func (r *rig) expectWarning(text string, isExpected bool) {
	r.t.Helper()
	if strings.Contains(r.warnings, text) != isExpected {
		r.t.Errorf("the warnings are %q", r.warnings)
	}
}

// goOnAfter makes the next run an export after the given state, to a new place.
func (r *rig) goOnAfter(s *State) {
	text, err := encodeState(s)
	r.must(errors.Join(err, objectstore.PutBytes(r.t.Context(), r.store, successKey, text)))
	r.options.After = r.store
	r.moveTo(objectstore.NewMem())
}

func TestAfterALongerExportStopsForGood(t *testing.T) {
	withRig(t, 2, func(r *rig) {
		r.add(0, 1, 1)
		s := r.gives("0/0")
		s.Partitions[0].Next, s.Partitions[0].End = 3, 3
		r.goOnAfter(s)
		r.fails("ends at offset 1")
		r.add(0, 1, 3)
		r.fails("failed permanently")
	})
}

func TestAHistoryThatCannotBeCheckedWarns(t *testing.T) {
	for _, c := range []struct{ hasNewLeader, isKafka bool }{{false, true}, {true, true}, {true, false}} {
		withRig(t, 1, func(r *rig) {
			hasNewLeader := c.hasNewLeader
			if r.add(0, 1, 2); c.isKafka {
				r.hideTruncations()
			}
			if r.goOnAfter(r.gives("0/0", "0/1")); hasNewLeader {
				r.Restart(1)
			}
			r.add(0, 1, 1)
			var first kadm.Offsets
			first.AddOffset("t", 0, 2, -1)
			_, err := r.options.Cluster.DeleteRecords(r.t.Context(), first)
			r.must(err)
			r.gives("0/2")
			r.expectWarning("cannot tell whether", hasNewLeader && c.isKafka)
		})
	}
}

func TestAnUntilThatHasMovedWarns(t *testing.T) {
	for at := range int64(3) {
		withRig(t, 1, func(r *rig) {
			until := Moment{"u", time.Now().Add(-time.Hour)}
			r.Produce("t", brokertest.Record{Time: until.Time.Add(-time.Minute), Value: value(2)})
			r.add(0, 1, 2)
			r.options.Until, r.registryDown = until, true
			r.fails("registry")
			batches := []batch.Batch{newBatch(0, -1, 1), newBatch(1, -1, 1), newBatch(2, -1, 1)}
			r.registryDown, batches[at] = false, newBatchAt(at, until)
			r.answerOffsets(map[int64]int64{0: at})
			r.serveLog(&batches, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
			r.gives("0/0")
			r.expectWarning("another offset", at != 1)
		})
	}
}

func TestASeriesThatMayLackTombstonesWarns(t *testing.T) {
	for _, age := range []time.Duration{23 * time.Hour, 25 * time.Hour} {
		withRig(t, 1, func(r *rig) {
			r.add(0, 1, 1)
			r.serveLog(&[]batch.Batch{newBatch(0, -1, 1), newBatch(2, -1, 1)}, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
			s := r.gives("0/0")
			s.Begun = s.Begun.Add(-age)
			r.goOnAfter(s)
			r.add(0, 1, 2)
			r.gives("0/2")
			r.expectWarning("removed tombstones", age > 24*time.Hour)
		})
	}
}

// A record with a wrong time holds the ends of the series back, although its exports are recent.
func TestASeriesThatIsHeldBackWarnsOfTombstones(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		r.serveLog(&[]batch.Batch{newBatch(0, -1, 1), newBatch(2, -1, 1)}, new([]kmsg.FetchResponseTopicPartitionAbortedTransaction))
		s := r.gives("0/0")
		s.LacksSince, s.Partitions[0].LogEnd = s.Begun.Add(-25*time.Hour), 2
		if held := (&State{Partitions: s.Partitions}).findLacksSince(s); !held.Equal(s.LacksSince) {
			r.t.Errorf("the next export with these ends lacks records since %v", held)
		}
		r.goOnAfter(s)
		r.add(0, 1, 2)
		r.gives("0/2")
		r.expectWarning("removed tombstones", true)
	})
}

func TestALeaderThatKnowsNoEndOfAnEpochWarns(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.add(0, 1, 1)
		s := r.gives("0/0")
		s.Partitions[0].Compacted.HighWatermark = 2
		r.goOnAfter(s)
		r.add(0, 1, 1)
		r.Restart(1)
		r.hideTruncations()
		r.On(kmsg.OffsetForLeaderEpoch).Handle(func(_ context.Context, req *brokertest.Request) (kmsg.Response, error) {
			resp := req.Body.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
			resp.Topics = []kmsg.OffsetForLeaderEpochResponseTopic{{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochResponseTopicPartition{{LeaderEpoch: -1, EndOffset: -1}}}}
			return resp, nil
		})
		r.gives("0/1")
		r.expectWarning("does not say where", true)
	})
}
