package compat

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// stubBroker serves ApiVersions and Metadata over memory. A Metadata request for the topic "die" or "hang" makes
// it do that.
type stubBroker struct {
	latency time.Duration

	mu         sync.Mutex
	dead, hung bool
	dirty      bool // For scenarios that leave or find state.
	resets     int
}

func (b *stubBroker) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *stubBroker) reset(context.Context) error {
	b.locked(func() { b.dead, b.hung, b.dirty, b.resets = false, false, false, b.resets+1 })
	return nil
}

func (b *stubBroker) dial(context.Context, string, string) (net.Conn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.dead {
		return nil, errors.New("connection refused")
	}
	client, server := net.Pipe()
	go b.serve(server)
	return client, nil
}

func (b *stubBroker) serve(c net.Conn) {
	defer c.Close()
	for {
		var size uint32
		if binary.Read(c, binary.BigEndian, &size) != nil {
			return
		}
		frame := make([]byte, size)
		io.ReadFull(c, frame)
		var dead, hung bool
		b.locked(func() {
			b.dead = b.dead || strings.HasSuffix(string(frame), "die")
			b.hung = b.hung || strings.HasSuffix(string(frame), "hang")
			dead, hung = b.dead, b.hung
		})
		if dead {
			return
		}
		if hung {
			continue
		}
		var resp kmsg.Response = &kmsg.MetadataResponse{Version: 1, Brokers: []kmsg.MetadataResponseBroker{{Host: "stub", Port: 1}}}
		if frame[1] == byte(kmsg.ApiVersions) {
			resp = &kmsg.ApiVersionsResponse{ApiKeys: []kmsg.ApiVersionsResponseApiKey{{ApiKey: 3, MinVersion: 1, MaxVersion: 1}}}
		}
		time.Sleep(b.latency)
		body := resp.AppendTo(frame[4:8:8])
		c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
	}
}

func (b *stubBroker) runner() Runner { return Runner{Bootstrap: "stub:1", Dial: b.dial} }

func ask(t *scenario.T, topics ...string) *kmsg.MetadataResponse {
	return scenario.RoundTrip[*kmsg.MetadataResponse](t, 1, scenario.NewMetadataRequest(topics...))
}

func core(id string, run func(t *scenario.T)) scenario.Scenario {
	return scenario.Scenario{ID: id, Level: scenario.Core, Rule: "The rule.", Sources: []string{"KIP-1"}, Run: run}
}

func passes(t *scenario.T) { ask(t) }

func fails(t *scenario.T) { scenario.RequireEqual(t, "brokers", len(ask(t).Brokers), 7) }

func differs(t *scenario.T) { t.CheckErrorMessage(new("theirs"), "Kafka's") }

// bystander is running when another scenario kills the broker.
func bystander(t *scenario.T) {
	t.Sleep(time.Second)
	ask(t)
}

// everyOutcome has a scenario for each way to end, except a crash.
var everyOutcome = []scenario.Scenario{
	core("a.passes", passes),
	core("a.differs", differs),
	core("a.differs-then-fails", func(t *scenario.T) { differs(t); fails(t) }),
	core("a.fails", fails),
	core("a.panics", func(t *scenario.T) { _ = ask(t).Topics[0] }),
	core("a.waits", func(t *scenario.T) { t.WaitUntil("a topic", func() bool { return len(ask(t).Topics) > 0 }) }),
	core("b.no-api", func(t *scenario.T) { t.SendRequest(t.Conn(), 0, kmsg.NewPtrListGroupsRequest()) }),
	core("b.no-version", func(t *scenario.T) { t.ForEachAPIVersion(kmsg.Metadata, 9, 12, func(int16) {}) }),
	core("b.some-versions", func(t *scenario.T) {
		t.ForEachAPIVersion(kmsg.Metadata, 0, 8, func(int16) {})
		t.ForEachAPIVersion(kmsg.Metadata, 9, 12, func(int16) {})
	}),
	{ID: "c.detail", Level: scenario.Detail, Run: fails},
	{ID: "c.exhausting", Level: scenario.Detail, Exhausting: true, Run: passes},
	{ID: "c.newer", Level: scenario.Core, Since: "4.0", Run: passes},
	{ID: "c.slow", Level: scenario.Core, Slow: true, Run: passes},
}

func outcomes(r *Report) map[string]Outcome {
	all := map[string]Outcome{}
	for _, res := range r.Results {
		all[res.ID] = res.Outcome
	}
	return all
}

// runInBubble runs scenarios with a fake clock.
func runInBubble(t *testing.T, r Runner, scenarios ...scenario.Scenario) (report *Report, err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		report, err = r.Run(t.Context(), scenarios)
		time.Sleep(time.Hour) // The stub may still be delaying a response.
	})
	if report == nil {
		t.Fatal(err)
	}
	return report, err
}

func TestOutcomes(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Runner)
		want   map[string]Outcome
	}{
		"by default":         {func(*Runner) {}, nil},
		"an older release":   {func(r *Runner) { r.Release = "3.9" }, map[string]Outcome{"c.newer": Skipped}},
		"the same release":   {func(r *Runner) { r.Release = "4.0.0" }, nil},
		"quick":              {func(r *Runner) { r.Quick = true }, map[string]Outcome{"c.slow": Skipped}},
		"exhausting":         {func(r *Runner) { r.Exhausting = true }, map[string]Outcome{"c.exhausting": Passed}},
		"a skipped scenario": {func(r *Runner) { r.Skip = []string{"a.fails"} }, map[string]Outcome{"a.fails": Skipped}},
	} {
		t.Run(name, func(t *testing.T) {
			want := map[string]Outcome{
				"a.passes": Passed, "a.differs": Differs, "a.differs-then-fails": Failed, "a.fails": Failed, "a.panics": Failed,
				"a.waits": Failed, "b.no-api": NotOffered, "b.no-version": NotOffered, "b.some-versions": Passed,
				"c.detail": Differs, "c.exhausting": Skipped, "c.newer": Passed, "c.slow": Passed,
			}
			for id, outcome := range tc.want {
				want[id] = outcome
			}
			r := new(stubBroker).runner()
			tc.change(&r)
			report, err := runInBubble(t, r, everyOutcome...)
			if diff := cmp.Diff(want, outcomes(report)); diff != "" || err != nil {
				t.Error(diff, err)
			}
		})
	}
}

func TestScoresKeepCoreAndDetailsApart(t *testing.T) {
	report, _ := runInBubble(t, new(stubBroker).runner(), everyOutcome...)
	if s := report.Summary(""); s.Core != (Score{5, 9}) || s.Details != (Score{0, 2}) {
		t.Errorf("core %v, details %v", s.Core, s.Details)
	}
}

func TestOnlyTheCauseOfAnOutageCounts(t *testing.T) {
	for name, killer := range map[string]func(*scenario.T){
		"the broker dies":  func(t *scenario.T) { ask(t, "die") },
		"the broker hangs": func(t *scenario.T) { ask(t, "hang") },
		"the scenario expects a closed connection": func(t *scenario.T) {
			t.SendRequest(t.Conn(), 1, scenario.NewMetadataRequest("die"))
			t.RequireConnClosed(t.Conn())
		},
	} {
		scenarios := []scenario.Scenario{core("a.before", passes), core("a.beside", bystander), core("b.kills", killer), core("c.after", bystander)}
		for command, tc := range map[string]struct {
			set   func(*Runner, *stubBroker)
			want  []Outcome
			ended bool
		}{
			"with a reset":   {func(r *Runner, b *stubBroker) { r.Reset = b.reset }, []Outcome{Passed, Passed, Crashed, Passed}, false},
			"with a restart": {func(r *Runner, b *stubBroker) { r.Restart = b.reset }, []Outcome{Passed, Passed, Crashed, Passed}, false},
			"one at a time":  {func(r *Runner, _ *stubBroker) { r.Parallel = 1 }, []Outcome{Passed, Passed, Crashed, Skipped}, true},
			"no command":     {func(*Runner, *stubBroker) {}, []Outcome{Passed, Skipped, Skipped, Skipped}, true},
			"a command that fails": {func(r *Runner, _ *stubBroker) {
				r.Reset = func(context.Context) error { return errors.New("no such file") }
			}, []Outcome{Passed, Skipped, Skipped, Skipped}, true},
		} {
			t.Run(name+", "+command, func(t *testing.T) {
				b := &stubBroker{latency: time.Millisecond}
				r := b.runner()
				r.Parallel = 2
				tc.set(&r, b)
				report, err := runInBubble(t, r, scenarios...)
				var got []Outcome
				for _, res := range report.Results {
					got = append(got, res.Outcome)
				}
				if diff := cmp.Diff(tc.want, got); diff != "" || errors.Is(err, ErrEndedEarly) != tc.ended {
					t.Error(diff, err)
				}
				if named := strings.Contains(strings.Join(report.Outages, ""), "b.kills"); named == (got[2] == Crashed) {
					t.Errorf("b.kills has the outcome %s, and the outages are %q", got[2], report.Outages)
				}
			})
		}
	}
}

func TestOutageWithoutACause(t *testing.T) {
	b := new(stubBroker)
	r := b.runner()
	r.Reset = b.reset
	var once sync.Once
	report, err := runInBubble(t, r, core("a.unlucky", func(t *scenario.T) {
		once.Do(func() { b.locked(func() { b.dead = true }) })
		ask(t)
	}))
	if err != nil || report.Results[0].Outcome != Passed || len(report.Outages) != 1 || !report.HasUnexpected() {
		t.Errorf("%v, %s, outages %q", err, report.Results[0].Verdict(), report.Outages)
	}
}

func TestStateOfAFailureDoesNotCount(t *testing.T) {
	for noRetry, want := range map[bool]Outcome{false: Passed, true: Failed} {
		b := new(stubBroker)
		r := b.runner()
		r.Reset, r.Parallel, r.NoRetry = b.reset, 1, noRetry
		report, _ := runInBubble(t, r,
			core("a.leaves-state", func(t *scenario.T) {
				b.locked(func() { b.dirty = true })
				fails(t)
			}),
			core("b.finds-state", func(t *scenario.T) {
				b.locked(func() { scenario.RequireEqual(t, "dirty", b.dirty, false) })
			}))
		if got := report.Results[1]; report.Results[0].Outcome != Failed || got.Outcome != want || (got.FirstAttempt == "") != noRetry {
			t.Errorf("NoRetry %v: %v, first attempt %q", noRetry, outcomes(report), got.FirstAttempt)
		}
	}
}

func TestSlowBrokerPasses(t *testing.T) {
	slow := core("a.many-requests", func(t *scenario.T) {
		for range 20 {
			ask(t)
		}
	})
	report, _ := runInBubble(t, (&stubBroker{latency: scenario.DefaultLimit / 4}).runner(), slow)
	if got := report.Results[0]; got.Outcome != Passed {
		t.Error(got.Verdict())
	}
}

func TestFailFast(t *testing.T) {
	r := new(stubBroker).runner()
	r.FailFast, r.Parallel = true, 1
	report, _ := runInBubble(t, r, core("a.passes", passes), core("b.fails", fails), core("c.passes", passes))
	if diff := cmp.Diff(map[string]Outcome{"a.passes": Passed, "b.fails": Failed, "c.passes": Skipped}, outcomes(report)); diff != "" {
		t.Error(diff)
	}
}

func TestNobodyThere(t *testing.T) {
	if report, err := (&stubBroker{dead: true}).runner().Run(t.Context(), nil); err == nil || report != nil {
		t.Errorf("got a report for a broker that is not there, and the error %v", err)
	}
}

func TestResetStartsOnlyABrokerThatIsDown(t *testing.T) {
	for dead, want := range map[bool]int{true: 1, false: 0} {
		b := &stubBroker{dead: dead}
		r := b.runner()
		r.Reset = b.reset
		if report, err := runInBubble(t, r, core("a.passes", passes)); err != nil || report.HasUnexpected() || b.resets != want {
			t.Errorf("down %v: %v, %v, %d resets", dead, err, outcomes(report), b.resets)
		}
	}
}

func TestCrashShowsTheLastRequests(t *testing.T) {
	b := new(stubBroker)
	r := b.runner()
	r.Reset = b.reset
	report, _ := runInBubble(t, r, core("a.kills", func(t *scenario.T) {
		ask(t, "harmless")
		differs(t)
		first, second := t.Dial(), t.Dial()
		t.SendRequest(first, 1, scenario.NewMetadataRequest("die"))
		t.RequireConnClosed(first)
		t.SendRequest(second, 1, scenario.NewMetadataRequest("too-late"))
		t.RequireConnClosed(second)
	}))
	requireContains(t, report.Results[0].Explain(), "after this scenario", `"die"`, `"too-late"`)
}
