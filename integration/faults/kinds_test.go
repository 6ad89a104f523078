package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

// faultKinds has the faults of TestFaults, by name. Each function gets the indexes of all nodes in
// the order of drawNodes, so the first is a leader. It injects the fault, and returns after it has removed the fault again.
var faultKinds = map[string]func(r *faultRun, nodes []int){
	"kill":      func(r *faultRun, nodes []int) { r.killAndRestart(nodes[:1]) },
	"kill-two":  func(r *faultRun, nodes []int) { r.killAndRestart(nodes[:2]) },
	"kill-all":  (*faultRun).killAndRestart,
	"pause":     func(r *faultRun, nodes []int) { r.pauseAndResume(nodes[:1]) },
	"pause-two": func(r *faultRun, nodes []int) { r.pauseAndResume(nodes[:2]) },
	"full-disk": func(r *faultRun, nodes []int) { r.fillDisk(nodes[0]) },
	"rolling":   (*faultRun).rollingRestart,
	"racing":    (*faultRun).restartInRace,

	storeDown: (*faultRun).takeStoreDown,

	// These faults are in fencing_test.go.
	"kill-early":   (*faultRun).killAndExpectEarlyFencing,
	"kill-in-turn": (*faultRun).killOneAfterTheOther,
	"reject":       newNetworkFault(rejectConnections),
	"slow-disk":    (*faultRun).slowDownDisks,

	"isolate": (*faultRun).isolate,
	"isolate-all": newNetworkFault(func(r *faultRun, first testbed.VirtualHost, others []testbed.VirtualHost) {
		for n, a := range others {
			r.disconnectHosts(a, first)
			r.disconnectHosts(a, others[:n]...)
		}
	}),
	// A leader and its follower reach all other nodes, but not each other.
	"bridge": newNetworkFault(func(r *faultRun, first testbed.VirtualHost, others []testbed.VirtualHost) {
		r.disconnectHosts(first, others[0])
	}),
	// The requests of one node are lost, while the other nodes' requests to it are answered.
	"one-way-out": newNetworkFault(func(r *faultRun, first testbed.VirtualHost, others []testbed.VirtualHost) {
		for _, other := range others {
			testbed.DropPackets(r.t, first, other, brokerPort, controllerPort)
		}
	}),
	// The other nodes' requests to one node are lost. That node sends heartbeats, but its followers
	// cannot fetch.
	"one-way-in": newNetworkFault(func(r *faultRun, first testbed.VirtualHost, others []testbed.VirtualHost) {
		for _, other := range others {
			testbed.DropPackets(r.t, other, first, brokerPort, controllerPort)
		}
	}),
	// A node executes requests, but its responses to clients are lost. Then the node is killed. So
	// producers resend batches that are already replicated, and the next leader receives duplicates.
	"lost-responses": func(r *faultRun, nodes []int) {
		testbed.DropPackets(r.t, r.hosts[nodes[0]], testbed.Router)
		r.awaitDroppedPacket()
		r.sleepRandomTime(*cluster.SessionTimeout)
		r.killAndRestart(nodes[:1])
		testbed.StopDroppingPackets(r.t)
	},
}

// keepFaultActive keeps a fault active for a random time, which may be shorter or longer than the broker session
// timeout.
func (r *faultRun) keepFaultActive() { r.sleepRandomTime(4 * *cluster.SessionTimeout) }

// keepNodesDown keeps a fault active that makes the given nodes unavailable. Normally it waits for a
// random time. If a healthy cluster has lost only one node, then in half of the cases it instead
// waits until all clients have made progress without that node.
func (r *faultRun) keepNodesDown(nodes []int) {
	if r.whole && len(nodes) == 1 && r.random.IntN(2) == 0 {
		r.load.AwaitProgress()
		r.logf("  the clients go on without the node")
		return
	}
	r.keepFaultActive()
}

// killAndRestart kills the nodes. The first must be the leader of r.target.
func (r *faultRun) killAndRestart(nodes []int) {
	r.orphaned = append(r.orphaned, r.target)
	for _, i := range nodes {
		r.Nodes[i].Kill(r.t)
	}
	r.keepNodesDown(nodes)
	for _, i := range nodes {
		r.StartNode(r.t, i)
		r.sleepRandomTime(*cluster.SessionTimeout / 2)
	}
}

func (r *faultRun) pauseAndResume(nodes []int) {
	for _, i := range nodes {
		r.pause(i)
	}
	r.keepNodesDown(nodes)
	for _, i := range nodes {
		r.resume(i)
	}
}

// pause returns when Linux reports that the process of node i has stopped.
func (r *faultRun) pause(i int) {
	cluster.SignalSender(syscall.SIGSTOP)(r.t, r.Nodes[i])
	r.await("the pause", func() bool {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", r.Nodes[i].Process.Pid))
		return strings.Contains(string(status), "T (stopped)")
	})
}

func (r *faultRun) resume(i int) { cluster.SignalSender(syscall.SIGCONT)(r.t, r.Nodes[i]) }

// isolate cuts the first node off from the others. Clients still reach all nodes.
func (r *faultRun) isolate(nodes []int) {
	r.disconnectHosts(r.hosts[nodes[0]], r.hostsOf(nodes[1:])...)
	r.awaitDroppedPacket()
	r.keepNodesDown(nodes[:1])
	testbed.StopDroppingPackets(r.t)
}

// rollingRestart does a rolling restart. Like an operator, it stops a node only when all replicas are
// in sync.
func (r *faultRun) rollingRestart(nodes []int) {
	for _, i := range nodes {
		r.awaitRecovery()
		r.Nodes[i].Stop(r.t)
		r.logf("  node %d has stopped", i+1)
		r.sleepRandomTime(*cluster.SessionTimeout / 2)
		r.StartNode(r.t, i)
	}
}

// fillDisk fills the disk of node i for a while. It restarts the node only if the node has exited or
// its log asks for a restart. Otherwise the node must recover by itself.
func (r *faultRun) fillDisk(i int) {
	n := r.Nodes[i]
	logged := len(n.LogOutput())
	said := func(words string) bool { return strings.Contains(n.LogOutput()[logged:], words) }
	r.disks[i].Fill(r.t)
	r.await("a write that fails", func() bool { return said(syscall.ENOSPC.Error()) })
	r.keepNodesDown([]int{i})
	r.disks[i].RemoveFillerFile(r.t)
	broken := func() bool { return n.HasCrashed() || said("restart the broker") }
	settled := func() bool { return broken() || r.FindHealthProblem(r.t.Context()) == nil }
	r.await("the recovery or the end of the node", settled)
	if !broken() {
		r.load.AwaitProgress() // The node may only have begun to stop, or to fall behind.
		r.await("the recovery or the end of the node", settled)
	}
	if broken() {
		r.logf("  node %d needs a restart", i+1)
		n.Kill(r.t)
		r.StartNode(r.t, i)
	}
}

// newNetworkFault returns a network fault. The fault calls drop to block traffic, waits for a random
// time, and restores the network.
func newNetworkFault(drop func(r *faultRun, first testbed.VirtualHost, others []testbed.VirtualHost)) func(*faultRun, []int) {
	return func(r *faultRun, nodes []int) {
		drop(r, r.hosts[nodes[0]], r.hostsOf(nodes[1:]))
		r.awaitDroppedPacket()
		r.keepFaultActive()
		testbed.StopDroppingPackets(r.t)
	}
}

// awaitDroppedPacket fails the test if a network fault has no effect.
func (r *faultRun) awaitDroppedPacket() {
	cluster.Retry(r.t, "a dropped packet", func(context.Context) error {
		if !testbed.HasDroppedPackets(r.t) {
			return errors.New("the fault has hit no packet")
		}
		return nil
	})
}

func (r *faultRun) hostsOf(nodes []int) (hosts []testbed.VirtualHost) {
	for _, i := range nodes {
		hosts = append(hosts, r.hosts[i])
	}
	return hosts
}

// disconnectHosts drops all packets between a and each of the others.
func (r *faultRun) disconnectHosts(a testbed.VirtualHost, others ...testbed.VirtualHost) {
	for _, b := range others {
		testbed.DropPackets(r.t, a, b)
		testbed.DropPackets(r.t, b, a)
	}
}
