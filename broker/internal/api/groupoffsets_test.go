package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestCommitsOfWhatIsThere checks that an offset commit response has one entry for each topic,
// whether all, some or none of its partitions exist. If no partition exists, the coordinator must not
// be called.
func TestCommitsOfWhatIsThere(t *testing.T) {
	const missing = `UNKNOWN_TOPIC_OR_PARTITION`
	for name, tc := range map[string]struct {
		topic      string
		partitions []int32
		want       string
		asked      bool
	}{
		"all":               {"t", []int32{0}, `{Topics:[{Topic:"t" Partitions:[{}]}]}`, true},
		"some":              {"t", []int32{1, 0, -1}, `{Topics:[{Topic:"t" Partitions:[{Partition:1 ` + missing + `} {Partition:-1 ` + missing + `} {}]}]}`, true},
		"none":              {"t", []int32{1, -1}, `{Topics:[{Topic:"t" Partitions:[{Partition:1 ` + missing + `} {Partition:-1 ` + missing + `}]}]}`, false},
		"no partition":      {"t", nil, `{}`, false},
		"of no topic there": {"none", []int32{0}, `{Topics:[{Topic:"none" Partitions:[{` + missing + `}]}]}`, false},
	} {
		plain := kmsg.NewPtrOffsetCommitRequest()
		plain.Version, plain.Group = 9, "g"
		pt := kmsg.NewOffsetCommitRequestTopic()
		inTxn := kmsg.NewPtrTxnOffsetCommitRequest()
		inTxn.Version, inTxn.Group, inTxn.TransactionalID = 3, "g", "id"
		tt := kmsg.NewTxnOffsetCommitRequestTopic()
		pt.Topic, tt.Topic = tc.topic, tc.topic
		for _, n := range tc.partitions {
			pp, tp := kmsg.NewOffsetCommitRequestTopicPartition(), kmsg.NewTxnOffsetCommitRequestTopicPartition()
			pp.Partition, tp.Partition = n, n
			pt.Partitions, tt.Partitions = append(pt.Partitions, pp), append(tt.Partitions, tp)
		}
		plain.Topics, inTxn.Topics = []kmsg.OffsetCommitRequestTopic{pt}, []kmsg.TxnOffsetCommitRequestTopic{tt}
		for kind, req := range map[string]kmsg.Request{"plain": plain, "in a transaction": inTxn} {
			env := newStubbedEnv(t)
			if !tc.asked {
				env.Groups = unavailableGroups{err: errors.New("the group was asked")}
			}
			if diff := cmp.Diff(tc.want, formatResponse(ask(t, env, req))); diff != "" {
				t.Errorf("%s, %s: %s", name, kind, diff)
			}
		}
	}
}

// TestOffsetFetchOfTopicsWithoutID checks that OffsetFetch version 10 for all topics omits a topic
// that no longer exists, because that topic has no id.
func TestOffsetFetchOfTopicsWithoutID(t *testing.T) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version = 10
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = "g"
	req.Groups = append(req.Groups, g)
	want := `{Groups:[{Group:"g" Topics:[{TopicID:id1 Partitions:[{Offset:5}]} {TopicID:id2 Partitions:[{Offset:5}]}]}]}`
	if diff := cmp.Diff(want, formatResponse(ask(t, newStubbedEnv(t), req))); diff != "" {
		t.Error(diff)
	}
	n := newNode(t, 1)
	n.createTopic("u", 2, 1)
	n.Groups = stubGroups{} // It still has offsets of t, which does not exist here.
	want = `{Groups:[{Group:"g" Topics:[{TopicID:id2 Partitions:[{Offset:5}]}]}]}`
	if diff := cmp.Diff(want, formatResponse(ask(t, n.HandlerEnv, req))); diff != "" {
		t.Error(diff)
	}
}

// TestOffsetFetchOfNoTopics checks that an empty topic list returns no offsets. Only a null list
// means all topics.
func TestOffsetFetchOfNoTopics(t *testing.T) {
	for version := int16(2); version < 8; version++ {
		if got := formatResponse(ask(t, newStubbedEnv(t), oldOffsetFetchRequest(version, []kmsg.OffsetFetchRequestTopic{}))); got != "{}" {
			t.Errorf("version %d: %s", version, got)
		}
	}
}

// TestOffsetFetchOfNoCoordinator checks that a coordinator error is in the field where each version
// of OffsetFetch expects it. Before version 2, it is in every partition. It covers case G19 in
// docs/evidence/cases.md.
func TestOffsetFetchOfNoCoordinator(t *testing.T) {
	n := newNode(t, 1)
	id := n.createTopic("t", 1, 2)
	for err, want := range map[error]*kerr.Error{
		coordinator.ErrLoading:        kerr.CoordinatorLoadInProgress,
		coordinator.ErrNotCoordinator: kerr.NotCoordinator,
		coordinator.ErrUnavailable:    kerr.CoordinatorNotAvailable,
	} {
		n.Groups = unavailableGroups{err: err}
		for version := range int16(11) {
			req := kmsg.NewPtrOffsetFetchRequest()
			req.Version, req.Group = version, "g"
			req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}, {Topic: "u", Partitions: []int32{7}}}
			req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", TopicID: id, Partitions: []int32{0, 1}}}}}
			resp := ask(t, n.HandlerEnv, req).(*kmsg.OffsetFetchResponse)
			var got []string
			for _, rt := range resp.Topics {
				for _, p := range rt.Partitions {
					got = append(got, fmt.Sprintf("%s/%d at %d %q: %d", rt.Topic, p.Partition, p.Offset, *p.Metadata, p.ErrorCode))
				}
			}
			for _, g := range resp.Groups {
				got = append(got, fmt.Sprintf("group %s with %d topics: %d", g.Group, len(g.Topics), g.ErrorCode))
			}
			if version >= 2 && version < 8 {
				got = append(got, fmt.Sprintf("all: %d", resp.ErrorCode))
			}
			wanted := []string{fmt.Sprintf("all: %d", want.Code)}
			switch {
			case version < 2:
				wanted = []string{
					fmt.Sprintf(`t/0 at -1 "": %d`, want.Code), fmt.Sprintf(`t/1 at -1 "": %d`, want.Code), fmt.Sprintf(`u/7 at -1 "": %d`, want.Code),
				}
			case version >= 8:
				wanted = []string{fmt.Sprintf("group g with 0 topics: %d", want.Code)}
			}
			if diff := cmp.Diff(wanted, got); diff != "" {
				t.Errorf("version %d when %v: %s", version, err, diff)
			}
		}
	}
}

// offsetFetchGroups is a group coordinator for OffsetFetch. It knows only the member "m", and returns
// offset 5 for every partition.
type offsetFetchGroups struct{ minimalGroups }

func (offsetFetchGroups) CallShard(_ context.Context, _ string, in any) (any, error) {
	req := in.(group.ClientRequest).Body.(*kmsg.OffsetFetchRequest)
	if m := req.Groups[0].MemberID; m == nil || *m == "m" {
		return stubOffsetResponse(req), nil
	}
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	resp.Groups = []kmsg.OffsetFetchResponseGroup{{ErrorCode: kerr.UnknownMemberID.Code}}
	return resp, nil
}

// TestOffsetFetchOfUnknownIDs checks that the error for an unknown member replaces all topics in the
// response, even if no requested topic id exists. For a known member, the unknown topic ids come
// last.
func TestOffsetFetchOfUnknownIDs(t *testing.T) {
	n := newNode(t, 1)
	id := n.createTopic("t", 1, 1)
	n.Groups = offsetFetchGroups{}
	missing := kafkaid.ID{9}
	for name, tc := range map[string]struct {
		member string
		topics []kafkaid.ID
		want   []string
	}{
		"nothing left, no such member": {"other", []kafkaid.ID{missing}, []string{"group: 25"}},
		"one left, no such member":     {"other", []kafkaid.ID{missing, id}, []string{"group: 25"}},
		"nothing left":                 {"m", []kafkaid.ID{missing}, []string{"group: 0", "9 at -1: 100"}},
		"one left":                     {"m", []kafkaid.ID{missing, id}, []string{"group: 0", "1 at 5: 0", "9 at -1: 100"}},
	} {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version = 10
		rg := kmsg.NewOffsetFetchRequestGroup()
		rg.Group, rg.MemberID = "g", &tc.member
		for _, id := range tc.topics {
			rg.Topics = append(rg.Topics, kmsg.OffsetFetchRequestGroupTopic{TopicID: id, Partitions: []int32{0}})
		}
		req.Groups = append(req.Groups, rg)
		g := ask(t, n.HandlerEnv, req).(*kmsg.OffsetFetchResponse).Groups[0]
		got := []string{fmt.Sprint("group: ", g.ErrorCode)}
		for _, rt := range g.Topics {
			got = append(got, fmt.Sprintf("%d at %d: %d", rt.TopicID[0], rt.Partitions[0].Offset, rt.Partitions[0].ErrorCode))
		}
		if diff := cmp.Diff(tc.want, got); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

// offsetDeleteGroups is a group coordinator that accepts every OffsetDelete request, except for the
// unknown group "none".
type offsetDeleteGroups struct{ minimalGroups }

func (offsetDeleteGroups) CallShard(_ context.Context, name string, in any) (any, error) {
	req := in.(group.ClientRequest).Body.(*kmsg.OffsetDeleteRequest)
	if name == "none" {
		return &kmsg.OffsetDeleteResponse{Version: req.Version, ErrorCode: kerr.GroupIDNotFound.Code}, nil
	}
	return stubOffsetResponse(req), nil
}

// TestOffsetDelete checks that each topic has one entry in the response, whether the broker or the
// coordinator answered for its partitions. An unknown group gets only a top-level error.
func TestOffsetDelete(t *testing.T) {
	n := newNode(t, 1)
	n.createTopic("t", 1, 2)
	n.Groups = offsetDeleteGroups{}
	type topic = kmsg.OffsetDeleteRequestTopic
	of := func(name string, partitions ...int32) topic {
		rt := topic{Topic: name}
		for _, p := range partitions {
			rt.Partitions = append(rt.Partitions, kmsg.OffsetDeleteRequestTopicPartition{Partition: p})
		}
		return rt
	}
	for name, tc := range map[string]struct {
		group string
		ask   []topic
		want  []string
	}{
		"there and not there":           {"g", []topic{of("t", 0, 9, 1)}, []string{"t: 9=3 0=0 1=0"}},
		"a topic that is not":           {"g", []topic{of("u", 0), of("t", 1)}, []string{"u: 0=3", "t: 1=0"}},
		"a topic twice":                 {"g", []topic{of("t", 0), of("t", 1, 7)}, []string{"t: 7=3 0=0 1=0"}},
		"nothing there":                 {"g", []topic{of("u", 0)}, []string{"u: 0=3"}},
		"no group, and nothing there":   {"none", []topic{of("u", 0)}, []string{"error 69"}},
		"no group, and something there": {"none", []topic{of("t", 0, 9)}, []string{"error 69"}},
	} {
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group, req.Topics = tc.group, tc.ask
		resp := ask(t, n.HandlerEnv, req).(*kmsg.OffsetDeleteResponse)
		var got []string
		if resp.ErrorCode != 0 {
			got = append(got, fmt.Sprint("error ", resp.ErrorCode))
		}
		for _, rt := range resp.Topics {
			line := rt.Topic + ":"
			for _, p := range rt.Partitions {
				line += fmt.Sprintf(" %d=%d", p.Partition, p.ErrorCode)
			}
			got = append(got, line)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
}

// TestManyTopicsAreMergedInTime sends offset requests with very many topics, to expose quadratic time
// in building the response. The test has no time limit, but it would run for minutes: a quadratic
// version took 5 to 20 seconds for half as many topics.
func TestManyTopicsAreMergedInTime(t *testing.T) {
	const topics = maxElements / 3
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.Version, commit.TransactionalID, commit.Group = 3, "id", "g"
	plain := kmsg.NewPtrOffsetCommitRequest()
	plain.Version, plain.Group = 9, "g"
	remove := kmsg.NewPtrOffsetDeleteRequest()
	remove.Group = "g"
	for i := range topics {
		name := fmt.Sprint(i)
		commit.Topics = append(commit.Topics, kmsg.TxnOffsetCommitRequestTopic{Topic: name, Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)})
		plain.Topics = append(plain.Topics, kmsg.OffsetCommitRequestTopic{Topic: name, Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)})
		remove.Topics = append(remove.Topics, kmsg.OffsetDeleteRequestTopic{Topic: name, Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1)})
	}
	env := newStubbedEnv(t)
	if got := len(ask(t, env, commit).(*kmsg.TxnOffsetCommitResponse).Topics); got != topics {
		t.Errorf("TxnOffsetCommit answers %d topics", got)
	}
	if got := len(ask(t, env, plain).(*kmsg.OffsetCommitResponse).Topics); got != topics {
		t.Errorf("OffsetCommit answers %d topics", got)
	}
	if got := len(ask(t, env, remove).(*kmsg.OffsetDeleteResponse).Topics); got != topics {
		t.Errorf("OffsetDelete answers %d topics", got)
	}
}

// shardedGroups has one shard for each first digit of a group id. Shard 9 is loading. The others answer two groups at a time, with
// the group's id in place of the topic or the state.
type shardedGroups struct {
	minimalGroups

	calls *[]string
}

func (shardedGroups) OffsetsTopicPartition(id string) int32 { return int32(id[0] - '0') }

func (g shardedGroups) CallShard(_ context.Context, key string, in any) (any, error) {
	var ids []string
	switch req := in.(group.ClientRequest).Body.(type) {
	case *kmsg.DescribeGroupsRequest:
		ids = req.Groups
	case *kmsg.OffsetFetchRequest:
		for _, rg := range req.Groups {
			ids = append(ids, rg.Group)
		}
	}
	if *g.calls = append(*g.calls, fmt.Sprint(key[:1], ids)); key[0] == '9' {
		return nil, coordinator.ErrLoading
	}
	fetched, described := new(kmsg.OffsetFetchResponse), new(kmsg.DescribeGroupsResponse)
	for _, id := range ids[:min(len(ids), 2)] {
		fetched.Groups = append(fetched.Groups, kmsg.OffsetFetchResponseGroup{Topics: []kmsg.OffsetFetchResponseGroupTopic{{Topic: id}}})
		described.Groups = append(described.Groups, kmsg.DescribeGroupsResponseGroup{Group: id, State: id})
	}
	if in.(group.ClientRequest).Body.Key() == fetched.Key() {
		return fetched, nil
	}
	return described, nil
}

func TestGroupsOfOneShardShareACall(t *testing.T) {
	n := newNode(t, 1)
	var calls, fetched, described []string
	n.Groups = shardedGroups{calls: &calls}
	ids := []string{"1a", "9a", "0a", "1b", "9b", "1c"}
	fetch := &kmsg.OffsetFetchRequest{Version: 9}
	for _, id := range ids {
		fetch.Groups = append(fetch.Groups, kmsg.OffsetFetchRequestGroup{Group: id})
	}
	for _, g := range ask(t, n.HandlerEnv, fetch).(*kmsg.OffsetFetchResponse).Groups {
		topic := ""
		for _, rt := range g.Topics {
			topic += rt.Topic
		}
		fetched = append(fetched, fmt.Sprintf("%s:%s:%d", g.Group, topic, g.ErrorCode))
	}
	for _, g := range ask(t, n.HandlerEnv, &kmsg.DescribeGroupsRequest{Version: 5, Groups: ids}).(*kmsg.DescribeGroupsResponse).Groups {
		described = append(described, fmt.Sprintf("%s:%s:%d", g.Group, g.State, g.ErrorCode))
	}
	want := []string{"1a:1a:0", "9a::14", "0a:0a:0", "1b:1b:0", "9b::14", "1c:1c:0"}
	wantCalls := slices.Repeat([]string{"0[0a]", "1[1a 1b 1c]", "1[1c]", "9[9a 9b]"}, 2)
	if diff := cmp.Diff([][]string{want, want, wantCalls}, [][]string{fetched, described, calls}); diff != "" {
		t.Error(diff)
	}
}
