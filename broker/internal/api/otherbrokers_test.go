package api

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/move"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	record "github.com/moldau-broker/moldau/protocol/metadata"
)

// newMixedClusterNode returns broker 1 of this cluster:
//   - Broker 2 is fenced.
//   - Broker 3 lacks the PLAINTEXT listener, which the test's clients use.
//   - Broker 4 is healthy.
//   - Broker 5 is not registered.
//
// Broker N leads the topic "ofN", which has replicas on all five brokers.
func newMixedClusterNode(t *testing.T) *testNode {
	n := newNode(t, 1)
	for id, listener := range map[int32]string{2: "PLAINTEXT", 3: "INTERNAL", 4: "PLAINTEXT"} {
		n.commitMetadata(&record.RegisterBrokerRecord{
			BrokerID: id, BrokerEpoch: int64(20 + id), LogDirs: []kafkaid.ID{{byte(id)}}, Fenced: id == 2, Rack: kmsg.StringPtr(fmt.Sprint("rack", id)),
			EndPoints: []record.Endpoint{{Name: "OTHER", Host: "nowhere", Port: 1}, {Name: listener, Host: fmt.Sprint("host", id), Port: 9092}},
		})
	}
	for id := range int32(5) {
		leader := id + 1
		replicas := []int32{leader}
		for other := range int32(5) {
			if other != id {
				replicas = append(replicas, other+1)
			}
		}
		n.createTopic(fmt.Sprint("of", leader), byte(leader), 1, replicas...)
	}
	return n
}

// TestLeadersThatAreNotReached checks the metadata of partitions whose leader is fenced, lacks the
// client's listener, or is not registered. A fenced leader is reported as the leader, as in Kafka's
// KRaftMetadataCache.java, although the controller never leaves a fenced broker as a leader.
func TestLeadersThatAreNotReached(t *testing.T) {
	n := newMixedClusterNode(t)
	for version, listener := range map[int16]*kerr.Error{5: kerr.LeaderNotAvailable, 6: kerr.ListenerNotFound, 12: kerr.ListenerNotFound} {
		resp := ask(t, n.HandlerEnv, metadataRequest(version, "of1", "of2", "of3", "of4", "of5")).(*kmsg.MetadataResponse)
		var brokers []int32
		for _, b := range resp.Brokers {
			brokers = append(brokers, b.NodeID)
		}
		if !slices.Equal(brokers, []int32{1, 4}) || resp.ControllerID != 1 {
			t.Errorf("version %d: brokers %d, controller %d", version, brokers, resp.ControllerID)
		}
		var got []string
		for _, topic := range resp.Topics {
			p := topic.Partitions[0]
			slices.Sort(p.OfflineReplicas)
			got = append(got, fmt.Sprintf("%d %d %d", p.Leader, p.ErrorCode, p.OfflineReplicas))
		}
		none := fmt.Sprintf("-1 %d [2 3 5]", kerr.LeaderNotAvailable.Code)
		want := []string{"1 0 [2 3 5]", "2 0 [2 3 5]", fmt.Sprintf("-1 %d [2 3 5]", listener.Code), "4 0 [2 3 5]", none}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("version %d: %s", version, diff)
		}
	}
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = 9
	for _, name := range []string{"of1", "of2", "of3", "of5", "no name/"} {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	var got []string
	for _, topic := range ask(t, n.HandlerEnv, req).(*kmsg.DescribeTopicPartitionsResponse).Topics {
		line := fmt.Sprint(*topic.Topic, " ", topic.ErrorCode)
		for _, p := range topic.Partitions {
			slices.Sort(p.OfflineReplicas)
			line += fmt.Sprintf(": %d %d %d", p.LeaderID, p.ErrorCode, p.OfflineReplicas)
		}
		got = append(got, line)
	}
	want := []string{"no name/ 17", "of1 0: 1 0 [2 3 5]", "of2 0: 2 0 [2 3 5]", "of3 0: -1 0 [2 3 5]", "of5 0: -1 0 [2 3 5]"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestReplicaInLostDirectoryIsOffline(t *testing.T) {
	n := newMixedClusterNode(t)
	n.commitMetadata(&record.TopicRecord{Name: "t", TopicID: kafkaid.ID{9}}, &record.PartitionRecord{
		TopicID: kafkaid.ID{9}, Replicas: []int32{1, 4}, ISR: []int32{1, 4}, Leader: 1, Directories: []kafkaid.ID{{}, {15: 2}}, // Kafka's DirectoryId.LOST.
	})
	resp := ask(t, n.HandlerEnv, metadataRequest(12, "t")).(*kmsg.MetadataResponse)
	if got := resp.Topics[0].Partitions[0].OfflineReplicas; !slices.Equal(got, []int32{4}) {
		t.Errorf("the offline replicas are %v, want [4]", got)
	}
}

// TestMetadataOfVersion0 checks that Metadata version 0 lists only the replicas that the client can
// reach, and reports REPLICA_NOT_AVAILABLE if it omits any.
func TestMetadataOfVersion0(t *testing.T) {
	n := newMixedClusterNode(t)
	n.createTopic("all", 8, 1, 4, 1)
	n.commitMetadata(&record.TopicRecord{Name: "parted", TopicID: kafkaid.ID{9}}, &record.PartitionRecord{
		TopicID: kafkaid.ID{9}, Replicas: []int32{1, 3, 4}, ISR: []int32{4, 1}, Leader: 4, LeaderEpoch: 1, Directories: make([]kafkaid.ID, 3),
	})
	var got []string
	for _, topic := range ask(t, n.HandlerEnv, metadataRequest(0, "of1", "of3", "of5", "all", "parted")).(*kmsg.MetadataResponse).Topics {
		p := topic.Partitions[0]
		got = append(got, fmt.Sprintf("%s: %d %d %d %d", *topic.Topic, p.Leader, p.ErrorCode, p.Replicas, p.ISR))
	}
	want := []string{"of1: 1 9 [1 4] [1 4]", "of3: -1 5 [1 4] [1 4]", "of5: -1 5 [1 4] [1 4]", "all: 4 0 [4 1] [4 1]", "parted: 4 9 [1 4] [4 1]"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if again := ask(t, n.HandlerEnv, metadataRequest(12, "of1")).(*kmsg.MetadataResponse).Topics[0].Partitions[0]; len(again.Replicas) != 5 {
		t.Errorf("the image has changed: %+v", again)
	}
}

// TestFencedBrokers checks that DescribeCluster lists fenced brokers only on request, and that it
// rejects wrong endpoint types.
func TestFencedBrokers(t *testing.T) {
	n := newMixedClusterNode(t)
	for asked, want := range map[bool]string{false: "1 4", true: "1 2 fenced 4"} {
		req := kmsg.NewPtrDescribeClusterRequest()
		req.Version, req.IncludeFencedBrokers = 2, asked
		var got []string
		for _, b := range ask(t, n.HandlerEnv, req).(*kmsg.DescribeClusterResponse).Brokers {
			got = append(got, fmt.Sprint(b.NodeID))
			if b.IsFenced {
				got = append(got, "fenced")
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("asked for %v: %q", asked, got)
		}
	}
	for kind, want := range map[int8]*kerr.Error{2: kerr.MismatchedEndpointType, 0: kerr.UnsupportedEndpointType, 3: kerr.UnsupportedEndpointType} {
		req := kmsg.NewPtrDescribeClusterRequest()
		req.Version, req.EndpointType = 1, kind
		resp := ask(t, n.HandlerEnv, req).(*kmsg.DescribeClusterResponse)
		if resp.ErrorCode != want.Code || resp.ErrorMessage == nil || len(resp.Brokers) != 0 || resp.ControllerID != -1 {
			t.Errorf("endpoints of kind %d: %s", kind, formatResponse(resp))
		}
	}
}

// TestContact checks which broker is reported to clients as the controller. It is this broker if it
// has the client's listener, otherwise another broker that has it, otherwise -1.
func TestContact(t *testing.T) {
	n := newMixedClusterNode(t)
	im := n.image()
	for listener, want := range map[string]int32{"PLAINTEXT": 1, "OTHER": 3, "NONE": -1} {
		if got := n.controllerIDForClients(n.liveBrokers(&rpc.Conn{Listener: listener}, im)); got != want {
			t.Errorf("%s: broker %d, want %d", listener, got, want)
		}
	}
}

// fixedCoordinator reports a fixed node as the coordinator of every group.
type fixedCoordinator struct {
	minimalGroups
	node int32
}

func (c fixedCoordinator) FindCoordinator(context.Context, string) (int32, error) { return c.node, nil }

func TestCoordinatorsThatAreNotReached(t *testing.T) {
	n := newMixedClusterNode(t)
	for node, want := range map[int32]int16{1: 0, 4: 0, 2: kerr.CoordinatorNotAvailable.Code, 3: kerr.CoordinatorNotAvailable.Code, 5: kerr.CoordinatorNotAvailable.Code} {
		n.Groups = fixedCoordinator{node: node}
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version, req.CoordinatorKey = 3, "g"
		resp := ask(t, n.HandlerEnv, req).(*kmsg.FindCoordinatorResponse)
		host := ""
		if want == 0 {
			host = fmt.Sprint("host", node)
		}
		if resp.ErrorCode != want || resp.Host != host {
			t.Errorf("node %d: %s", node, formatResponse(resp))
		}
	}
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.Version, req.CoordinatorType, req.CoordinatorKey = 3, 2, "g"
	if got := ask(t, n.HandlerEnv, req).(*kmsg.FindCoordinatorResponse).ErrorCode; got != kerr.InvalidRequest.Code {
		t.Errorf("a coordinator of no known kind: %d", got)
	}
}

// TestLeaderHints checks the leader hint of each partition. The response must have the address of
// each reachable leader exactly once.
func TestLeaderHints(t *testing.T) {
	n := newMixedClusterNode(t)
	v := n.newPartitionLookup(rawRequestOf(kmsg.NewPtrMetadataRequest()))
	var nodes []brokerAddress
	for topic, want := range map[string]leaderHint{"of4": {4, 5}, "of2": {2, 5}, "of3": {3, 5}, "of5": {5, 5}, "none": noLeader} {
		var hint leaderHint
		for range 2 {
			if hint, nodes = v.findLeader(topic, 0, nodes); hint != want {
				t.Errorf("%s: %v, want %v", topic, hint, want)
			}
		}
	}
	if len(nodes) != 1 || nodes[0].id != 4 || nodes[0].host != "host4" || nodes[0].port != 9092 || *nodes[0].rack != "rack4" {
		t.Errorf("nodes: %+v", nodes)
	}
	if hint, _ := v.findLeader("of4", 1, nil); hint != noLeader {
		t.Errorf("of a partition that is not there: %v", hint)
	}
}

// TestReached checks that a broker without a configured advertised address advertises the address
// that the client connected to. The addresses of other brokers must not change.
func TestReached(t *testing.T) {
	n := newMixedClusterNode(t)
	n.Fake().OnUsesLocalAddress = func(listener string) bool { return listener == "PLAINTEXT" }
	local := net.TCPAddrFromAddrPort(netip.MustParseAddrPort("10.0.0.7:1234"))
	for name, tc := range map[string]struct {
		local net.Addr
		node  int32
		want  string
	}{
		"this broker":    {local, 1, "10.0.0.7 1234"},
		"another":        {local, 4, "host4 9092"},
		"not over TCP":   {nil, 1, "host1 9092"},
		"no port at all": {&net.UnixAddr{Name: "socket"}, 1, "host1 9092"},
	} {
		b, _ := n.image().Broker(tc.node)
		host, port, ok := n.advertisedEndpoint(&rpc.Conn{Listener: "PLAINTEXT", Local: tc.local}, b)
		if got := fmt.Sprint(host, " ", port); !ok || got != tc.want {
			t.Errorf("%s: %s, %v", name, got, ok)
		}
	}
}

// TestWarnIfLoopbackAdvertised checks that WarnLoopback is called only if a loopback address is advertised to a
// client on another machine.
func TestWarnIfLoopbackAdvertised(t *testing.T) {
	at := func(s string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(s)) }
	for name, tc := range map[string]struct {
		host        string
		peer, local net.Addr
		want        bool
	}{
		"another machine, localhost":    {"localhost", at("10.0.0.9:1"), at("10.0.0.7:9092"), true},
		"another machine, LOCALHOST.":   {"LOCALHOST.", at("10.0.0.9:1"), at("10.0.0.7:9092"), true},
		"another machine, 127.0.0.1":    {"127.0.0.1", at("10.0.0.9:1"), at("10.0.0.7:9092"), true},
		"another machine, mapped":       {"::ffff:127.0.0.1", at("10.0.0.9:1"), at("10.0.0.7:9092"), true},
		"another machine, an address":   {"10.0.0.7", at("10.0.0.9:1"), at("10.0.0.7:9092"), false},
		"another machine, a name":       {"broker", at("10.0.0.9:1"), at("10.0.0.7:9092"), false},
		"this machine, by loopback":     {"localhost", at("127.0.0.1:1"), at("127.0.0.1:9092"), false},
		"this machine, by its address":  {"localhost", at("10.0.0.7:1"), at("10.0.0.7:9092"), false},
		"another machine, to who knows": {"localhost", at("10.0.0.9:1"), nil, true},
		"nobody knows from where":       {"localhost", nil, at("10.0.0.7:9092"), false},
	} {
		told := false
		env := newEnv()
		env.Fake().OnWarnLoopback = func(*rpc.Conn, string) { told = true }
		env.warnIfLoopbackAdvertised(&rpc.Conn{Peer: tc.peer, Local: tc.local}, tc.host)
		if told != tc.want {
			t.Errorf("%s: %v", name, told)
		}
	}
}

func TestHost(t *testing.T) {
	for want, peer := range map[string]net.Addr{
		"": nil, "10.0.0.9": net.TCPAddrFromAddrPort(netip.MustParseAddrPort("10.0.0.9:1")), "socket": &net.UnixAddr{Name: "socket"},
	} {
		if got := (&rpc.Conn{Peer: peer}).Host(); got != want {
			t.Errorf("%v: %q, want %q", peer, got, want)
		}
	}
}

// brokenReplicas is a ReplicaManager whose partitions and log directory all fail with err.
type brokenReplicas struct {
	ReplicaManager
	err error
}

func (b brokenReplicas) Partition(string, int32) (*replica.Partition, error) { return nil, b.err }

func (b brokenReplicas) Dirs() []*logdir.Dir {
	set := logdir.New(logdir.Options{Paths: []string{"/data"}, MetadataPath: "/data", FS: vfs.NewMemFS()})
	set.Metadata.Fail(b.err)
	return set.Dirs
}

func (brokenReplicas) Moves() []move.Progress { return nil }

func (brokenReplicas) Partitions() iter.Seq[*replica.Partition] {
	return func(func(*replica.Partition) bool) {}
}

// TestPartitionsThatAreNotHere checks each API's error code for a partition that is in the metadata
// but not on this broker, and for a partition whose disk has failed.
func TestPartitionsThatAreNotHere(t *testing.T) {
	elsewhere, offline := &replica.UnknownPartitionError{}, &replica.OfflineError{Err: errors.New("no disk")}
	for name, tc := range map[string]struct{ elsewhere, offline *kerr.Error }{
		"Produce":              {kerr.NotLeaderForPartition, kerr.KafkaStorageError},
		"Fetch":                {kerr.NotLeaderForPartition, kerr.KafkaStorageError},
		"ListOffsets":          {kerr.NotLeaderForPartition, kerr.KafkaStorageError},
		"OffsetForLeaderEpoch": {kerr.NotLeaderForPartition, kerr.KafkaStorageError},
		"DeleteRecords":        {kerr.NotLeaderForPartition, kerr.KafkaStorageError},
		"DescribeProducers":    {kerr.NotLeaderForPartition, kerr.KafkaStorageError},
		// Here the failing partition is the group's partition of __consumer_offsets.
		"TxnOffsetCommit": {kerr.NotCoordinator, kerr.NotCoordinator},
		// Kafka treats an offline partition as unknown here.
		"WriteTxnMarkers by a broker": {kerr.UnknownTopicOrPartition, kerr.UnknownTopicOrPartition},
	} {
		for err, want := range map[error]*kerr.Error{elsewhere: tc.elsewhere, offline: tc.offline} {
			env := newStubbedEnv(t)
			env.Replicas = brokenReplicas{err: err}
			got := formatResponse(ask(t, env, authzCaseNamed(t, name).req()))
			if !strings.Contains(got, `Topic:"t" Partitions:[{`+want.Message) && !strings.Contains(got, `Topic:"t" Partitions:[{LowWatermark:-1 `+want.Message) &&
				!strings.Contains(got, `Topic:"t" Partitions:[{Partition:1 UNKNOWN_TOPIC_OR_PARTITION} {`+want.Message) {
				t.Errorf("%s when %v: %s, want %v", name, err, got, want)
			}
		}
	}
	for version := int16(4); version <= 7; version++ {
		env := newStubbedEnv(t)
		env.Replicas = brokenReplicas{err: offline}
		want := kerr.KafkaStorageError.Code
		if version <= 5 {
			want = kerr.NotLeaderForPartition.Code
		}
		if got := ask(t, env, fetchTwoTopics(version, -1)).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode; got != want {
			t.Errorf("Fetch version %d: %d, want %d", version, got, want)
		}
	}
	env := newStubbedEnv(t)
	env.Replicas = brokenReplicas{err: &logstore.LogFailedError{}}
	dirs := ask(t, env, kmsg.NewPtrDescribeLogDirsRequest()).(*kmsg.DescribeLogDirsResponse).Dirs
	if len(dirs) != 1 || dirs[0].ErrorCode != kerr.KafkaStorageError.Code || dirs[0].Dir != "/data" || len(dirs[0].Topics) != 0 {
		t.Errorf("DescribeLogDirs: %+v", dirs)
	}
}

// That happens for a moment when all nodes of a cluster start again.
func TestMetadataNeverListsNoBroker(t *testing.T) {
	n := newNode(t, 1)
	self, _ := n.image().Broker(1)
	n.commitMetadata(&record.FenceBrokerRecord{ID: 1, Epoch: self.Epoch})
	if _, err := n.Serve(t.Context(), rawRequestOf(kmsg.NewPtrMetadataRequest())); !errors.Is(err, rpc.ErrUnavailable) {
		t.Errorf("the error is %v, want one that closes the connection", err)
	}
}
