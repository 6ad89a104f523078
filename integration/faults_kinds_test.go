package integration

import (
	"strings"
	"syscall"

	"github.com/moldau-broker/moldau/integration/testbed"
)

// faultKinds has the faults of TestFaults, by name. Each function gets the indexes of all nodes in
// random order. It injects the fault, and returns after it has removed the fault again.
var faultKinds = map[string]func(r *faultRun, nodes []int){
	"kill":      func(r *faultRun, nodes []int) { r.kill(nodes[:1]) },
	"kill-two":  func(r *faultRun, nodes []int) { r.kill(nodes[:2]) },
	"kill-all":  (*faultRun).kill,
	"pause":     func(r *faultRun, nodes []int) { r.pause(nodes[:1]) },
	"pause-two": func(r *faultRun, nodes []int) { r.pause(nodes[:2]) },
	"full-disk": func(r *faultRun, nodes []int) { r.fillDisk(nodes[0]) },
	"rolling":   (*faultRun).restartInTurn,

	// One node is cut off from the other two. Clients still reach all nodes.
	"isolate": func(r *faultRun, nodes []int) {
		r.cut(r.hosts[nodes[0]], r.hosts[nodes[1]])
		r.cut(r.hosts[nodes[0]], r.hosts[nodes[2]])
		r.holdWithout(nodes[:1])
		testbed.StopDroppingPackets(r.t)
	},
	"isolate-all": partitionBy(func(r *faultRun, a, b, c testbed.VirtualHost) {
		r.cut(a, b)
		r.cut(a, c)
		r.cut(b, c)
	}),
	// Two nodes reach the third, but not each other.
	"bridge": partitionBy(func(r *faultRun, a, b, _ testbed.VirtualHost) { r.cut(a, b) }),
	// The requests of one node are lost, while the other nodes' requests to it are answered.
	"one-way-out": partitionBy(func(r *faultRun, a, b, c testbed.VirtualHost) {
		testbed.DropPackets(r.t, a, b, brokerPort, controllerPort)
		testbed.DropPackets(r.t, a, c, brokerPort, controllerPort)
	}),
	// The other nodes' requests to one node are lost. That node sends heartbeats, but its followers
	// cannot fetch.
	"one-way-in": partitionBy(func(r *faultRun, a, b, c testbed.VirtualHost) {
		testbed.DropPackets(r.t, b, a, brokerPort, controllerPort)
		testbed.DropPackets(r.t, c, a, brokerPort, controllerPort)
	}),
	// A node executes requests, but its responses to clients are lost. Then the node is killed. So
	// producers resend batches that are already replicated, and the next leader receives duplicates.
	"lost-responses": func(r *faultRun, nodes []int) {
		testbed.DropPackets(r.t, r.hosts[nodes[0]], testbed.Router)
		r.waitUpTo(*clusterSession)
		r.kill(nodes[:1])
		testbed.StopDroppingPackets(r.t)
	},
}

// hold keeps a fault active for a random time, which may be shorter or longer than the broker session
// timeout.
func (r *faultRun) hold() { r.waitUpTo(4 * *clusterSession) }

// holdWithout keeps a fault active that makes the given nodes unavailable. Normally it waits for a
// random time. If a healthy cluster has lost only one node, then in half of the cases it instead
// waits until all clients have made progress without that node.
func (r *faultRun) holdWithout(nodes []int) {
	if r.whole && len(nodes) == 1 && r.random.IntN(2) == 0 {
		r.load.progress()
		r.logf("  the clients go on without the node")
		return
	}
	r.hold()
}

func (r *faultRun) kill(nodes []int) {
	for _, i := range nodes {
		r.nodes[i].Kill(r.t)
	}
	r.holdWithout(nodes)
	for _, i := range nodes {
		r.launch(r.t, i)
		r.waitUpTo(*clusterSession / 2)
	}
}

func (r *faultRun) pause(nodes []int) {
	for _, i := range nodes {
		signal(syscall.SIGSTOP)(r.t, r.nodes[i])
	}
	r.holdWithout(nodes)
	for _, i := range nodes {
		signal(syscall.SIGCONT)(r.t, r.nodes[i])
	}
}

// restartInTurn does a rolling restart. Like an operator, it stops a node only when all replicas are
// in sync.
func (r *faultRun) restartInTurn(nodes []int) {
	for _, i := range nodes {
		r.settle()
		r.nodes[i].Stop(r.t)
		r.logf("  node %d has stopped", i+1)
		r.waitUpTo(*clusterSession / 2)
		r.launch(r.t, i)
	}
}

// fillDisk fills the disk of node i for a while. It restarts the node only if the node has exited or
// its log asks for a restart. Otherwise the node must recover by itself.
func (r *faultRun) fillDisk(i int) {
	n := r.nodes[i]
	logged := len(n.LogOutput())
	said := func(words string) bool { return strings.Contains(n.LogOutput()[logged:], words) }
	r.disks[i].Fill(r.t)
	r.await("a write that fails", func() bool { return said(syscall.ENOSPC.Error()) })
	r.holdWithout([]int{i})
	r.disks[i].RemoveFillerFile(r.t)
	broken := func() bool { return n.hasCrashed() || said("restart the broker") }
	settled := func() bool { return broken() || r.lacking(r.t.Context()) == "" }
	r.await("the recovery or the end of the node", settled)
	if !broken() {
		r.load.progress() // The node may only have begun to stop, or to fall behind.
		r.await("the recovery or the end of the node", settled)
	}
	if broken() {
		r.logf("  node %d needs a restart", i+1)
		n.Kill(r.t)
		r.launch(r.t, i)
	}
}

// partitionBy returns a network fault. The fault calls drop to block traffic, waits for a random
// time, and restores the network.
func partitionBy(drop func(r *faultRun, a, b, c testbed.VirtualHost)) func(*faultRun, []int) {
	return func(r *faultRun, nodes []int) {
		drop(r, r.hosts[nodes[0]], r.hosts[nodes[1]], r.hosts[nodes[2]])
		r.hold()
		testbed.StopDroppingPackets(r.t)
	}
}

// cut drops all packets between two hosts.
func (r *faultRun) cut(a, b testbed.VirtualHost) {
	testbed.DropPackets(r.t, a, b)
	testbed.DropPackets(r.t, b, a)
}
