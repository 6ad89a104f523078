package nodetest

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// judge asks a cluster as `moldau cluster` does.
type judge struct {
	t  *testing.T
	cl *client.Client
}

func (n *testCluster) judge(id int) judge {
	cl, err := client.NewClient(30*time.Second, kgo.SeedBrokers(fmt.Sprintf("node-%d:9092", id)), kgo.Dialer(n.net.Dial))
	mustSucceed(n.t, err)
	n.t.Cleanup(cl.Close)
	return judge{n.t, cl}
}

// expect checks that a finding contains the text, or that there is none if the text is empty.
func (j judge) expect(text string) {
	j.t.Helper()
	h, err := j.cl.Examine(j.t.Context())
	mustSucceed(j.t, err)
	var all string
	for _, f := range h.Findings {
		all += fmt.Sprintf("%s: %s\n", f.Level, f)
	}
	if (all == "") != (text == "") || !strings.Contains(all, text) {
		j.t.Errorf("want the finding %q, got:\n%s", text, all)
	}
}

// expectMayStop is like expect, for the reasons against a stop.
func (j judge) expectMayStop(id int, text string) {
	j.t.Helper()
	reasons, err := operator.Stop{Nodes: []int32{int32(id)}}.WhyNot(j.t.Context(), j.cl)
	if all := strings.Join(reasons, "\n"); err != nil || (all == "") != (text == "") || !strings.Contains(all, text) {
		j.t.Errorf("may-stop %d: want %q, got %q, %v", id, text, all, err)
	}
}

// sickNode is a node whose disk and connections can be harmed.
type sickNode struct {
	*hangingDisk

	free, usedInodes atomic.Int64
	cannotDial       map[string]*atomic.Bool // By port.
}

func (n *testCluster) launchWithAdmin(id int, roles string) {
	n.extra[config.AdminListener] = fmt.Sprintf("node-%d:9464", id)
	n.launch(id, roles)
}

func (n *testCluster) launchSickNode(id int, roles string) *sickNode {
	s := &sickNode{cannotDial: map[string]*atomic.Bool{"9092": {}, "9093": {}}}
	s.free.Store(50 << 20)
	n.disks[id] = vfs.NewMemFS()
	s.hangingDisk = &hangingDisk{FaultFS: vfs.NewFaultFS(sizedDisk{n.disks[id], &s.free, &s.usedInodes})}
	n.faults = map[int]vfs.FS{id: s.FaultFS}
	n.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := n.net.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		_, port, _ := net.SplitHostPort(address)
		return breakableConn{conn, s.cannotDial[port]}, nil
	}
	n.launchWithAdmin(id, roles)
	n.dial = n.net.Dial
	return s
}

type sizedDisk struct {
	*vfs.MemFS

	free, usedInodes *atomic.Int64
}

func (d sizedDisk) Inodes(string) vfs.Inodes {
	return vfs.Inodes{Total: 4000, Free: 4000 - d.usedInodes.Load()}
}

func (d sizedDisk) Usage(string) (total, usable int64, err error) {
	return 100 << 20, d.free.Load(), nil
}

// TestNodeThatAnswersButCannotWorkIsNotHealthy harms a follower of an idle partition, so that it stays in the ISR.
func TestNodeThatAnswersButCannotWorkIsNotHealthy(t *testing.T) {
	slow.Test(t)
	for name, tc := range map[string]struct {
		harm func(*testing.T, *testCluster, *sickNode) (mend func())
		text string
	}{
		"its syncs hang": {func(t *testing.T, _ *testCluster, s *sickNode) func() {
			s.hang(t, "/data", vfs.OpSync)
			return s.thaw
		}, "cannot write and sync in /data (the disk is not responding)"},
		"its disk is full": {func(_ *testing.T, _ *testCluster, s *sickNode) func() {
			s.free.Store(1)
			return func() { s.free.Store(50 << 20) }
		}, "rejects writes, because /data is full"},
		"its disk has few inodes": {func(_ *testing.T, _ *testCluster, s *sickNode) func() {
			s.usedInodes.Store(3990)
			return func() { s.usedInodes.Store(0) }
		}, "rejects writes, because /data is nearly out of inodes"},
		"its disk has no inode": {func(_ *testing.T, _ *testCluster, s *sickNode) func() {
			s.usedInodes.Store(4000)
			return func() { s.usedInodes.Store(0) }
		}, "has no free inodes in /data"},
		"it cannot reach the leader": {func(_ *testing.T, _ *testCluster, s *sickNode) func() {
			s.cannotDial["9092"].Store(true)
			return func() { s.cannotDial["9092"].Store(false) }
		}, "cannot copy records from broker 1"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.extra[config.MinInsyncReplicas] = "2"
				n.launchWithAdmin(1, "broker,controller")
				n.launchWithAdmin(2, "broker,controller")
				sick := n.launchSickNode(3, "broker,controller")
				n.awaitReady(1, 2, 3)
				n.createTopicOn("orders", 1, 2, 3)
				produce(t, n.client(1), "orders", 0, 10)
				j := n.judge(1)
				expectWell := func() {
					t.Helper()
					time.Sleep(10 * time.Second)
					j.expect("")
					j.expectMayStop(2, "")
					n.expectAdminResponse(3, "/readyz", 200, "ok")
				}
				expectWell()

				mend := tc.harm(t, n, sick)
				time.Sleep(8 * time.Second)
				j.expect("problem: node 3 " + tc.text)
				j.expectMayStop(2, " would have 1 replica in sync, but min.insync.replicas requires 2, because node 3 "+tc.text)
				j.expectMayStop(3, "")
				n.expectAdminResponse(3, "/readyz", 503, tc.text)
				n.expectAdminResponse(3, "/metrics", 200, "moldau_node_ready 0")
				n.expectAdminResponse(1, "/readyz", 200, "ok")
				mend()
				expectWell()
			})
		})
	}
}

// TestControllerThatCannotWriteIsNotHealthy has clients that reach no controller, and an idle metadata log.
func TestControllerThatCannotWriteIsNotHealthy(t *testing.T) {
	for text, harm := range map[string]func(*testing.T, *sickNode){
		"cannot write and sync": func(t *testing.T, s *sickNode) { s.hang(t, "/data", vfs.OpWrite) },
		"has no free space":     func(_ *testing.T, s *sickNode) { s.free.Store(0) },
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newTestCluster(t)
			n.launchWithAdmin(1, "controller")
			n.launchWithAdmin(2, "controller")
			sick := n.launchSickNode(3, "controller")
			n.launchWithAdmin(7, "broker")
			n.awaitReady(1, 2, 3, 7)
			j := n.judge(7)
			time.Sleep(time.Second)
			j.expect("")
			j.expectMayStop(1, "")
			harm(t, sick)
			time.Sleep(8 * time.Second)
			j.expect("problem: node 3 " + text)
			j.expectMayStop(1, "the quorum of 3 voters would lose its majority, because node 3 "+text)
			j.expectMayStop(3, "")
			n.expectAdminResponse(3, "/readyz", 503, text)
		})
	}
}

func TestReadOnlySingleNodeIsNotHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.extra["controller.quorum.voters"] = "1@node-1:9093"
		sick := n.launchSickNode(1, "broker,controller")
		n.awaitReady(1)
		n.judge(1).expect("")
		sick.AddRule(vfs.FaultRule{Op: vfs.OpOpen, Path: ".moldau_probe", Times: -1, Err: syscall.EROFS})
		time.Sleep(3 * time.Second)
		n.judge(1).expect("read-only file system")
		n.expectAdminResponse(1, "/readyz", 503, "read-only file system")
	})
}

// TestBrokerWhoseMetadataStandsStillIsNotHealthy holds up the removal of a replica, and so all later metadata.
func TestBrokerWhoseMetadataStandsStillIsNotHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchWithAdmin(1, "broker,controller")
		n.launchWithAdmin(2, "broker,controller")
		sick := n.launchSickNode(3, "broker,controller")
		n.awaitReady(1, 2, 3)
		n.createTopicOn("old", 3)
		produce(t, n.client(1), "old", 0, 1)
		time.Sleep(10 * time.Second)
		sick.SetBeforeCallHook(func(c vfs.FileSystemCall) {
			if c.Op == vfs.OpRename && strings.HasSuffix(c.To, "-delete") {
				time.Sleep(20 * time.Second)
			}
		})
		_, err := n.admin(1).DeleteTopic(t.Context(), "old")
		mustSucceed(t, err)
		time.Sleep(12 * time.Second)
		n.expectAdminResponse(3, "/readyz", 503, "does not apply new metadata")
		time.Sleep(10 * time.Second)
		n.expectAdminResponse(3, "/readyz", 200, "ok")
	})
}

func TestInternalTopicThatOneBrokerMayAcknowledge(t *testing.T) {
	for name, tc := range map[string]struct {
		brokers          int
		replicas, minISR string
		want             string
	}{
		"one broker":                      {1, "1", "1", ""},
		"two brokers, one replica":        {2, "1", "1", "risk: __consumer_offsets has one replica"},
		"two brokers cannot do better":    {2, "2", "1", "note: __consumer_offsets has min.insync.replicas=1"},
		"three brokers, two replicas":     {3, "2", "1", "risk: __consumer_offsets has min.insync.replicas=1"},
		"three brokers, Kafka's defaults": {3, "3", "1", "grow --topic __consumer_offsets"},
		"three brokers, as in the guide":  {3, "3", "2", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.extra = map[string]string{"offsets.topic.replication.factor": tc.replicas, "offsets.topic.num.partitions": "1", config.MinInsyncReplicas: tc.minISR}
				for id := 1; id <= 3; id++ {
					n.launch(id, map[bool]string{true: "broker,controller", false: "controller"}[id <= tc.brokers])
				}
				n.awaitReady(1, 2, 3)
				mustSucceed(t, kadm.NewClient(n.client(1)).FindGroupCoordinators(t.Context(), "g").Error())
				time.Sleep(time.Second)
				n.judge(1).expect(tc.want)
			})
		})
	}
}
