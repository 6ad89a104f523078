package differential

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"
)

// allAPIVersions returns all APIs that the fuzzer's actions use, each with all versions that kmsg knows.
func allAPIVersions() apiVersionRanges {
	all := apiVersionRanges{}
	for _, a := range allFuzzActions() {
		all[a.api] = [2]int16{0, kmsg.RequestForKey(a.api.Int16()).MaxVersion()}
	}
	return all
}

// TestWorldsOfASeed checks that the same seed and test case number generate the same requests, and
// that another seed or number generates different requests.
func TestWorldsOfASeed(t *testing.T) {
	script := func(seed uint64, world int) string {
		v, lines := newBrokerState("p-", 1000), []string{}
		for _, s := range (Fuzzer{Seed: seed, Steps: 40}).GenerateTestCase(world, allAPIVersions()) {
			lines = append(lines, s.formatAPIAndVersion()+v.normaliseMessage(s.buildRequest(v)).String())
		}
		return strings.Join(lines, "\n")
	}
	first := script(1, 2)
	if diff := cmp.Diff(first, script(1, 2)); diff != "" {
		t.Errorf("the same world twice:\n%s", diff)
	}
	if first == script(1, 3) || first == script(2, 2) {
		t.Error("two worlds are the same")
	}
}

// TestWorldsAskEverything checks that 60 generated test cases use every API of the fuzzer, in more
// than one version where possible. It also checks that every generated request can be encoded and
// decoded.
func TestWorldsAskEverything(t *testing.T) {
	asked := map[kmsg.Key]map[int16]bool{}
	for world := range 60 {
		v := newBrokerState("p-", 1000)
		for _, s := range (Fuzzer{Seed: 1, Steps: 40}).GenerateTestCase(world, allAPIVersions()) {
			req := s.buildRequest(v)
			if req.Key() != s.API.Int16() || req.GetVersion() != s.Version {
				t.Fatalf("step %d is %s v%d and asks API %d v%d", s.Number, s.API.Name(), s.Version, req.Key(), req.GetVersion())
			}
			if asked[s.API] == nil {
				asked[s.API] = map[int16]bool{}
			}
			asked[s.API][s.Version] = true
			again := kmsg.RequestForKey(req.Key())
			again.SetVersion(s.Version)
			if err := again.ReadFrom(req.AppendTo(nil)); err != nil {
				t.Fatalf("%s v%d: %v", s.API.Name(), s.Version, err)
			}
		}
	}
	for key, v := range allAPIVersions() {
		if len(asked[key]) == 0 || v[1] > 0 && len(asked[key]) == 1 {
			t.Errorf("%s was asked in versions %v of 0 to %d", key.Name(), asked[key], v[1])
		}
	}
}

// TestNormalise checks that normalisation hides differences that do not matter, such as the IDs that
// each broker generates, and keeps real differences, such as error codes and epochs.
func TestNormalise(t *testing.T) {
	view := func(prefix string, producer int64, topic byte, member string) *brokerState {
		v := newBrokerState(prefix, 1_000_000)
		v.setProducer("p0", producer, 3)
		v.setTopic("t0", [16]byte{topic})
		v.normaliseBrokerAssignedID("member", member)
		return v
	}
	a, b := view("a-", 7, 1, "m-uuid-a"), view("b-", 4000, 2, "m-uuid-b")
	for name, c := range map[string]struct {
		a, b any
		want []string // Paths that differ.
	}{
		"ids, names and members": {
			&kmsg.JoinGroupResponse{MemberID: "m-uuid-a", LeaderID: "m-uuid-a"},
			&kmsg.JoinGroupResponse{MemberID: "m-uuid-b", LeaderID: "m-uuid-b"},
			nil,
		},
		"another leader": {
			&kmsg.JoinGroupResponse{MemberID: "m-uuid-a", LeaderID: "m-uuid-a"},
			&kmsg.JoinGroupResponse{MemberID: "m-uuid-b", LeaderID: "other"},
			[]string{".LeaderID"},
		},
		"producers and epochs": {
			&kmsg.InitProducerIDResponse{ProducerID: 7, ProducerEpoch: 3},
			&kmsg.InitProducerIDResponse{ProducerID: 4000, ProducerEpoch: 4},
			[]string{".ProducerEpoch"},
		},
		"a producer that was never given": {
			&kmsg.InitProducerIDResponse{ProducerID: 7},
			&kmsg.InitProducerIDResponse{ProducerID: 7},
			[]string{".ProducerID"},
		},
		"codes": {
			&kmsg.HeartbeatResponse{ErrorCode: 25},
			&kmsg.HeartbeatResponse{ErrorCode: 22},
			[]string{".ErrorCode"},
		},
		"throttling is no difference": {
			&kmsg.HeartbeatResponse{ThrottleMillis: 5},
			&kmsg.HeartbeatResponse{},
			nil,
		},
		"lists without order, and topic ids": {
			&kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{Topic: new("a-t0"), TopicID: [16]byte{1}}, {Topic: new("a-t1"), ErrorCode: 3}}},
			&kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{Topic: new("b-t1"), ErrorCode: 3}, {Topic: new("b-t0"), TopicID: [16]byte{2}}}},
			nil,
		},
		"topics of others": {
			&kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{Topic: new("of another world")}}},
			&kmsg.MetadataResponse{},
			nil,
		},
		"lists with order": {
			&kmsg.FindCoordinatorResponse{Coordinators: []kmsg.FindCoordinatorResponseCoordinator{{Key: "a-x"}, {Key: "a-y"}}},
			&kmsg.FindCoordinatorResponse{Coordinators: []kmsg.FindCoordinatorResponseCoordinator{{Key: "b-y"}, {Key: "b-x"}}},
			[]string{".Coordinators[].Key", ".Coordinators[].Key"},
		},
		"topics of an assignment": {
			&kmsg.SyncGroupResponse{MemberAssignment: encodeAssignment(0, "a-t0", "a-t1")},
			&kmsg.SyncGroupResponse{MemberAssignment: encodeAssignment(0, "b-t1", "b-t0")},
			nil,
		},
		"other topics of an assignment": {
			&kmsg.SyncGroupResponse{MemberAssignment: encodeAssignment(0, "a-t0", "a-t1")},
			&kmsg.SyncGroupResponse{MemberAssignment: encodeAssignment(0, "b-t0", "b-t2")},
			[]string{".MemberAssignment.Topics[].Topic"},
		},
		"versions of an assignment": {
			&kmsg.SyncGroupResponse{MemberAssignment: encodeAssignment(0, "a-t0")},
			&kmsg.SyncGroupResponse{MemberAssignment: encodeAssignment(1, "b-t0")},
			[]string{".MemberAssignment.AssignmentVersion"},
		},
		"an assignment of another kind": {
			&kmsg.SyncGroupResponse{MemberAssignment: []byte("for m0")},
			&kmsg.SyncGroupResponse{MemberAssignment: []byte("for m1")},
			[]string{".MemberAssignment"},
		},
		"times": {
			&kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Timestamp: 1_000_005}, {Timestamp: 99_000_000}, {Timestamp: -1}}}}},
			&kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Timestamp: 1_000_006}, {Timestamp: 99_000_777}, {Timestamp: -1}}}}},
			[]string{".Topics[].Partitions[].Timestamp"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, p := range compareMessageTrees(a.normaliseMessage(c.a), b.normaliseMessage(c.b)) {
				got = append(got, p.path)
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func encodeAssignment(version int16, topics ...string) []byte {
	a := kmsg.ConsumerMemberAssignment{Version: version}
	for _, topic := range topics {
		a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: topic, Partitions: []int32{0, 1}})
	}
	return a.AppendTo(nil)
}

// TestBatchesAreRead checks that normalisation decodes the records of a batch with every codec, so
// that different records and a wrong checksum are visible.
func TestBatchesAreRead(t *testing.T) {
	v := newBrokerState("p-", 1_000_000)
	read := func(b batchSpec) string { return v.normaliseBatches(b.encode(v, "t0-0")).String() }
	for codec := range int16(5) {
		b := batchSpec{count: 2, codec: codec, at: 5, tag: 9}
		got := read(b)
		if !strings.Contains(got, `s9-1`) || !strings.Contains(got, "FirstTimestamp:t+5") || strings.Contains(got, "Checksum") {
			t.Errorf("codec %d: %s", codec, got)
		}
		b.tag = 8
		if got == read(b) {
			t.Errorf("codec %d: other records read alike", codec)
		}
		b.fault = faultCRC
		if got := read(b); !strings.Contains(got, "Checksum:bad") {
			t.Errorf("codec %d: a wrong checksum is not seen: %s", codec, got)
		}
	}
}

// TestShrink checks that shrinkTestCase keeps exactly the steps that are needed to reproduce a
// difference.
func TestShrink(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 40).Draw(t, "steps")
		steps := make([]int, n)
		for i := range steps {
			steps[i] = i
		}
		needed := slices.Compact(slices.Sorted(slices.Values(rapid.SliceOfN(rapid.IntRange(0, n-1), 1, 4).Draw(t, "needed"))))
		got := shrinkTestCase(steps, 10_000, func(some []int) bool {
			return !slices.ContainsFunc(needed, func(s int) bool { return !slices.Contains(some, s) })
		})
		if diff := cmp.Diff(needed, got); diff != "" {
			t.Fatal(diff)
		}
	})
}

// TestWhoIsNamedFirst checks the placeholder names of members that first appear together in one list.
// Each member must get the same placeholder for both brokers, regardless of the member IDs and of the
// order of the list.
func TestWhoIsNamedFirst(t *testing.T) {
	told := func(ids ...string) kmsg.Response {
		resp := kmsg.NewPtrJoinGroupResponse()
		resp.Version = 5
		for i, id := range ids {
			m := kmsg.NewJoinGroupResponseMember()
			m.MemberID, m.ProtocolMetadata = id, []byte{'a' + byte(i)}
			resp.Members = append(resp.Members, m)
		}
		return resp
	}
	reversed := told("z", "y", "x").(*kmsg.JoinGroupResponse)
	slices.Reverse(reversed.Members)
	here := newBrokerState("w.", 0).normaliseMessage(told("z", "y", "x")).String()
	for name, other := range map[string]kmsg.Response{"other ids": told("1", "2", "3"), "ids the other way round": told("x", "y", "z"), "another order": reversed} {
		if there := newBrokerState("w.", 0).normaliseMessage(other).String(); there != here {
			t.Errorf("%s:\n%s\n%s", name, here, there)
		}
	}
}
