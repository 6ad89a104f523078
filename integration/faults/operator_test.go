package faults

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

// operatorTasks has what the operator of TestFaults does, by name. Each function gets the indexes of all
// nodes in the order of drawNodes. The operator is careful: he begins only when the cluster is whole,
// and harms only one copy of a partition. But he is unlucky, because other faults hit during his work.
var operatorTasks = map[string]func(r *faultRun, nodes []int){
	"replace-disk":   (*faultRun).replaceDisk,
	"roll-back-disk": (*faultRun).rollBackDisk,
	"flip-bits":      (*faultRun).flipBits,
	"flip-metadata":  (*faultRun).flipMetadata,
	"fail-disk":      (*faultRun).failDisk,
	"rot-and-scrub":  (*faultRun).rotAndScrub,
	"move-replicas":  (*faultRun).moveReplicas,
	"throttled-move": (*faultRun).moveWithThrottle,
	"readd-replica":  (*faultRun).readdReplicaDuringPause,
	"recreate-topic": (*faultRun).recreateQuietTopic,
	"add-or-remove":  (*faultRun).addOrRemoveNode,
}

func (r *faultRun) runOperatorTask(name string, task func(*faultRun, []int)) {
	if !r.whole {
		r.awaitRecovery()
	}
	nodes := r.drawNodes(r.Members())
	r.logf("%s, nodes in the order %v", name, nodeIDs(nodes))
	r.whole = false
	task(r, nodes)
	r.logf("  the operator has finished")
	r.awaitLiveness()
}

// injectMishap injects a random fault, or none, while node i copies records. The fault hits node i
// or another node that is a leader.
func (r *faultRun) injectMishap(i int) {
	r.sleepRandomTime(*cluster.SessionTimeout)
	switch draw := r.random.IntN(5); draw {
	case 0:
	case 1:
		r.logf("  meanwhile: kill of node %d", i+1)
		r.Nodes[i].Kill(r.t)
		logged := len(r.Nodes[i].LogOutput())
		r.StartNode(r.t, i)
		// The operator may stop the node next. Before its first line, a process does not handle signals.
		r.await("a line in the log", func() bool { return len(r.Nodes[i].LogOutput()) > logged })
	default:
		kind, nodes := []string{"kill", "pause", "isolate"}[draw-2], r.drawNodes(cluster.Without(r.Members(), i))
		r.logf("  meanwhile: %s of node %d", kind, nodes[0]+1)
		faultKinds[kind](r, nodes)
	}
}

// stopOrKill ends the process of node i in a random way.
func (r *faultRun) stopOrKill(i int) {
	if r.random.IntN(2) == 0 {
		r.logf("  node %d stops", i+1)
		r.Nodes[i].Stop(r.t)
	} else {
		r.logf("  node %d is killed", i+1)
		r.Nodes[i].Kill(r.t)
	}
}

func (r *faultRun) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *faultRun) replaceDisk(nodes []int) {
	i := nodes[0]
	old := r.directoryID(i)
	r.stopOrKill(i)
	r.must(os.RemoveAll(r.Nodes[i].DataDir))
	r.StartNode(r.t, i)
	r.injectMishap(i)
	r.AwaitReady(r.t, i)
	if r.directoryID(i) == old {
		r.t.Fatalf("node %d still has its old disk", i+1)
	}
	r.updateVoters()
}

// rollBackDisk starts a node on an older copy of its directory. The copy is a backup of the stopped
// node, or a snapshot of the running one.
func (r *faultRun) rollBackDisk(nodes []int) {
	i, n := nodes[0], r.Nodes[nodes[0]]
	var backup string
	if r.random.IntN(2) == 0 {
		n.Stop(r.t)
		backup = integration.CopyDir(r.t, n.DataDir)
		r.StartNode(r.t, i)
	} else {
		r.pause(i)
		backup = integration.CopyDir(r.t, n.DataDir)
		r.resume(i)
	}
	logBytes := func() (sum int) {
		segments, _ := filepath.Glob(filepath.Join(n.DataDir, "*", "*.log"))
		for _, file := range segments {
			// The broker deletes old metadata, and the directories that it has renamed, by itself.
			if !strings.Contains(file, "__cluster_metadata") && !strings.Contains(file, "-delete/") {
				sum += len(integration.ReadFile(r.t, file))
			}
		}
		return sum
	}
	r.awaitLiveness() // The copy lacks these records and leader epochs.
	r.whole = false
	r.stopOrKill(i)
	// The node will forget its votes and the end of its metadata log. That is safe only after the
	// other controllers have gone on without it, and until then no second controller may fail.
	r.load.AwaitProgress()
	before := logBytes()
	r.must(os.RemoveAll(n.DataDir))
	r.must(exec.Command("cp", "-a", backup, n.DataDir).Run())
	r.must(os.RemoveAll(backup))
	if logBytes() >= before {
		r.t.Fatalf("the copy of node %d lacks no records", i+1)
	}
	r.StartNode(r.t, i)
	r.AwaitReady(r.t, i)
	r.injectMishap(i)
}

// addOrRemoveNode adds the spare node and gives it replicas. If the node is a member, it is removed.
func (r *faultRun) addOrRemoveNode([]int) {
	spare := len(r.Nodes) - 1
	id := int32(spare + 1)
	if !r.Outside[spare] {
		r.removeNode(spare)
		return
	}
	r.logf("  node %d is added", id)
	r.Outside[spare] = false
	r.StartNode(r.t, spare)
	r.AwaitReady(r.t, spare)
	r.updateVoters()
	r.AwaitFullISR(r.t)
	plan := r.Partitions(r.t)
	for n := range plan {
		if replicas := plan[n].Replicas; n%2 == 0 {
			replicas[r.random.IntN(len(replicas))] = id
		}
	}
	r.reassignDuringMishap(plan, spare)
}

func (r *faultRun) removeNode(i int) {
	id := int32(i + 1)
	r.logf("  node %d is removed", id)
	plan := r.Partitions(r.t)
	for _, p := range plan {
		if at := slices.Index(p.Replicas, id); at >= 0 {
			p.Replicas[at] = r.drawBrokerOutside(p.Replicas)
		}
	}
	r.reassignDuringMishap(plan, i)
	r.Outside[i] = true
	r.updateVoters()
	r.stopOrKill(i)
	cluster.Retry(r.t, "the end of the registration", func(ctx context.Context) error {
		resp, err := (&kmsg.UnregisterBrokerRequest{BrokerID: id}).RequestWith(ctx, r.Client.Broker(1))
		if err != nil {
			return err
		}
		return errorUnless(resp.ErrorCode, kerr.BrokerIDNotRegistered)
	})
	r.must(os.RemoveAll(r.Nodes[i].DataDir))
}

// errorUnless returns the error for a code. It ignores the error done, which a repeated request gets
// if an earlier attempt has succeeded.
func errorUnless(code int16, done *kerr.Error) error {
	if code == done.Code {
		return nil
	}
	return kerr.ErrorForCode(code)
}

// directoryID returns the id of the data directory of node i.
func (r *faultRun) directoryID(i int) [16]byte {
	_, rest, _ := strings.Cut(string(integration.ReadFile(r.t, filepath.Join(r.Nodes[i].DataDir, "meta.properties"))), "directory.id=")
	text, _, _ := strings.Cut(rest, "\n")
	id, err := base64.RawURLEncoding.DecodeString(text)
	r.must(err)
	return [16]byte(id)
}

// updateVoters changes the voters of a dynamic quorum, one at a time, until they are the members with
// their current disks.
func (r *faultRun) updateVoters() {
	if !*faultsDynamic && !*faultsJoin {
		return
	}
	cluster.Retry(r.t, "the change of the voters", func(ctx context.Context) error {
		q, err := r.DescribeQuorum(ctx, 1)
		if err != nil {
			return err
		}
		missing := r.Members()
		for _, v := range q.CurrentVoters {
			i := int(v.ReplicaID - 1)
			lost := !r.Outside[i] && v.ReplicaDirectoryID != r.directoryID(i)
			if lost && *faultsJoin {
				return fmt.Errorf("node %d has not removed its old disk", i+1)
			}
			if r.Outside[i] || lost {
				req := &kmsg.RemoveRaftVoterRequest{VoterID: v.ReplicaID, VoterDirectoryID: v.ReplicaDirectoryID}
				resp, err := req.RequestWith(ctx, r.Client.Broker(1))
				return errors.Join(fmt.Errorf("node %d was still a voter; its removal got %+v", v.ReplicaID, resp), err)
			}
			missing = cluster.Without(missing, i)
		}
		if len(missing) == 0 {
			return nil
		}
		if *faultsJoin {
			return fmt.Errorf("the nodes %v have not joined", nodeIDs(missing))
		}
		i, req := missing[0], kmsg.NewPtrAddRaftVoterRequest()
		req.VoterID, req.VoterDirectoryID = int32(i+1), r.directoryID(i)
		req.Listeners = []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: r.hosts[i].IP, Port: controllerPort}}
		resp, err := req.RequestWith(ctx, r.Client.Broker(1))
		return errors.Join(fmt.Errorf("node %d was no voter; its addition got %+v", i+1, resp), err)
	})
}

// raiseKRaftVersion makes static voters dynamic while a mishap hits the cluster. The nodes get their new
// settings with their next start.
func (r *faultRun) raiseKRaftVersion(nodes []int) {
	raise := func(ctx context.Context) error {
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "kraft.version", MaxVersionLevel: 1, UpgradeType: 1}}
		resp, err := req.RequestWith(ctx, r.Client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	first := make(chan error, 1)
	go func() { first <- raise(r.t.Context()) }()
	r.injectMishap(nodes[0])
	r.logf("  the first request got %v", <-first)
	cluster.Retry(r.t, "kraft.version 1", raise)
	r.awaitRecovery()
	for _, n := range r.Nodes {
		n.Args = slices.Concat(n.Args, r.afterRise)
	}
	r.updateVoters()
}
