package integration

import (
	"strings"
	"syscall"

	"github.com/moldau-broker/moldau/integration/testbed"
)

// faultKinds has the faults of TestFaults. Each gets the indexes of all nodes in a drawn order,
// and returns when its cause is removed.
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
	// The reverse: the node sends heartbeats, but its followers cannot fetch.
	"one-way-in": partitionBy(func(r *faultRun, a, b, c testbed.VirtualHost) {
		testbed.DropPackets(r.t, b, a, brokerPort, controllerPort)
		testbed.DropPackets(r.t, c, a, brokerPort, controllerPort)
	}),
	// A node carries out requests, its responses to clients are lost, and then it is killed. So
	// producers send replicated batches again, to the next leader.
	"lost-responses": func(r *faultRun, nodes []int) {
		testbed.DropPackets(r.t, r.hosts[nodes[0]], testbed.Router)
		r.waitUpTo(*clusterSession)
		r.kill(nodes[:1])
		testbed.StopDroppingPackets(r.t)
	},
}

// hold lets a fault last for a time that may be shorter or longer than a broker's session.
func (r *faultRun) hold() { r.waitUpTo(4 * *clusterSession) }

// holdWithout is hold for nodes that cannot work. If a whole cluster has lost only one node, then
// every second fault lasts until all clients have made progress without that node.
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

// restartInTurn stops and starts each node as an operator does: only while the cluster is whole.
func (r *faultRun) restartInTurn(nodes []int) {
	for _, i := range nodes {
		r.settle()
		r.nodes[i].Stop(r.t)
		r.logf("  node %d has stopped", i+1)
		r.waitUpTo(*clusterSession / 2)
		r.launch(r.t, i)
	}
}

// fillDisk fills the disk of a node for a while. The node is restarted only if it has ended or
// its log asks for a restart. Otherwise it must recover by itself.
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

// partitionBy returns a fault of the network, which begins with drop.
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
