package cluster

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
)

// NodeFault is a fault that makes nodes unavailable for a while, such as a kill or a pause.
type NodeFault struct {
	Name string
	// All is true if the fault hits all nodes at once. Clients make no progress during such a fault.
	All   bool
	begin func(t *testing.T, n *integration.MoldauBroker)
	// end removes the fault. It is nil if begin ends the process. The test then restarts the process.
	end func(t *testing.T, n *integration.MoldauBroker)
}

// Disturbances lists the faults that TestCluster injects, in this order.
var Disturbances = []NodeFault{
	{Name: "kill", begin: func(t *testing.T, n *integration.MoldauBroker) { n.Kill(t) }},
	{Name: "pause", begin: SignalSender(syscall.SIGSTOP), end: SignalSender(syscall.SIGCONT)},
	{Name: "stop", begin: func(t *testing.T, n *integration.MoldauBroker) { n.Stop(t) }},
	{Name: "kill", All: true, begin: func(t *testing.T, n *integration.MoldauBroker) { n.Kill(t) }},
	{Name: "new port", begin: func(t *testing.T, n *integration.MoldauBroker) {
		n.Kill(t)
		n.Address = integration.FindFreeAddr(t)
	}},
	{Name: "pause", All: true, begin: SignalSender(syscall.SIGSTOP), end: SignalSender(syscall.SIGCONT)},
}

// SignalSender returns a function that sends a signal to a node.
func SignalSender(s syscall.Signal) func(*testing.T, *integration.MoldauBroker) {
	return func(t *testing.T, n *integration.MoldauBroker) {
		if err := n.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
}

// InjectFault injects the fault d into node i, or into all nodes if d.all is set. It then removes the
// fault and waits until all replicas are in sync. If only one node is down, the clients must make
// progress during the fault. Node i is a leader when the fault begins.
func (c *Cluster) InjectFault(t *testing.T, d NodeFault, i int, load interface{ AwaitProgress(t *testing.T) }) {
	t.Helper()
	name, nodes := fmt.Sprintf("%s of node %d", d.Name, i+1), []int{i}
	if d.All {
		name, nodes = d.Name+" of all nodes", []int{0, 1, 2}[:len(c.Nodes)]
	}
	led := c.makeLeaderOfOnePartition(t, int32(i+1))
	began := time.Now()
	for _, i := range nodes {
		d.begin(t, c.Nodes[i])
	}
	if d.All {
		// No node can report whether the broker sessions have expired, so wait for the session
		// timeout.
		<-time.After(time.Until(began.Add(*SessionTimeout)))
	} else {
		load.AwaitProgress(t)
	}
	outage := time.Since(began)
	for _, i := range nodes {
		if d.end != nil {
			d.end(t, c.Nodes[i])
		} else {
			c.StartNode(t, i)
		}
	}
	for _, i := range nodes {
		c.AwaitReady(t, i)
	}
	c.AwaitFullISR(t)
	whole := time.Since(began)
	if d.end == nil || !d.All { // After a pause of all nodes, the leaders may stay.
		c.AwaitNewLeaderEpoch(t, led)
	}
	load.AwaitProgress(t)
	t.Logf("%s: clients went on after %v, the cluster was whole after %v", name, outage.Round(time.Millisecond), whole.Round(time.Millisecond))
}
