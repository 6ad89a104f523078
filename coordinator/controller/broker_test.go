package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func TestRegistrationErrors(t *testing.T) {
	for name, tc := range map[string]struct {
		adjust func(*kmsg.BrokerRegistrationRequest)
		want   int16
	}{
		"another cluster":            {func(r *kmsg.BrokerRegistrationRequest) { r.ClusterID = "other" }, 104},
		"id in use":                  {func(r *kmsg.BrokerRegistrationRequest) { r.BrokerID = 1 }, 101},
		"ZooKeeper broker":           {func(r *kmsg.BrokerRegistrationRequest) { r.IsMigratingZkBroker = true }, 102},
		"no directory":               {func(r *kmsg.BrokerRegistrationRequest) { r.LogDirs = nil }, 119},
		"reserved directory":         {func(r *kmsg.BrokerRegistrationRequest) { r.LogDirs = [][16]byte{{15: 99}} }, 119},
		"first free directory id":    {func(r *kmsg.BrokerRegistrationRequest) { r.LogDirs = [][16]byte{{15: 100}} }, 0},
		"directory twice":            {func(r *kmsg.BrokerRegistrationRequest) { r.LogDirs = append(r.LogDirs, r.LogDirs[0]) }, 119},
		"another broker's directory": {func(r *kmsg.BrokerRegistrationRequest) { r.LogDirs = [][16]byte{{0xd1, 1}} }, 119},
		"level too old": {func(r *kmsg.BrokerRegistrationRequest) {
			for i := range r.Features {
				r.Features[i].MaxSupportedVersion = min(r.Features[i].MaxSupportedVersion, 28)
			}
		}, 35},
		"feature not offered": {func(r *kmsg.BrokerRegistrationRequest) {
			r.Features = slices.DeleteFunc(r.Features, func(f kmsg.BrokerRegistrationRequestFeature) bool { return f.Name == "group.version" })
		}, 35},
		"no metadata.version": {func(r *kmsg.BrokerRegistrationRequest) {
			r.Features = slices.DeleteFunc(r.Features, func(f kmsg.BrokerRegistrationRequestFeature) bool { return f.Name == "metadata.version" })
		}, 119},
		"nothing wrong": {func(*kmsg.BrokerRegistrationRequest) {}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1)
			req := registrationRequest(2, 9)
			tc.adjust(req)
			resp := mustSend[*kmsg.BrokerRegistrationResponse](c, req)
			if resp.ErrorCode != tc.want {
				t.Errorf("error %d, want %d", resp.ErrorCode, tc.want)
			}
			if _, ok := c.image().Broker(2); ok != (tc.want == 0) {
				t.Errorf("registered: %v", ok)
			}
		})
	}
}

// TestRegistrationTwice checks that a broker keeps its epoch and stays unfenced if it registers again
// with the same incarnation ID.
func TestRegistrationTwice(t *testing.T) {
	c := newCluster(t, 1)
	resp := mustSend[*kmsg.BrokerRegistrationResponse](c, registrationRequest(1, 1))
	if resp.ErrorCode != 0 || resp.BrokerEpoch != c.epochs[1] {
		t.Errorf("%+v, the epoch was %d", resp, c.epochs[1])
	}
	if b, _ := c.image().Broker(1); b.Fenced {
		t.Error("the broker is fenced")
	}
}

// TestBrokerEpochIsOffset checks that a broker's epoch is the offset of its registration record, and
// that a new broker starts fenced.
func TestBrokerEpochIsOffset(t *testing.T) {
	c := newCluster(t, 0)
	end := c.Log.LogEndOffset()
	if resp := mustSend[*kmsg.BrokerRegistrationResponse](c, registrationRequest(1, 1)); resp.BrokerEpoch != end {
		t.Errorf("epoch %d, the record is at %d", resp.BrokerEpoch, end)
	}
	if b, _ := c.image().Broker(1); !b.Fenced {
		t.Error("a new broker is not fenced")
	}
}

// TestLocalBrokerRegistersAtOnce checks that the broker in the controller's own process can register
// while the session of its previous incarnation is still active. This happens after kill -9 of a
// combined node. All other duplicate registrations must be rejected.
func TestLocalBrokerRegistersAtOnce(t *testing.T) {
	for name, tc := range map[string]struct {
		id    int32
		local bool
		want  int16
	}{
		"own":                    {1, true, 0},
		"own id, by the network": {1, false, 101},
		"another's id":           {2, true, 101},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2)
			c.Failover()
			resp := mustSendClientRequest[*kmsg.BrokerRegistrationResponse](c, ClientRequest{Body: registrationRequest(tc.id, 2), Local: tc.local})
			if resp.ErrorCode != tc.want {
				t.Errorf("error %d, want %d", resp.ErrorCode, tc.want)
			}
		})
	}
}

// TestUnfencing checks that a broker is unfenced only after it has read its own registration record
// from the metadata log.
func TestUnfencing(t *testing.T) {
	c := newCluster(t, 0)
	c.epochs[1] = mustSend[*kmsg.BrokerRegistrationResponse](c, registrationRequest(1, 1)).BrokerEpoch
	behind := c.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.CurrentMetadataOffset = c.epochs[1] - 1 })
	if behind.IsCaughtUp || !behind.IsFenced {
		t.Errorf("one record behind: %+v", behind)
	}
	wants := c.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
	if !wants.IsCaughtUp || !wants.IsFenced {
		t.Errorf("it wants to stay fenced: %+v", wants)
	}
	if there := c.heartbeat(1); !there.IsCaughtUp || there.IsFenced || there.ShouldShutdown {
		t.Errorf("caught up: %+v", there)
	}
	if b, _ := c.image().Broker(1); b.Fenced {
		t.Error("the image shows it fenced")
	}
	stale := c.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.BrokerEpoch-- })
	unknown := c.heartbeat(7)
	if stale.ErrorCode != kerr.StaleBrokerEpoch.Code || unknown.ErrorCode != kerr.StaleBrokerEpoch.Code {
		t.Errorf("stale epoch: %d, unknown broker: %d, want 77", stale.ErrorCode, unknown.ErrorCode)
	}
}

// TestSessionExpires checks that a broker without heartbeats is fenced when its session expires, and
// that its partitions get new leaders.
func TestSessionExpires(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopics(newTopic("t", 4, 2))
	for range 3 {
		c.AdvanceClock(3 * time.Second)
		c.heartbeat(1)
	}
	if b, _ := c.image().Broker(2); !b.Fenced {
		t.Fatal("broker 2 is not fenced after 9 seconds")
	}
	if b, _ := c.image().Broker(1); b.Fenced {
		t.Error("broker 1 is fenced")
	}
	topic, _ := c.image().Topic("t")
	for _, p := range topic.Partitions {
		if p.Leader != 1 || !cmp.Equal(p.ISR, []int32{1}) {
			t.Errorf("partition %+v", p)
		}
	}
	c.heartbeat(2) // Broker 2 is unfenced again, but joins the ISR only after it has caught up.
	if p := c.partition("t", 0); p.Leader != 1 || len(p.ISR) != 1 {
		t.Errorf("partition %+v", p)
	}
}

func TestSessionHoldsOutItsTime(t *testing.T) {
	c := newCluster(t, 1)
	c.AdvanceClock(9*time.Second - time.Millisecond)
	if b, _ := c.image().Broker(1); b.Fenced {
		t.Error("fenced before the session ended")
	}
	c.AdvanceClock(time.Millisecond)
	if b, _ := c.image().Broker(1); !b.Fenced {
		t.Error("not fenced when the session ended")
	}
}

// TestFailoverGivesFullSessions checks that a new controller gives each broker a full session
// timeout, because brokers cannot send heartbeats while there is no controller.
func TestFailoverGivesFullSessions(t *testing.T) {
	c := newCluster(t, 1)
	c.AdvanceClock(8 * time.Second)
	c.Failover()
	c.AdvanceClock(8 * time.Second)
	if b, _ := c.image().Broker(1); b.Fenced {
		t.Error("fenced 8 seconds after failover")
	}
	c.AdvanceClock(time.Second)
	if b, _ := c.image().Broker(1); !b.Fenced {
		t.Error("not fenced 9 seconds after failover")
	}
}

// TestControlledShutdown checks that the controller first moves the leaderships away from a stopping
// broker. The broker may shut down only after the other brokers have read those changes.
func TestControlledShutdown(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopics(newTopic("t", 4, 2))
	stop := func(r *kmsg.BrokerHeartbeatRequest) { r.WantShutdown = true }
	if resp := c.heartbeat(2, stop); resp.ShouldShutdown || resp.IsFenced {
		t.Errorf("leaderships were only just moved: %+v", resp)
	}
	if b, _ := c.image().Broker(2); !b.ShuttingDown {
		t.Error("broker 2 is not shutting down")
	}
	topic, _ := c.image().Topic("t")
	for _, p := range topic.Partitions {
		if p.Leader != 1 || slices.Contains(p.ISR, 2) {
			t.Errorf("partition %+v", p)
		}
	}
	if resp := c.heartbeat(2, stop); resp.ShouldShutdown {
		t.Error("broker 1 has not seen it yet")
	}
	c.heartbeat(1)
	if resp := c.heartbeat(2, stop); !resp.ShouldShutdown || !resp.IsFenced {
		t.Errorf("broker 1 has seen it: %+v", resp)
	}
	if resp := c.heartbeat(2, stop); !resp.ShouldShutdown {
		t.Error("asked again it is told something else")
	}
}

// TestLastBrokerStopsAndComesBack checks that the partitions of a single-broker cluster have no
// leader while the broker is down, and that the broker leads them again after a restart. The expected
// state after the shutdown matches the records that Apache Kafka 4.2.2 wrote.
func TestLastBrokerStopsAndComesBack(t *testing.T) {
	for name, tc := range map[string]struct {
		clean      bool
		recovering bool
	}{
		"cleanly":   {true, false},
		"uncleanly": {false, true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1)
			c.createTopics(newTopic("t", 1, 1))
			stop := func(r *kmsg.BrokerHeartbeatRequest) { r.WantShutdown = true }
			c.heartbeat(1, stop)
			p := c.partition("t", 0)
			if p.Leader != -1 || len(p.ISR) != 0 || !cmp.Equal(p.ELR, []int32{1}) || !cmp.Equal(p.LastKnownELR, []int32{1}) {
				t.Fatalf("while it stops: %+v", p)
			}
			if resp := c.heartbeat(1, stop); !resp.ShouldShutdown {
				t.Fatalf("%+v", resp)
			}
			req := registrationRequest(1, 2)
			if tc.clean {
				req.PreviousBrokerEpoch = c.epochs[1]
			}
			c.epochs[1] = mustSend[*kmsg.BrokerRegistrationResponse](c, req).BrokerEpoch
			c.heartbeat(1)
			p = c.partition("t", 0)
			if p.Leader != 1 || !cmp.Equal(p.ISR, []int32{1}) || len(p.ELR) != 0 || p.LeaderEpoch != 2 || p.Recovering != tc.recovering {
				t.Errorf("back: %+v", p)
			}
		})
	}
}

func TestUnregister(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopics(newTopic("t", 2, 2))
	unregister := func(id int32) codeAndMessage {
		req := kmsg.NewPtrUnregisterBrokerRequest()
		req.BrokerID = id
		resp := mustSend[*kmsg.UnregisterBrokerResponse](c, req)
		return codeAndMessage{resp.ErrorCode, stringOrNull(resp.ErrorMessage)}
	}
	if got := unregister(88); got != (codeAndMessage{102, "Broker ID 88 is not currently registered"}) {
		t.Error(got)
	}
	if got := unregister(2); got.Code != 0 {
		t.Fatal(got)
	}
	if _, ok := c.image().Broker(2); ok {
		t.Error("it is still there")
	}
	if p := c.partition("t", 0); p.Leader != 1 || slices.Contains(p.ISR, 2) {
		t.Errorf("%+v", p)
	}
}

// TestDirectoryFails checks that a replica leaves the ISR when its broker reports its log directory
// as offline.
func TestDirectoryFails(t *testing.T) {
	c := newCluster(t, 1)
	req := registrationRequest(2, 1)
	req.LogDirs = [][16]byte{{0xd1, 2}, {0xd2, 2}}
	c.epochs[2] = mustSend[*kmsg.BrokerRegistrationResponse](c, req).BrokerEpoch
	c.heartbeat(2)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {2, 1}}, 0))
	if p := c.partition("t", 0); p.Directories[0] != dirUnassigned || p.Directories[1] != (kafkaid.ID{0xd1, 1}) {
		t.Fatalf("directories %v", p.Directories)
	}
	assign := kmsg.NewPtrAssignReplicasToDirsRequest()
	assign.BrokerID, assign.BrokerEpoch = 2, c.epochs[2]
	d := kmsg.NewAssignReplicasToDirsRequestDirectory()
	d.ID = kafkaid.ID{0xd2, 2}
	rt := kmsg.NewAssignReplicasToDirsRequestDirectoryTopic()
	topic, _ := c.image().Topic("t")
	rt.TopicID = topic.ID
	rt.Partitions = []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: 0}, {Partition: 9}}
	d.Topics = append(d.Topics, rt)
	assign.Directories = append(assign.Directories, d)
	out := mustSend[*kmsg.AssignReplicasToDirsResponse](c, assign).Directories[0].Topics[0].Partitions
	if out[0].ErrorCode != 0 || out[1].ErrorCode != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("%+v", out)
	}
	if p := c.partition("t", 0); p.Directories[0] != d.ID || p.Leader != 2 {
		t.Fatalf("%+v", p)
	}
	// The wish to be fenced must wait, because it would be decided without the changes for the directory.
	c.heartbeat(2, func(r *kmsg.BrokerHeartbeatRequest) { r.OfflineLogDirs, r.WantFence = [][16]byte{d.ID}, true })
	if p := c.partition("t", 0); p.Leader != 1 || slices.Contains(p.ISR, 2) {
		t.Errorf("%+v", p)
	}
	if b, _ := c.image().Broker(2); b.Fenced || len(b.Dirs) != 1 {
		t.Errorf("%+v", b)
	}
}

func TestProducerIDs(t *testing.T) {
	c := newCluster(t, 1)
	for want := int64(0); want < 3000; want += 1000 {
		req := kmsg.NewPtrAllocateProducerIDsRequest()
		req.BrokerID, req.BrokerEpoch = 1, c.epochs[1]
		resp := mustSend[*kmsg.AllocateProducerIDsResponse](c, req)
		if resp.ErrorCode != 0 || resp.ProducerIDStart != want || resp.ProducerIDLen != 1000 {
			t.Errorf("%+v, want from %d", resp, want)
		}
		if want == 1000 {
			c.Failover()
		}
	}
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerID, req.BrokerEpoch = 1, c.epochs[1]+1
	if resp := mustSend[*kmsg.AllocateProducerIDsResponse](c, req); resp.ErrorCode != kerr.StaleBrokerEpoch.Code {
		t.Errorf("a stale epoch: %+v", resp)
	}
}
