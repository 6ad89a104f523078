package coordtest

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/coordinator"
)

// Recording drives a simulator in a property test. It keeps all operations and events, and checks
// the properties that every type of shard must have.
type Recording struct {
	// Machine is the simulator. Change it only through the recording, or CheckRerun fails.
	Machine *ShardSimulator
	// Events has one line for each event so far.
	Events strings.Builder

	show  ScriptRunner
	ops   []func(*ShardSimulator)
	since coordinator.RequestID // The last request before the latest failover.
}

// NewRecording starts to record m. It formats events and states with show, and calls onEvent for each event.
func NewRecording(m *ShardSimulator, show ScriptRunner, onEvent func(SimulationEvent)) *Recording {
	r := &Recording{Machine: m, show: show}
	m.OnEvent = func(e SimulationEvent) {
		r.Events.WriteString(show.showEvent(e) + "\n")
		onEvent(e)
	}
	return r
}

// Do runs op on the simulator, and keeps it so that CheckRerun can repeat it.
func (r *Recording) Do(op func(*ShardSimulator)) {
	r.ops = append(r.ops, op)
	op(r.Machine)
}

// Submit passes an input to the shard. CheckRerun passes the same value, so the shard must not change it.
func (r *Recording) Submit(in any) { r.Do(func(m *ShardSimulator) { m.SubmitInput(in) }) }

// Last returns the id of the newest request.
func (r *Recording) Last() coordinator.RequestID { return r.Machine.last }

// Tick advances the clock by d.
func (r *Recording) Tick(d time.Duration) { r.Do(func(m *ShardSimulator) { m.AdvanceClock(d) }) }

// Failover loads the log into a new shard.
func (r *Recording) Failover() {
	r.since = r.Last()
	r.Do((*ShardSimulator).Failover)
}

// RejectAppend runs action while the log rejects the next append. If nothing was written, the
// persistent state must be unchanged.
func (r *Recording) RejectAppend(t *rapid.T, action func(*rapid.T)) {
	before, end := r.show.ShowState(r.Machine.shard), r.Machine.Log.LogEndOffset()
	r.Do(func(m *ShardSimulator) {
		m.Log.FailNextAppend(&coordinator.AppendRejectedError{Err: errors.New("refused")})
	})
	action(t)
	r.Do(func(m *ShardSimulator) { m.Log.FailNextAppend(nil) })
	if after := r.show.ShowState(r.Machine.shard); r.Machine.Log.LogEndOffset() == end && after != before {
		t.Fatalf("nothing was written, and the hard state changed:\n%s\nwas\n%s", after, before)
	}
}

// CheckAnswered checks that every request since the latest failover has a reply.
func (r *Recording) CheckAnswered(t *rapid.T) {
	for ticket := r.since + 1; ticket <= r.Last(); ticket++ {
		if _, ok := r.Machine.Replies[ticket]; !ok {
			t.Fatalf("ticket %d was never answered\n%s", ticket, &r.Events)
		}
	}
}

// CheckRerun repeats all operations on the new simulator m, which must give the same events.
func (r *Recording) CheckRerun(t *rapid.T, m *ShardSimulator) {
	var again strings.Builder
	m.OnEvent = func(e SimulationEvent) { fmt.Fprintln(&again, r.show.showEvent(e)) }
	for _, op := range r.ops {
		op(m)
	}
	if diff := cmp.Diff(r.Events.String(), again.String()); diff != "" {
		t.Fatalf("the second run did something else:\n%s", diff)
	}
}
