package coordtest

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

var update = flag.Bool("update", false, "rewrite the output in scripts instead of comparing with it")

// ScriptRunner holds the callbacks that RunScriptFile needs to test one type of shard: they create the shard,
// parse script commands and format the results.
type ScriptRunner struct {
	// NewShard makes an empty shard.
	NewShard func() coordinator.Shard
	// Parse converts a script command to an input for the shard. It is not called for the
	// built-in commands; see RunScriptFile.
	Parse func(command string) (any, error)
	// ShowRecord, ShowReply and ShowTimer each format their argument as one line of output.
	// The reply passed to ShowReply may have an error and a nil body.
	ShowRecord func(coordinator.Record) string
	ShowReply  func(coordinator.Reply) string
	ShowTimer  func(key any) string
	// ShowSend formats a message that the shard sent as one line of output. It is only needed
	// for shards that send messages.
	ShowSend func(message any) string
	// ShowState formats the shard's persistent state, which is stored in the log. Each line
	// ends in \n.
	ShowState func(coordinator.Shard) string
	// ShowSoft formats the shard's in-memory state, which is not stored in the log, for the
	// script command "soft". Optional.
	ShowSoft func(coordinator.Shard) string
}

// RunScriptFile runs the test script in the file at path.
//
// An unindented line is a command. The indented lines below it are the expected output; the
// -update flag rewrites them. If a timer fires several times in a row without other output, it
// is printed once with a count, such as "x3". Empty lines and lines that start with # are
// ignored. The built-in commands are:
//
//	tick 10s     advance the clock; timers fire at their times
//	hold         keep later records uncommitted
//	commit       commit all records
//	release      commit all records, now and later
//	refuse TEXT  make the log refuse the next append
//	failover     load the log into a new shard
//	state        print the state that is in the log
//	soft         print the other state
//
// All other commands are passed to ScriptRunner.Parse. RunScriptFile executes every script twice, and both
// runs must give the same output. Finally it replays the log into a new shard, which must
// reach the same state.
func RunScriptFile(t *testing.T, s ScriptRunner, path string) {
	t.Helper()
	raw := formattest.ReadFile(t, path)
	got, m := s.runCommands(t, string(raw))
	if again, _ := s.runCommands(t, string(raw)); again != got {
		t.Fatalf("%s: the second run printed something else:\n%s", path, cmp.Diff(got, again))
	}
	s.CheckReplay(t, m)
	CheckGoldenFile(t, path, got)
}

// CheckReplay checks that replaying the log of m gives the persistent state of its shard. It returns
// the replayed shard.
func (s ScriptRunner) CheckReplay(t rapid.TB, m *ShardSimulator) coordinator.Shard {
	t.Helper()
	shard := m.ReplayIntoNewShard()
	if live, replayed := s.ShowState(m.Shard()), s.ShowState(shard); live != replayed {
		t.Fatalf("replaying the log gives another state (-live +replayed):\n%s", cmp.Diff(live, replayed))
	}
	return shard
}

// showEvent formats an event as one line of output.
func (s ScriptRunner) showEvent(e SimulationEvent) string {
	switch {
	case e.Due != nil:
		return "due " + s.ShowTimer(e.Due)
	case e.Record != nil:
		return fmt.Sprintf("record %d %s", e.Offset, s.ShowRecord(*e.Record))
	case e.Reply != nil:
		return fmt.Sprintf("reply to %d: %s", e.Reply.To, s.ShowReply(*e.Reply))
	}
	return "send " + s.ShowSend(e.Send)
}

// runCommands runs the script's commands and returns the script text with the actual output in place
// of the expected output.
func (s ScriptRunner) runCommands(t *testing.T, text string) (string, *ShardSimulator) {
	t.Helper()
	var out strings.Builder
	var due string // The last output line, if it reports a fired timer.
	var times int
	flush := func() {
		if times > 1 {
			due += fmt.Sprintf(" x%d", times)
		}
		if times > 0 {
			fmt.Fprintf(&out, "  %s\n", due)
		}
		due, times = "", 0
	}
	show := func(e SimulationEvent) {
		line := s.showEvent(e)
		if line != due {
			flush()
		}
		if e.Due != nil {
			due, times = line, times+1
		} else {
			fmt.Fprintf(&out, "  %s\n", line)
		}
	}
	m := NewShardSimulator(s.NewShard, 1)
	m.OnEvent = show
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		switch {
		case strings.HasPrefix(line, " "), strings.HasPrefix(line, "\t"):
			continue // Skip the expected output.
		case line == "", strings.HasPrefix(line, "#"):
			fmt.Fprintln(&out, line)
			continue
		}
		fmt.Fprintln(&out, line)
		if err := s.runCommand(m, line, &out); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		flush()
	}
	return out.String(), m
}

func (s ScriptRunner) runCommand(m *ShardSimulator, line string, out *strings.Builder) error {
	word, rest, _ := strings.Cut(line, " ")
	switch word {
	case "tick":
		d, err := time.ParseDuration(rest)
		if err != nil {
			return err
		}
		m.AdvanceClock(d)
	case "hold":
		m.Log.PauseCommits()
	case "commit":
		m.CommitAll()
	case "release":
		m.ResumeCommits()
	case "refuse":
		m.Log.FailNextAppend(&coordinator.AppendRejectedError{Err: errors.New(rest)})
	case "failover":
		m.Failover()
	case "state":
		writeIndented(out, s.ShowState(m.Shard()))
	case "soft":
		writeIndented(out, s.ShowSoft(m.Shard()))
	default:
		in, err := s.Parse(line)
		if err != nil {
			return err
		}
		m.SubmitInput(in)
	}
	return nil
}

// writeIndented writes the lines to out with indentation, which marks them as a command's output.
func writeIndented(out *strings.Builder, lines string) {
	for l := range strings.Lines(lines) {
		fmt.Fprintf(out, "  %s", l)
	}
}
