package coordtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
)

// counterShard is a minimal shard for testing the script runner. It answers the input "later" after one
// second. Any other input increments a number, which it stores in the log.
type counterShard struct {
	n      int                   // Persistent state.
	waiter coordinator.RequestID // In-memory state.
	told   []int64               // In-memory state: the offsets passed to OnCommitted.
}

func (c *counterShard) Step(call coordinator.CallContext, id coordinator.RequestID, in any) coordinator.Effects {
	if in == "later" {
		c.waiter = id
		return coordinator.Effects{Timers: []coordinator.TimerUpdate{{Key: "later", At: call.Now.Add(time.Second)}}}
	}
	return coordinator.Effects{
		Records: []coordinator.Record{{Key: []byte("n"), Value: fmt.Append(nil, c.n+1)}},
		Replies: []coordinator.Reply{{To: id, Body: c.n + 1}},
	}
}

func (c *counterShard) OnAppendRejected(_ coordinator.CallContext, id coordinator.RequestID, _ any, err error) coordinator.Effects {
	return coordinator.Effects{Replies: []coordinator.Reply{{To: id, Err: err}}}
}

func (c *counterShard) OnTimer(coordinator.CallContext, any) coordinator.Effects {
	return coordinator.Effects{Replies: []coordinator.Reply{{To: c.waiter, Body: "late"}}}
}

func (c *counterShard) Replay(_ coordinator.RecordMetadata, r coordinator.Record) error {
	_, err := fmt.Sscan(string(r.Value), &c.n)
	return err
}

func (c *counterShard) ReplayTxnMarker(int64, int16, bool) {}

func (c *counterShard) OnLoaded(coordinator.CallContext) coordinator.Effects {
	return coordinator.Effects{}
}

func (c *counterShard) OnCommitted(committed int64) { c.told = append(c.told, committed) }

func newCounterRunner() ScriptRunner {
	return ScriptRunner{
		NewShard:   func() coordinator.Shard { return new(counterShard) },
		Parse:      func(command string) (any, error) { return command, nil },
		ShowRecord: func(r coordinator.Record) string { return fmt.Sprintf("%s=%s", r.Key, r.Value) },
		ShowReply: func(r coordinator.Reply) string {
			if r.Err != nil {
				return r.Err.Error()
			}
			return fmt.Sprint(r.Body)
		},
		ShowTimer: func(key any) string { return key.(string) },
		ShowState: func(s coordinator.Shard) string { return fmt.Sprintf("n=%d\n", s.(*counterShard).n) },
		ShowSoft:  func(s coordinator.Shard) string { return fmt.Sprintf("told=%v\n", s.(*counterShard).told) },
	}
}

// TestRun checks the script runner with a script that uses every built-in command.
func TestRun(t *testing.T) { RunScriptFile(t, newCounterRunner(), "testdata/counter.script") }

// TestPlayReplacesOutput checks that the expected output in a script does not influence the actual
// output. Otherwise the runner could miss a wrong line.
func TestPlayReplacesOutput(t *testing.T) {
	clean, _ := newCounterRunner().runCommands(t, "count\nstate\n")
	wrong, _ := newCounterRunner().runCommands(t, "count\n  reply to 1: 99\nstate\n  n=7\n  n=8\n")
	if clean != wrong || !strings.Contains(clean, "  reply to 1: 1\n") {
		t.Errorf("%q and %q", clean, wrong)
	}
}
