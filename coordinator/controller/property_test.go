package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// randomOp is one random operation on a test cluster. The meaning of a, b and c depends on kind. Most
// operations use them modulo the number of choices, for example to select a topic.
type randomOp struct {
	kind    string
	a, b, c int
	flag    bool
}

// opKinds lists the kinds of operations. A kind that is listed several times is chosen more often.
var opKinds = []string{
	"create", "create", "delete", "grow", "set", "set", "register", "register", "beat", "beat", "beat",
	"fence", "stop", "propose", "propose", "propose", "elect", "reassign", "cancel", "ids", "feature",
	"tick", "expire", "failover", "hold", "commit", "unregister",
}

func generateOps(t *rapid.T) []randomOp {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) randomOp {
		n := rapid.IntRange(0, 1<<16)
		return randomOp{rapid.SampledFrom(opKinds).Draw(t, "kind"), n.Draw(t, "a"), n.Draw(t, "b"), n.Draw(t, "c"), rapid.Bool().Draw(t, "flag")}
	}), 5, 60).Draw(t, "ops")
}

// propertyTester applies random operations to a test cluster and checks the invariants.
type propertyTester struct {
	*cluster
	fail   func(format string, args ...any)
	runs   map[int32]byte // The incarnation of each broker.
	shown  map[*Image]string
	epochs map[string]int32 // The highest leader epoch seen, by topic id and partition.
	seen   int              // How many images were checked.
}

func newPropertyTester(t testing.TB, fail func(string, ...any)) *propertyTester {
	return &propertyTester{
		cluster: newCluster(t, 2), fail: fail,
		runs: map[int32]byte{1: 1, 2: 1}, shown: map[*Image]string{}, epochs: map[string]int32{},
	}
}

// pickTopic returns the existing topic with the index n, modulo the number of topics. It returns false if
// there are no topics.
func (w *propertyTester) pickTopic(n int) (*Topic, bool) {
	all := w.shard().topics.Values()
	if len(all) == 0 {
		return nil, false
	}
	return all[n%len(all)], true
}

func (w *propertyTester) pickBroker(n int) (*Broker, bool) {
	all := w.shard().brokers.Values()
	if len(all) == 0 {
		return nil, false
	}
	return all[n%len(all)], true
}

func (w *propertyTester) applyOp(o randomOp) {
	switch o.kind {
	case "tick":
		w.AdvanceClock(time.Duration(o.a%2000) * time.Millisecond)
	case "expire":
		w.AdvanceClock(9 * time.Second)
	case "failover":
		w.Log.ResumeCommits()
		w.Failover()
	case "hold":
		w.Log.PauseCommits()
	case "commit":
		w.Log.ResumeCommits()
		w.CommitAll()
	default:
		if req := w.buildRequest(o); req != nil {
			w.SubmitAndGetReply(ClientRequest{Body: req})
		}
	}
}

// buildRequest builds the request for an operation. It returns nil if the operation is skipped, for
// example because no topic or broker exists.
func (w *propertyTester) buildRequest(o randomOp) kmsg.Request {
	switch o.kind {
	case "create":
		t := newTopic(fmt.Sprintf("t.%d", o.a%6), int32(o.b%5), int16(o.c%4))
		if o.flag {
			t = newTopic(t.Topic, t.NumPartitions, t.ReplicationFactor, "min.insync.replicas=2", "unclean.leader.election.enable=true")
		}
		return createTopicsRequest(t)
	case "ids":
		req := kmsg.NewPtrAllocateProducerIDsRequest()
		req.BrokerID, req.BrokerEpoch = 1, w.brokerEpoch(1)
		return req
	case "feature":
		feature := []string{metadata.FeatureELR, metadata.FeatureGroup, metadata.FeatureMetadataVersion}[o.a%3]
		return updateFeatureRequest(feature, []int16{int16(o.b % 2), int16(o.b % 2), int16(26 + o.b%4)}[o.a%3], int8(1+o.c%2))
	case "register", "beat", "fence", "stop", "unregister":
		return w.brokerRequest(o)
	}
	return w.topicRequest(o)
}

func (w *propertyTester) brokerEpoch(id int32) int64 {
	if b, ok := w.shard().brokers.Get(id); ok {
		return b.Epoch
	}
	return -1
}

func (w *propertyTester) brokerRequest(o randomOp) kmsg.Request {
	if o.kind == "register" {
		id := int32(1 + o.a%4)
		if o.flag {
			w.runs[id]++
		}
		req := registrationRequest(id, w.runs[id])
		if o.b%2 == 0 {
			req.PreviousBrokerEpoch = w.brokerEpoch(id)
		}
		return req
	}
	b, ok := w.pickBroker(o.a)
	if !ok {
		return nil
	}
	if o.kind == "unregister" {
		if o.b%4 != 0 {
			return nil // Unregister rarely, so that brokers remain for the other operations.
		}
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = b.ID
		return req
	}
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version = 1
	req.BrokerID, req.BrokerEpoch, req.CurrentMetadataOffset = b.ID, b.Epoch, w.Log.LogEndOffset()-1
	req.WantFence, req.WantShutdown = o.kind == "fence", o.kind == "stop"
	return req
}

func (w *propertyTester) topicRequest(o randomOp) kmsg.Request {
	t, ok := w.pickTopic(o.a)
	if !ok {
		return nil
	}
	p := t.Partitions[o.b%len(t.Partitions)]
	switch o.kind {
	case "delete":
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.Version, req.TopicNames = 5, []string{t.Name}
		return req
	case "grow":
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.Version = 3
		req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: t.Name, Count: int32(len(t.Partitions) + 1 + o.c%2)}}
		return req
	case "set":
		edits := []configEdit{{"min.insync.replicas", 0, fmt.Sprint(1 + o.b%2)}, {"retention.ms", 0, fmt.Sprint(o.b)}, {"retention.ms", 1, "<null>"}}
		if o.flag {
			return alterConfigsRequest(KindBroker, "", edits[0])
		}
		return alterConfigsRequest(KindTopic, t.Name, edits[o.c%3])
	case "elect":
		req := kmsg.NewPtrElectLeadersRequest()
		req.Version, req.ElectionType = 2, int8(o.c%2)
		return req
	case "propose":
		return w.alterPartitionRequest(t, p, o)
	}
	var replicas []int32
	if o.kind == "reassign" {
		replicas = [][]int32{{1, 2}, {2, 3}, {3}, {4, 1, 2}, {1}}[o.c%5]
	}
	return reassignRequest(t.Name, p.ID, replicas)
}

// alterPartitionRequest builds an AlterPartition request from the leader of p. The proposed ISR has the leader and
// a subset of the other replicas, which o selects.
func (w *propertyTester) alterPartitionRequest(t *Topic, p *Partition, o randomOp) kmsg.Request {
	rp := kmsg.NewAlterPartitionRequestTopicPartition()
	rp.Partition, rp.LeaderEpoch, rp.PartitionEpoch = p.ID, p.LeaderEpoch, p.PartitionEpoch
	for i, id := range p.Replicas {
		if id == p.Leader || o.c>>i&1 == 0 {
			rp.NewEpochISR = append(rp.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: id, BrokerEpoch: w.brokerEpoch(id)})
		}
	}
	return isrRequest(p.Leader, w.brokerEpoch(p.Leader), t.ID, rp)
}

// checkInvariants verifies the invariants of the controller's state and of the newly published images.
func (w *propertyTester) checkInvariants() {
	s := w.shard()
	for t := range btreeValues(s.topics) {
		if byID, _ := s.topicByID(t.ID); byID != t {
			w.fail("topic %s by name and by id differ", t.Name)
		}
		for i, p := range t.Partitions {
			w.checkPartition(s, t, p, int32(i))
		}
	}
	for ; w.seen < len(w.images); w.seen++ {
		im := w.images[w.seen]
		w.shown[im] = dumpState(&im.state)
		if w.seen > 0 {
			w.checkDelta(w.images[w.seen-1], im)
		}
	}
}

func (w *propertyTester) checkPartition(s *Shard, t *Topic, p *Partition, id int32) {
	where := fmt.Sprintf("%s-%d: %+v", t.Name, id, p)
	switch {
	case p.ID != id || len(p.Directories) != len(p.Replicas):
		w.fail("ids or directories of %s", where)
	case len(p.Replicas) == 0 || hasDuplicates(p.Replicas) || hasDuplicates(p.ISR):
		w.fail("replicas of %s", where)
	case !containsAll(p.Replicas, p.ISR) || !containsAll(p.Replicas, p.Adding) || !containsAll(p.Replicas, p.Removing):
		w.fail("not replicas, in %s", where)
	case p.Leader >= 0 && !slices.Contains(p.ISR, p.Leader):
		w.fail("the leader is not in the ISR of %s", where)
	case p.Leader >= 0 && !s.isBrokerActive(p.Leader):
		w.fail("the leader is not active in %s", where)
	case s.isELREnabled() && slices.ContainsFunc(p.ELR, func(r int32) bool { return slices.Contains(p.ISR, r) }):
		w.fail("in ISR and in ELR of %s", where)
	}
	key := fmt.Sprintf("%x-%d", t.ID[:], id)
	if w.epochs[key] > p.LeaderEpoch {
		w.fail("the leader epoch falls from %d, in %s", w.epochs[key], where)
	}
	w.epochs[key] = p.LeaderEpoch
}

// checkDelta checks the delta of im against a full comparison of old and im.
func (w *propertyTester) checkDelta(old, im *Image) {
	d := im.DeltaFromPreviousImage()
	if d.Full {
		return // The first image after a failover has no incremental delta.
	}
	if d.Since != old.Offset {
		w.fail("delta from %d, the image before is at %d", d.Since, old.Offset)
	}
	var created, changed, deleted []string
	for t := range im.Topics() {
		if was, ok := old.TopicByID(t.ID); !ok {
			created = append(created, t.Name)
		} else if !cmp.Equal(was.Partitions, t.Partitions, cmp.AllowUnexported(Partition{}, departure{})) {
			changed = append(changed, t.Name)
		}
	}
	for t := range old.Topics() {
		if _, ok := im.TopicByID(t.ID); !ok {
			deleted = append(deleted, t.Name)
		}
	}
	if diff := cmp.Diff([][]string{created, changed, deleted}, [][]string{topicNames(d.Created), topicNames(d.Changed), topicNames(d.Deleted)}); diff != "" {
		w.fail("delta of topics (-is +told)\n%s", diff)
	}
	for r := range im.ConfigResources() {
		if !cmp.Equal(im.ResourceConfig(r.Kind, r.Name), old.ResourceConfig(r.Kind, r.Name)) && !slices.Contains(d.Configs, r) {
			w.fail("settings of %+v changed, the delta has %v", r, d.Configs)
		}
	}
	for b := range im.Brokers() {
		if was, ok := old.Broker(b.ID); (!ok || was != b) && !slices.Contains(d.Brokers, b.ID) {
			w.fail("broker %d changed, the delta has %v", b.ID, d.Brokers)
		}
	}
}

// checkFinalState commits all records and runs the final checks. Replaying the log, loading a snapshot and the
// last image must all give the current state, and no published image may have changed. It returns
// that state as text.
func (w *propertyTester) checkFinalState() string {
	w.Log.ResumeCommits()
	w.CommitAll()
	w.checkInvariants()
	live := dumpState(&w.shard().clusterState)
	if got := dumpState(&w.ReplayIntoNewShard().(*Shard).clusterState); got != live {
		w.fail("replaying the log gives another state (-live +replayed)\n%s", cmp.Diff(live, got))
	}
	if got := dumpState(&w.image().state); got != live {
		w.fail("the last image is not the state\n%s", cmp.Diff(live, got))
	}
	r := NewImageBuilder(testCluster, nil)
	for rec := range SnapshotRecords(w.image()) {
		if err := r.Replay(coordinator.RecordMetadata{}, rec); err != nil {
			w.fail("loading the snapshot: %v", err)
		}
	}
	if got := dumpState(&r.journal.clusterState); got != live {
		w.fail("loading the snapshot gives another state (-live +loaded)\n%s", cmp.Diff(live, got))
	}
	for im, was := range w.shown {
		if now := dumpState(&im.state); now != was {
			w.fail("the image at %d changed after it was published\n%s", im.Offset, cmp.Diff(was, now))
		}
	}
	return live
}

// TestHistories runs each random sequence of operations twice, and checks that both runs end in the
// same state. Replaying the log and loading a snapshot must also give that state.
func TestHistories(t *testing.T) {
	slow.Test(t)
	rapid.Check(t, func(rt *rapid.T) {
		ops := generateOps(rt)
		var ends []string
		for range 2 {
			w := newPropertyTester(t, rt.Fatalf)
			for _, o := range ops {
				w.applyOp(o)
				w.checkInvariants()
			}
			ends = append(ends, fmt.Sprintf("%d records\n%s", w.Log.LogEndOffset(), w.checkFinalState()))
		}
		if ends[0] != ends[1] {
			rt.Fatalf("the second run ended otherwise\n%s", cmp.Diff(ends[0], ends[1]))
		}
	})
}

// TestPlacement checks replica placement for random sets of brokers and racks. The replicas must be
// on different brokers and on as many racks as possible, and the leader must be unfenced. Without
// racks, the leaders must also be spread over the brokers.
func TestPlacement(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 9).Draw(t, "brokers")
		racks := rapid.IntRange(0, 4).Draw(t, "racks")
		var brokers []*Broker
		live, rackOf := 0, map[int32]string{}
		for id := range int32(n) {
			b := &Broker{ID: id, Fenced: rapid.IntRange(0, 3).Draw(t, "fenced") == 0}
			if racks > 0 {
				b.Rack = new(fmt.Sprintf("r%d", rapid.IntRange(1, racks).Draw(t, "rack")))
				rackOf[id] = *b.Rack
			}
			if !b.Fenced {
				live++
			}
			brokers = append(brokers, b)
		}
		if live == 0 {
			brokers[0].Fenced, live = false, 1
		}
		factor := rapid.IntRange(1, n).Draw(t, "factor")
		p := newReplicaPlacer(newRand(rapid.Uint64().Draw(t, "seed")), brokers)
		leaders := map[int32]int{}
		for range 3 * live {
			got := p.nextReplicas(factor)
			if len(got) != factor || hasDuplicates(got) || brokers[got[0]].Fenced {
				t.Fatalf("%v of %d brokers, %d replicas", got, n, factor)
			}
			leaders[got[0]]++
			used := map[string]bool{}
			for _, id := range got {
				used[rackOf[id]] = true
			}
			if want := min(factor, len(p.racks)); racks > 0 && len(used) < want {
				t.Fatalf("%v are on %d racks, could be on %d", got, len(used), want)
			}
		}
		if racks == 0 {
			for id, times := range leaders {
				if times > 5 {
					t.Fatalf("broker %d leads %d of %d partitions on %d brokers", id, times, 3*live, live)
				}
			}
		}
	})
}
