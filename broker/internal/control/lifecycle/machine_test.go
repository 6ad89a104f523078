package lifecycle

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// harness drives a StateMachine with a fake clock, and keeps the effects of its last step.
type harness struct {
	*testing.T
	m   *StateMachine
	now time.Time
	out Effects
}

func newHarness(t *testing.T) *harness {
	reg := kmsg.NewPtrBrokerRegistrationRequest()
	reg.BrokerID, reg.ClusterID = 3, "cluster-a"
	return &harness{T: t, now: start, m: New(Config{
		Registration: reg, PreviousEpoch: 7,
		HeartbeatInterval: 2 * time.Second, RegistrationTimeout: time.Minute, ShutdownTimeout: 30 * time.Second,
	})}
}

func (l *harness) step(ev Event) Effects {
	l.Helper()
	l.out = l.m.Step(l.now, ev)
	return l.out
}

// tick advances the clock to the wake-up time that the state machine requested, and sends a Tick.
func (l *harness) tick() Effects {
	l.Helper()
	if l.out.Wake.IsZero() {
		l.Fatal("the machine waits for an answer and wants no tick")
	}
	l.now = l.out.Wake
	return l.step(Tick{})
}

func (l *harness) expectRegistration() *kmsg.BrokerRegistrationRequest {
	l.Helper()
	req, ok := l.out.Request.(*kmsg.BrokerRegistrationRequest)
	if !ok {
		l.Fatalf("the machine sent %T instead of a registration", l.out.Request)
	}
	return req
}

func (l *harness) expectHeartbeat() *kmsg.BrokerHeartbeatRequest {
	l.Helper()
	req, ok := l.out.Request.(*kmsg.BrokerHeartbeatRequest)
	if !ok {
		l.Fatalf("the machine sent %T instead of a heartbeat", l.out.Request)
	}
	return req
}

func (l *harness) expectState(want BrokerState) {
	l.Helper()
	if got := l.m.State(); got != want {
		l.Fatalf("state %v, want %v", got, want)
	}
}

func registrationAccepted(epoch int64) ResponseReceived {
	return ResponseReceived{&kmsg.BrokerRegistrationResponse{BrokerEpoch: epoch}}
}

func registrationRejected(err *kerr.Error) ResponseReceived {
	return ResponseReceived{&kmsg.BrokerRegistrationResponse{ErrorCode: err.Code, BrokerEpoch: -1}}
}

// startBroker takes the broker through registration and recovery to the state Running.
func (l *harness) startBroker() {
	l.Helper()
	l.step(Tick{})
	l.expectRegistration()
	l.step(registrationAccepted(40))
	l.expectHeartbeat()
	l.step(MetadataApplied{Offset: 40})
	l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{IsFenced: true}})
	l.expectHeartbeat()
	l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{IsFenced: true, IsCaughtUp: true}})
	l.expectState(Recovery)
	l.step(LogsLoaded{})
	l.expectHeartbeat()
	l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{IsCaughtUp: true}})
	l.expectState(Running)
}

func TestStartWaitsForNoTimer(t *testing.T) {
	l := newHarness(t)
	l.startBroker()
	if l.now != start {
		t.Errorf("the start took %v although the controller answered at once", l.now.Sub(start))
	}
}

func TestHeartbeatSaysWhatTheBrokerServes(t *testing.T) {
	l := newHarness(t)
	l.step(Tick{})
	if got := l.expectRegistration().PreviousBrokerEpoch; got != 7 {
		t.Errorf("previous broker epoch %d, want 7", got)
	}
	l.step(registrationAccepted(40))
	if req := l.expectHeartbeat(); req.BrokerEpoch != 40 || req.CurrentMetadataOffset != -1 || !req.WantFence || req.WantShutdown {
		t.Errorf("first heartbeat %+v", req)
	}
	l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{IsFenced: true}})
	l.step(MetadataApplied{Offset: 55})
	if req := l.expectHeartbeat(); req.CurrentMetadataOffset != 55 || !req.WantFence {
		t.Errorf("heartbeat after metadata was applied %+v", req)
	}
}

func TestUnfencedOnlyAfterLogsAreLoaded(t *testing.T) {
	l := newHarness(t)
	l.step(Tick{})
	l.step(registrationAccepted(40))
	l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{IsFenced: true, IsCaughtUp: true}})
	l.expectState(Recovery)
	for range 5 {
		if !l.tick().Request.(*kmsg.BrokerHeartbeatRequest).WantFence {
			t.Fatal("the broker asks to be unfenced before it has loaded its logs")
		}
		l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{IsFenced: true, IsCaughtUp: true}})
	}
	l.step(LogsLoaded{})
	if l.expectHeartbeat().WantFence {
		t.Error("the broker still wants to be fenced")
	}
}

func TestDuplicateRegistrationIsTriedAgain(t *testing.T) {
	l := newHarness(t)
	l.step(Tick{})
	if l.step(registrationRejected(kerr.DuplicateBrokerRegistration)); l.out.Warning == nil || l.out.Failure != nil {
		t.Fatalf("warning %v, failure %v", l.out.Warning, l.out.Failure)
	}
	for range 4 { // The old session of a killed broker takes 9 s to end.
		l.tick()
		l.expectRegistration()
		if l.step(registrationRejected(kerr.DuplicateBrokerRegistration)); l.out.Warning != nil {
			t.Error("the same warning twice")
		}
	}
	l.tick()
	l.expectRegistration()
	l.step(registrationAccepted(90))
	if l.expectHeartbeat().BrokerEpoch != 90 {
		t.Error("not registered after the old session ended")
	}
}

func TestForeignClusterEndsTheBroker(t *testing.T) {
	l := newHarness(t)
	l.step(Tick{})
	if l.step(registrationRejected(kerr.InconsistentClusterID)); l.out.Failure == nil || !strings.Contains(l.out.Failure.Error(), "cluster-a") {
		t.Errorf("failure %v does not name the cluster", l.out.Failure)
	}
}

func TestRegistrationHasATimeLimit(t *testing.T) {
	l := newHarness(t)
	l.step(Tick{})
	for l.out.Failure == nil {
		if l.out.Request != nil {
			l.step(RequestFailed{Err: errors.New("connection refused")})
			continue
		}
		l.tick()
	}
	if took := l.now.Sub(start); took != time.Minute || !strings.Contains(l.out.Failure.Error(), "connection refused") {
		t.Errorf("after %v: %v", took, l.out.Failure)
	}
}

// TestHopelessStartEnds checks the reaction to a permanent error, such as a full disk on the node's
// own controller. A starting broker must fail with that error. A running broker must only warn.
func TestHopelessStartEnds(t *testing.T) {
	full := errors.New("no space left on device")
	l := newHarness(t)
	l.step(Tick{})
	if l.step(RequestFailed{full, true}); !errors.Is(l.out.Failure, full) {
		t.Errorf("failure %v", l.out.Failure)
	}
	l = newHarness(t)
	l.startBroker()
	l.tick()
	if l.step(RequestFailed{full, true}); l.out.Failure != nil || l.out.Warning == nil {
		t.Errorf("failure %v, warning %v", l.out.Failure, l.out.Warning)
	}
}

func TestUnregisteredBrokerRegistersAgain(t *testing.T) {
	l := newHarness(t)
	l.startBroker()
	l.tick()
	l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{ErrorCode: kerr.StaleBrokerEpoch.Code}})
	if got := l.expectRegistration().PreviousBrokerEpoch; got != 40 {
		t.Errorf("previous epoch %d, want 40: this process still has all of its records", got)
	}
	l.step(registrationAccepted(99))
	if req := l.expectHeartbeat(); req.BrokerEpoch != 99 || req.WantFence {
		t.Errorf("heartbeat after the second registration %+v", req)
	}
}

func TestControlledShutdown(t *testing.T) {
	answers := map[string]struct {
		event Event
		took  time.Duration
	}{
		"the controller moves the leaderships": {ResponseReceived{&kmsg.BrokerHeartbeatResponse{ShouldShutdown: true}}, 0},
		"the controller does not answer":       {RequestFailed{Err: errors.New("timeout")}, 30 * time.Second},
		"the broker was replaced":              {ResponseReceived{&kmsg.BrokerHeartbeatResponse{ErrorCode: kerr.StaleBrokerEpoch.Code}}, 0},
	}
	for name, a := range answers {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t)
			l.startBroker()
			for l.step(StopRequested{}); l.m.State() != Left; {
				if l.out.Request == nil {
					l.tick()
					continue
				}
				if !l.expectHeartbeat().WantShutdown {
					t.Fatal("the heartbeat does not ask for the shutdown")
				}
				l.step(a.event)
			}
			if took := l.now.Sub(start); took != a.took {
				t.Errorf("stopped after %v, want %v", took, a.took)
			}
		})
	}
}

// TestBusyControllerHasTime checks that a controlled shutdown does not time out while the controller
// still answers heartbeats. The controller may need long to move many leaderships.
func TestBusyControllerHasTime(t *testing.T) {
	l := newHarness(t)
	l.startBroker()
	l.step(StopRequested{})
	for l.now.Sub(start) < time.Hour {
		l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{}})
		l.expectState(Leaving)
		l.tick()
	}
	l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{ShouldShutdown: true}})
	l.expectState(Left)
}

func TestLastBrokerLeavesAtOnce(t *testing.T) {
	l := newHarness(t)
	l.startBroker()
	l.step(StopRequested{Alone: true})
	l.expectState(Left)
}

// TestLastBrokerLearnsItLate checks the broker whose metadata still had another one when it began to leave.
func TestLastBrokerLearnsItLate(t *testing.T) {
	l := newHarness(t)
	l.startBroker()
	l.step(MetadataApplied{Offset: 100, Alone: true})
	l.expectState(Running)
	l.step(StopRequested{})
	l.expectState(Leaving)
	l.step(MetadataApplied{Offset: 101, Alone: true})
	l.expectState(Left)
}

// TestProperties sends random events and checks three invariants. At most one request is in flight.
// The state never goes back. Until the broker has left or failed, it waits for a response or a tick.
func TestProperties(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		l := newHarness(t)
		inFlight, last := false, Starting
		check := func() {
			if l.out.Request != nil {
				if inFlight {
					rt.Fatal("two requests at once")
				}
				inFlight = true
			}
			if l.m.State() < last {
				rt.Fatalf("state went back from %v to %v", last, l.m.State())
			}
			last = l.m.State()
			if last != Left && l.out.Failure == nil && !inFlight && l.out.Wake.IsZero() {
				rt.Fatal("nothing will ever happen again")
			}
		}
		l.step(Tick{})
		check()
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			if l.out.Failure != nil {
				return
			}
			l.now = l.now.Add(time.Duration(rapid.IntRange(0, 3000).Draw(rt, "ms")) * time.Millisecond)
			events := []Event{Tick{}, MetadataApplied{Offset: rapid.Int64Range(0, 100).Draw(rt, "applied")}, LogsLoaded{}, StopRequested{}}
			if inFlight {
				code := rapid.SampledFrom([]int16{0, 0, 0, kerr.StaleBrokerEpoch.Code, kerr.NotController.Code}).Draw(rt, "code")
				answer := Event(ResponseReceived{&kmsg.BrokerHeartbeatResponse{
					ErrorCode: code, IsCaughtUp: rapid.Bool().Draw(rt, "caught up"),
					IsFenced: rapid.Bool().Draw(rt, "fenced"), ShouldShutdown: rapid.Bool().Draw(rt, "should shut down"),
				}})
				if l.m.BrokerEpoch() < 0 {
					answer = ResponseReceived{&kmsg.BrokerRegistrationResponse{ErrorCode: code, BrokerEpoch: 50}}
				}
				events = append(events, answer, answer, RequestFailed{Err: errors.New("no answer")})
			}
			ev := rapid.SampledFrom(events).Draw(rt, "event")
			switch ev.(type) {
			case ResponseReceived, RequestFailed:
				inFlight = false
			}
			l.step(ev)
			check()
		}
	})
}

func TestAwaitedOffsetIsReportedAtOnce(t *testing.T) {
	l := newHarness(t)
	l.startBroker()
	if l.step(MetadataApplied{Offset: 50}).Request != nil {
		t.Fatal("a heartbeat for an offset that no broker waits for")
	}
	l.step(MetadataApplied{Offset: 60, Awaited: true})
	if got := l.expectHeartbeat().CurrentMetadataOffset; got != 60 {
		t.Errorf("the heartbeat has offset %d, want 60", got)
	}
}

// TestAmendment checks that a refused amendment costs no heartbeat, and is repeated until the metadata has it.
func TestAmendment(t *testing.T) {
	l := newHarness(t)
	l.startBroker()
	l.step(MetadataApplied{Offset: 41, Amend: &kmsg.BrokerRegistrationRequest{BrokerID: 3, Rack: new("new")}})
	for _, answer := range []Event{registrationRejected(kerr.InvalidRegistration), RequestFailed{}} {
		if l.expectRegistration().Rack == nil {
			t.Fatal("the old registration was sent")
		}
		l.step(answer)
		l.expectHeartbeat()
		if l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{IsCaughtUp: true}}).Request != nil {
			t.Fatal("the amendment was repeated without a pause")
		}
		l.tick()
	}
	l.expectRegistration()
	l.step(registrationAccepted(40))
	l.step(MetadataApplied{Offset: 42})
	l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{IsCaughtUp: true}})
	l.tick()
	l.expectHeartbeat()
	l.expectState(Running)
}

func TestFailedDirectoryIsToldOrStopsTheBroker(t *testing.T) {
	for _, heard := range []bool{true, false} {
		l := newHarness(t)
		l.m.cfg.DirFailureTimeout = 10 * time.Second
		l.startBroker()
		if l.step(DirsFailed{IDs: []kafkaid.ID{{1}}}); len(l.expectHeartbeat().OfflineLogDirs) != 1 || l.expectHeartbeat().Version < 1 {
			t.Fatalf("the broker sent %+v", l.out.Request)
		}
		if heard {
			l.step(ResponseReceived{&kmsg.BrokerHeartbeatResponse{IsCaughtUp: true}})
			l.tick()
		}
		for l.out.Failure == nil && l.now.Sub(start) < time.Minute {
			l.step(RequestFailed{})
			l.tick()
		}
		if stopped := l.out.Failure != nil; stopped == heard || stopped && l.now.Sub(start) != 10*time.Second {
			t.Errorf("heard %v: after %v the failure is %v", heard, l.now.Sub(start), l.out.Failure)
		}
	}
}
