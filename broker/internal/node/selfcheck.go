package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// selfCheck finds the work that fails on a running node, for readiness, metrics and `moldau cluster`. It reads only
// what the components have published, because their locks may be held by a call that hangs.
type selfCheck struct {
	node     *Node
	troubles []nodestate.Trouble
	// notReady is the first trouble that makes the whole node useless. One of several disks or leaders does not.
	notReady     string
	diskNotReady string // notReady, if a disk is the reason.
}

// checkSelf finds nothing unless the node runs. Any goroutine may call it.
func checkSelf(n *Node) *selfCheck {
	c := &selfCheck{node: n}
	if state, _ := n.get(); state != admin.Running {
		return c
	}
	c.checkDisks()
	c.diskNotReady = c.notReady
	c.checkMetadata()
	if n.Settings.Roles.Broker {
		c.checkFetchers()
		c.checkUploads()
		c.checkClock()
		c.checkDeadLetters()
	}
	return c
}

// report implements api.HandlerEnv.Report.
func (n *Node) report(ctx context.Context, voters []int32) nodestate.Answer {
	reports := n.prober.AskVoters(ctx, n.control.Quorum.Status().Voters, voters)
	reports.Reports[n.Settings.NodeID], reports.Versions[n.Settings.NodeID] = checkSelf(n).troubles, n.Version
	return reports
}

func (c *selfCheck) add(kind nodestate.Kind, notReady bool, what, advice string) {
	c.troubles = append(c.troubles, nodestate.Trouble{Kind: kind, What: what, Advice: advice})
	if notReady && c.notReady == "" {
		c.notReady = "this node " + what + "; " + advice
	}
}

// checkDisks leaves out offline directories. DescribeLogDirs names them, and their replicas have left the ISR.
func (c *selfCheck) checkDisks() {
	set := c.node.dir.Set
	isFull := func(d *logdir.Dir) bool { return c.node.Settings.Roles.Broker && d.Usage().Full }
	noneWorks := true
	for _, d := range set.Online() {
		noneWorks = noneWorks && (d.Problem() != nil || isFull(d))
	}
	const freeInodes = "delete or move topics, delete other files, or enlarge the disk"
	const makeRoom = "enlarge the disk, move replicas to the node's other disks with `moldau cluster balance`, or delete old records"
	for _, d := range set.All {
		switch err, essential := d.Problem(), noneWorks || d == set.Metadata; {
		case d.Err() != nil:
		case errors.Is(err, logdir.ErrNoInodes):
			c.add(nodestate.Full, essential, fmt.Sprintf("has no free inodes in %s, which is full", d.Path), freeInodes)
		case vfs.IsNoSpace(err):
			c.add(nodestate.Full, essential, fmt.Sprintf("has no free space in %s, which is full", d.Path), "free some space there, or enlarge the disk")
		case err != nil:
			c.add(nodestate.Disk, essential, fmt.Sprintf("cannot write and sync in %s (%v)", d.Path, err), "check that disk and its mount")
		case d.Store.FailedLog() != nil: // The replica of an idle partition would stay in the ISR.
			c.add(nodestate.Disk, essential, fmt.Sprintf("has a log that rejects writes (%v)", d.Store.FailedLog()), "remove the cause, and restart the node")
		case isFull(d) && set.IndexOf(d.ID) >= 0 && d.Usage().LacksInodes:
			c.add(nodestate.Full, noneWorks, fmt.Sprintf("rejects writes, because %s is nearly out of inodes", d.Path), freeInodes)
		case isFull(d) && set.IndexOf(d.ID) >= 0:
			c.add(nodestate.Full, noneWorks, fmt.Sprintf("rejects writes, because %s is full", d.Path), makeRoom)
		}
	}
}

// applyPatience is how long one image of the metadata may take. One that deletes many replicas takes seconds.
const applyPatience = 10 * time.Second

func (c *selfCheck) checkMetadata() {
	switch n := c.node; {
	case n.control.Quorum.IsCutOff():
		c.add(nodestate.Metadata, true, "receives no metadata, because it cannot reach a leader of the metadata quorum", needsMajority)
	case n.images.StalledFor() > applyPatience:
		c.add(nodestate.Metadata, true, "does not apply new metadata", "check its disks and its log, and restart it if they are healthy")
	}
}

func (c *selfCheck) checkFetchers() {
	stuck, all := c.node.broker.fetchers.StuckSources(time.Now())
	for _, s := range stuck {
		c.add(nodestate.Fetch, all, fmt.Sprintf("cannot copy records from broker %d (%v)", s.Leader, s.Err),
			"check the disks and logs of both nodes, and the network and authentication between them")
	}
}

func (c *selfCheck) checkUploads() {
	b := c.node.broker
	if t := b.replicas.Tiering(); t != nil {
		for _, s := range t.LastingStalls() {
			kind, advice := nodestate.Uploads, fmt.Sprintf("the runbook says what to do for the reason %q", s.Reason)
			if s.Reason == tiering.StallFenced {
				kind, advice = nodestate.Fenced, "if a restored cluster uses the same bucket, stop one of the two; "+advice
			}
			c.add(kind, false, fmt.Sprintf("cannot upload %d tiered partitions (%v)", s.Partitions, s.Example), advice)
		}
	}
	if c.node.Settings.Remote.Backup {
		if replaced := b.backup.leader.Replaced(); replaced != nil {
			c.add(nodestate.Fenced, false, fmt.Sprintf("writes no backup, because this cluster has been restored elsewhere, as generation %d", replaced.Newest),
				fmt.Sprintf("stop this cluster, or keep it with: moldau restore undo %d", replaced.Newest))
		}
	}
}

func (c *selfCheck) checkClock() {
	if lead := c.node.Clock.LastingLead(); lead != 0 {
		side := "ahead of"
		if lead < 0 {
			side = "behind"
		}
		c.add(nodestate.Clock, false, fmt.Sprintf("has a clock that is %v %s the other nodes", lead.Abs().Round(time.Second), side),
			"synchronize the clocks of all nodes; until then, retention goes by the slower clock")
	}
}

func (c *selfCheck) checkDeadLetters() {
	const listed = 10
	blocked := c.node.broker.sharePartitions.BlockedDeadLetters()
	for _, b := range blocked[:min(len(blocked), listed)] {
		c.add(nodestate.DeadLetters, false, fmt.Sprintf("cannot write the dead letters of the share group %q (%v)", b.Group, b.Err),
			"create or correct the topic, or delete the group's setting "+config.DeadLetterTopic+" to drop them")
	}
}
