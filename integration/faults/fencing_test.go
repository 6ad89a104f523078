package faults

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

// These are parts of the nodes' log lines.
const (
	fencedLine  = "a broker was fenced"
	endedReason = "its process has exited"
	electedLine = "metadata quorum elected a leader"
)

// countLogged returns how often the nodes have logged a text.
func (r *faultRun) countLogged(text string) (count int) {
	for _, n := range r.Nodes {
		count += strings.Count(n.LogOutput(), text)
	}
	return count
}

// killAndExpectEarlyFencing kills a node of a whole cluster. The controller must see that its process has
// ended. It may miss that once in a while, for example if another replica has just fallen behind.
func (r *faultRun) killAndExpectEarlyFencing(nodes []int) {
	const attempts = 3
	for range attempts {
		r.awaitRecovery()
		fenced, ended := r.countLogged(fencedLine), r.countLogged(endedReason)
		r.Nodes[nodes[0]].Kill(r.t)
		r.await("the fencing", func() bool { return r.countLogged(fencedLine) > fenced })
		early := r.countLogged(endedReason) > ended
		r.StartNode(r.t, nodes[0])
		if early {
			return
		}
	}
	r.t.Errorf("node %d was killed %d times, and the controller has always waited for its session", nodes[0]+1, attempts)
}

// killOneAfterTheOther kills all nodes within a second, so that some are fenced before the others die.
func (r *faultRun) killOneAfterTheOther(nodes []int) {
	for _, i := range nodes {
		r.Nodes[i].Kill(r.t)
		r.sleepRandomTime(time.Second / time.Duration(len(nodes)))
	}
	r.keepFaultActive()
	for _, i := range nodes {
		r.StartNode(r.t, i)
	}
}

// rejectConnections makes a running node look like an ended process: a firewall resets its connections to
// the other nodes, and refuses theirs.
func rejectConnections(r *faultRun, first testbed.VirtualHost, others []testbed.VirtualHost) {
	for _, other := range others {
		testbed.RejectPackets(r.t, other, first)
	}
}

// slowDownDisks lets each sync of one node, or of all, take longer than a session and than the quorum's
// timeouts. That must cost no session and no leadership, and writes must go on.
func (r *faultRun) slowDownDisks(nodes []int) {
	if !testbed.CanDelaySyncs() {
		r.t.Log("SKIP slow-disk: strace is not in PATH")
		return
	}
	if r.random.IntN(2) == 0 {
		nodes = nodes[:1]
	}
	r.awaitRecovery()
	fenced, elected := r.countLogged(fencedLine), r.countLogged(electedLine)
	delay := max(4*time.Second, *cluster.SessionTimeout+time.Second)
	var disks []*testbed.SlowDisk
	for _, i := range nodes {
		disks = append(disks, testbed.DelaySyncs(r.t, r.Nodes[i].Process.Pid, delay))
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), 3*cluster.HealIn)
	defer cancel()
	topic := fmt.Sprint("slow-disk-", r.random.Uint32())
	if _, err := r.Admin.CreateTopic(ctx, 3, 3, nil, topic); err != nil { // Each voter syncs the metadata log for it.
		r.t.Errorf("creating a topic: %v", err)
	}
	if len(nodes) == 1 {
		r.load.AwaitProgress()
	} else { // A transaction needs several syncs, so those of the workload time out now.
		r.must(r.Client.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr())
	}
	for _, d := range disks {
		r.await("a slow sync", d.HasDelayedSync)
	}
	for _, d := range disks {
		d.Restore()
	}
	if r.countLogged(fencedLine) > fenced || r.countLogged(electedLine) > elected {
		r.t.Error("slow syncs have cost a broker its session, or the controller its leadership")
	}
	if _, err := r.Admin.DeleteTopic(ctx, topic); err != nil {
		r.t.Errorf("deleting a topic: %v", err)
	}
}
