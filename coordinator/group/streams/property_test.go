package streams

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// simulation runs the members of one group through lost responses, rejected appends and failovers.
type simulation struct {
	*testShard

	t       *testing.T
	rand    *rand.Rand
	clients []*testClient
	// compacted holds the newest record for each key, in the order of the log.
	compacted []coordinator.Record
	// lastRuns holds, for each active task, the client that ran it last and that client's offset
	// commit.
	lastRuns map[taskWithRole]taskRun
	// finishedRuns holds the runs after which another client got the task.
	finishedRuns []taskRun
}

type taskRun struct {
	client *testClient
	commit group.OffsetCommitInfo
}

// TestGroupInvariants checks the invariants in the package comment from the clients' point of view,
// and that all tasks run once the faults have ended.
func TestGroupInvariants(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s := &simulation{testShard: newTestShard(), t: t, rand: rand.New(rand.NewPCG(seed, 0)), lastRuns: map[taskWithRole]taskRun{}}
			s.OnEvent = s.compactLog
			for i := range 5 {
				s.clients = append(s.clients, newTestClient(strconv.Itoa(i), strconv.Itoa(i/2)))
			}
			s.clients[0].InstanceID = new("static")
			for step := range 200 {
				s.runRandomStep(step)
				s.checkOwnership()
			}
			s.checkCompactedLog()
			s.checkConvergence()
		})
	}
}

func (s *simulation) runRandomStep(step int) {
	if s.rand.IntN(10) == 0 {
		s.Log.FailNextAppend(&coordinator.AppendRejectedError{Err: errors.New("too few replicas")})
		defer s.Log.FailNextAppend(nil)
	}
	switch c := s.clients[s.rand.IntN(len(s.clients))]; s.rand.IntN(24) {
	case 0, 1, 2:
		s.sendHeartbeat(c)
	case 3, 4: // The client restarts.
		if c.dropTasks(epochLeave); c.InstanceID != nil {
			c.MemberEpoch = epochTemporaryLeave
		}
		s.sendHeartbeat(c)
		c.MemberID, c.MemberEpoch = fmt.Sprint("restarted-", step), epochJoin
	case 5:
		s.checkCompactedLog()
		s.Failover()
	case 6, 7:
		s.AdvanceClock(time.Duration(s.rand.IntN(25)) * time.Second)
	case 8:
		s.cluster.partitions = min(s.cluster.partitions+1, 7)
	case 9:
		s.cluster.settings["streams.num.standby.replicas"] = strconv.Itoa(s.rand.IntN(3))
		s.cluster.settings["streams.assignment.interval.ms"] = strconv.Itoa(s.rand.IntN(2) * 1000)
		s.cluster.settings["streams.initial.rebalance.delay.ms"] = strconv.Itoa(s.rand.IntN(2) * 3000)
	case 10, 11, 12, 13: // Most heartbeats of the Java client do not report its tasks.
		c.omitsTasks = true
		s.exchangeHeartbeat(c)
		c.omitsTasks = false
	default:
		s.exchangeHeartbeat(c)
	}
}

func (s *simulation) checkOwnership() {
	g := s.streams.groups["g"]
	if g == nil {
		s.finishedRuns = nil // The epochs of an expired group begin again.
		clear(s.lastRuns)
		return
	}
	owners := map[taskWithRole][]*testClient{}
	for _, c := range s.clients {
		if _, ok := g.members[c.MemberID]; !ok {
			continue // The client does not know yet that it was removed.
		}
		for task := range c.listOwnedTasks() {
			for r := range roleCount {
				for _, other := range owners[taskWithRole{task.Task, r}] {
					if *other.ProcessID == *c.ProcessID || r == active && task.role == active {
						s.t.Fatalf("members %s and %s both own task %v", c.MemberID, other.MemberID, task)
					}
				}
			}
			if owners[task] = append(owners[task], c); task.role == active {
				s.recordRun(g, c, task)
			}
		}
	}
	for _, run := range s.finishedRuns {
		if g.ValidateOffsetCommit(run.commit) == 0 {
			s.t.Fatalf("the delayed commit %+v is accepted, although another member has run the task", run.commit)
		}
	}
}

func (s *simulation) recordRun(g *streamsGroup, c *testClient, task taskWithRole) {
	commit := group.OffsetCommitInfo{MemberID: c.MemberID, Epoch: c.MemberEpoch, Version: 9, Partitions: map[string][]int32{"in": {task.Partition}}}
	if code := g.ValidateOffsetCommit(commit); code != 0 {
		s.t.Fatalf("the owner's commit %+v fails with error code %d", commit, code)
	}
	if last, ok := s.lastRuns[task]; ok && last.client != c {
		s.finishedRuns = append(s.finishedRuns, last)
	}
	s.lastRuns[task] = taskRun{c, commit}
}

func (s *simulation) compactLog(e coordtest.SimulationEvent) {
	if e.Record != nil {
		s.compacted = append(slices.DeleteFunc(s.compacted, func(r coordinator.Record) bool { return bytes.Equal(r.Key, e.Record.Key) }), *e.Record)
	}
}

func (s *simulation) checkCompactedLog() {
	loaded := New(nil)
	for _, r := range s.compacted {
		if _, err := loaded.Replay(coordinator.RecordMetadata{}, int16(r.Key[1]), r); err != nil {
			s.t.Fatal(err)
		}
	}
	got, want := loaded.groups["g"], s.streams.groups["g"]
	if (got == nil) != (want == nil) || got != nil && !reflect.DeepEqual(got.persistentGroupState, want.persistentGroupState) {
		s.t.Fatalf("the compacted log gives\n%+v, but the coordinator has\n%+v", got, want)
	}
}

func (s *simulation) checkConvergence() {
	for range 16 { // These rounds take longer than a session, so that abandoned member ids expire.
		s.AdvanceClock(5 * time.Second)
		for _, c := range s.clients {
			s.exchangeHeartbeat(c)
		}
	}
	s.checkOwnership()
	copies := 0
	for _, c := range s.clients {
		copies += len(c.listOwnedTasks())
	}
	standbys, _ := strconv.Atoi(s.cluster.settings["streams.num.standby.replicas"])
	if g, want := s.streams.groups["g"], int(s.cluster.partitions)*(1+standbys); g.State() != "Stable" || len(g.members) != len(s.clients) || copies != want {
		s.t.Fatalf("the group is %s and its %d members run %d of %d tasks", g.State(), len(g.members), copies, want)
	}
}
