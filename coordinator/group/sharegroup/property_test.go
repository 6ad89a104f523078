package sharegroup

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// simulation combines a test coordinator with a model of the share coordinator. The model may delay
// initialization requests and their results for any time, or lose them. It may also delay a deletion
// request, but not beyond the retry interval.
type simulation struct {
	*testCoordinator

	t           *testing.T
	rand        *rand.Rand
	stateEpochs map[share.PartitionKey]int32
	results     []InitializeShareStateResult
	deletions   []DeleteShareStateRequest
}

func (w *simulation) initializedPartitions() assign.PartitionSet {
	return w.groups.listInitializedPartitions(w.groupID)
}

func (w *simulation) executeInitialization(in InitializeShareStateRequest, isAlteration bool) InitializeShareStateResult {
	result := InitializeShareStateResult{in, map[kafkaid.ID]int16{}}
	for topic, offsets := range in.StartOffsets {
		for n := range offsets {
			switch k := (share.PartitionKey{TopicID: topic, Partition: n}); {
			case in.StateEpoch < w.stateEpochs[k]:
				result.Errors[topic] = kerr.FencedStateEpoch.Code
			case !isAlteration && w.initializedPartitions().Has(topic, n):
				w.t.Fatalf("the initialization %v resets a partition that is in use", in)
			default:
				w.stateEpochs[k] = in.StateEpoch
			}
		}
	}
	return result
}

func (w *simulation) executeOldestDeletion() {
	for k := range w.stateEpochs {
		if slices.Contains(w.deletions[0].Topics, k.TopicID) {
			delete(w.stateEpochs, k)
		}
	}
	w.submit(DeleteShareStateResult{DeleteShareStateRequest: w.deletions[0]})
	w.deletions = w.deletions[1:]
}

func (w *simulation) advanceClock(d time.Duration) {
	for len(w.deletions) > 0 {
		w.executeOldestDeletion()
	}
	w.AdvanceClock(d)
}

func takeRandom[T any](r *rand.Rand, list *[]T) T {
	i := r.IntN(len(*list))
	taken := (*list)[i]
	*list = slices.Delete(*list, i, i+1)
	return taken
}

func (w *simulation) runRandomEvent() {
	memberID, topics := fmt.Sprint(w.rand.IntN(2)), [][]string{{"t"}, {"u"}, {"t", "u"}}[w.rand.IntN(3)]
	switch event := w.rand.IntN(22); {
	case event < 4:
		w.heartbeat(memberID, epochJoins, topics...)
	case event < 8:
		w.heartbeat(memberID, epochLeaves)
	case event < 11 && len(w.initializations) > 0:
		w.results = append(w.results, w.executeInitialization(takeRandom(w.rand, &w.initializations), false))
	case event < 14 && len(w.results) > 0:
		w.submit(takeRandom(w.rand, &w.results))
	case event == 14:
		w.advanceClock(time.Duration(w.rand.IntN(40)) * time.Second)
	case event == 15:
		w.Failover()
	case event == 16:
		w.Log.FailNextAppend(errTooFewReplicas)
	case event == 17:
		w.cluster.version, w.cluster.topics = w.cluster.version+1, slices.Clone(w.cluster.topics)
		w.cluster.topics[0].Partitions++
	case event == 18:
		w.results = append(w.results, w.executeInitialization(w.beginAlterOffsets(topics[0]), true))
	case event == 19 && len(w.deletions) > 0:
		w.executeOldestDeletion()
	case event >= 19:
		req := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: w.groupID, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topics[0]}}}
		if deletion, _ := w.submit(req).(DeleteOffsetsPlan); len(deletion.Topics) > 0 {
			w.deletions = append(w.deletions, deletion.DeleteShareStateRequest)
		}
	}
}

func (w *simulation) checkInvariants() {
	initialized := w.initializedPartitions()
	for topic, partitions := range initialized {
		for _, n := range partitions {
			if _, ok := w.stateEpochs[share.PartitionKey{TopicID: topic, Partition: n}]; !ok {
				w.t.Fatalf("partition %d of %v is initialized but has no state", n, topic)
			}
		}
	}
	for _, g := range w.groups.groups {
		for id, m := range g.members {
			if !m.assigned.IsSubsetOf(initialized) || m.epoch < 1 || m.epoch > g.assignmentEpoch || g.assignmentEpoch > g.epoch {
				w.t.Fatalf("member %s is invalid in %+v", id, g)
			}
		}
	}
}

// checkCompactedLog checks that the newest record of each key is enough to restore the group.
func (w *simulation) checkCompactedLog() {
	newest, restored := map[string]int{}, New(Config{})
	for i, r := range w.records {
		newest[string(r.Key)] = i
	}
	for i, r := range w.records {
		if newest[string(r.Key)] != i {
			continue
		}
		if _, err := restored.Replay(coordinator.RecordMetadata{}, int16(binary.BigEndian.Uint16(r.Key)), r); err != nil {
			w.t.Fatal(err)
		}
	}
	got, want := *restored.groups[w.groupID], *w.groups.groups[w.groupID]
	if want.calls, want.settledMetadataVersion = nil, 0; fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Fatalf("the compacted log gives %+v, want %+v", got, want)
	}
}

// TestRandomHistories runs random sequences of requests and failures. It checks the invariants of the
// package, and that a member gets all partitions once the failures end.
func TestRandomHistories(t *testing.T) {
	slow.Test(t)
	for seed := range uint64(300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &simulation{testCoordinator: newTestCoordinator(), t: t, rand: rand.New(rand.NewPCG(seed, 0)), stateEpochs: map[share.PartitionKey]int32{}}
			for range 200 {
				w.runRandomEvent()
				w.checkInvariants()
			}
			for range 5 {
				w.advanceClock(testRetryInterval)
				w.heartbeat("last", epochJoins, "t", "u")
				for len(w.initializations) > 0 {
					w.submit(w.executeInitialization(takeRandom(w.rand, &w.initializations), false))
				}
			}
			if got := w.groups.groups[w.groupID].members["last"].assigned; got.Len() != int(w.cluster.topics[0].Partitions)+2 {
				t.Fatalf("the only member has only %v", got)
			}
			w.checkCompactedLog()
		})
	}
}
