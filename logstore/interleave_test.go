package logstore

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

var (
	interleaveFirst = flag.Uint64("interleave.first", 1, "the first seed of TestInterleavings")
	interleaveSeeds = flag.Uint64("interleave.seeds", 400, "how many seeds TestInterleavings runs")
)

// logKind is the state of the log before the operations.
type logKind string

const (
	plainLog     logKind = "plain"
	compactedLog logKind = "compacted"
	corruptLog   logKind = "holed"
	expiredLog   logKind = "expired"
)

// operation is what one goroutine of a broker does to a log. Operations of one actor never overlap.
type operation struct {
	name, actor string
	only        logKind // Empty if it applies to all logs.
	run         func(*world) error
}

var operations = []operation{
	{"append", "owner", "", asOwner((*world).appendAndCommit)},
	{"truncate", "owner", "", asOwner((*world).truncate)},
	{"truncate fully", "owner", "", asOwner((*world).truncateFully)},
	{"keep and truncate", "owner", "", asOwner((*world).keepAndTruncate)},
	{"delete records", "owner", "", asOwner(func(w *world) error { return w.log().AdvanceStartOffset(6) })},
	{"create again", "owner", "", asOwner((*world).createAgain)},
	{"begin tiering", "owner", expiredLog, asOwner((*world).beginTiering)},
	{"flush", "flusher", "", func(w *world) error { return w.log().Flush() }},
	{"maintain", "maintenance", "", func(w *world) error {
		return errors.Join(w.stores[0].RunMaintenance(time.Now()), w.stores[0].RunMaintenance(time.Now().Add(2*time.Minute)))
	}},
	{"compact", "cleaner", compactedLog, func(w *world) error { return w.compact(1) }},
	{"compact three times", "cleaner", compactedLog, func(w *world) error { return w.compact(3) }},
	{"delete unfinished files", "person", compactedLog, (*world).deleteUnfinishedFiles},
	{"move", "mover", "", func(w *world) error { return w.move(w.stores[1]) }},
	{"move and return", "mover", "", func(w *world) error { return errors.Join(w.move(w.stores[1]), w.move(w.stores[0])) }},
	{"scrub", "scrubber", "", (*world).scrub},
	{"repair", "repairer", corruptLog, (*world).repair},
	{"salvage", "repairer", corruptLog, (*world).salvage},
	{"fetch", "consumer", "", func(w *world) error { return w.fetch(w.log(), "a consumer", false) }},
	{"iterate", "backup", "", (*world).iterate},
}

// scenario is all that a seed chooses, apart from the turns.
type scenario struct {
	kind         logKind
	maxFiles     int // With few, most uses of a file open it by its name.
	padding      int // Records before the others, which shift the borders of the segments.
	segmentBytes int64
	sync         SyncOptions
	operations   []operation
}

// syncOperations run beside the others if the stores have write-ahead logs.
var syncOperations = []operation{
	{"run three rounds", "syncer", "", func(w *world) error {
		return errors.Join(w.waitDurable(), w.waitDurable(), w.waitDurable())
	}},
	{"checkpoint", "checkpointer", "", func(w *world) error {
		s := w.log().Store()
		err := s.syncer.maintain(time.Now().Add(time.Hour))
		s.RunRound()
		return err
	}},
}

func drawScenario(random *rand.Rand) scenario {
	kinds := []logKind{plainLog, compactedLog, compactedLog, corruptLog, expiredLog}
	s := scenario{kind: kinds[random.IntN(len(kinds))], maxFiles: []int{1, 100}[random.IntN(2)], padding: random.IntN(5)}
	s.segmentBytes = []int64{400, 600}[random.IntN(2)]
	for n := 3 + random.IntN(3); len(s.operations) < n; {
		op := operations[random.IntN(len(operations))]
		busy := slices.ContainsFunc(s.operations, func(other operation) bool { return other.actor == op.actor })
		fits := op.only == s.kind || op.only == "" && random.IntN(2) == 0 // The kind is there for its own operations.
		if !busy && fits {
			s.operations = append(s.operations, op)
		}
	}
	if random.IntN(2) == 0 {
		s.sync = SyncOptions{Mode: SyncAlways, Manual: true, DirectBytes: []int64{500, 1 << 20}[random.IntN(2)]}
		s.operations = append(s.operations, syncOperations[:1+random.IntN(2)]...)
	}
	return s
}

// play returns the turns that the threads took, and the first difference between the log and its model.
func (s scenario) play(t *testing.T, choose chooser) (turns []turn, problem string) {
	w := newWorld(t, s)
	for _, op := range s.operations {
		w.threads.add(op.name, func() {
			defer func() {
				if p := recover(); p != nil {
					w.report("%q panics: %v", op.name, p)
				}
			}()
			if l, err := w.log(), op.run(w); !l.closed.Load() && !s.allows(op, err) {
				w.report("%q fails: %v", op.name, err)
			}
		})
	}
	turns, ok := w.threads.run(choose)
	if !ok {
		panic("deadlock: " + s.describe(turns)) // The bubble could not end.
	}
	w.checkAfterwards()
	return turns, w.problem
}

// allows reports whether an operation on a log that was not deleted may end with err, which may be nil.
func (s scenario) allows(op operation, err error) bool {
	_, outOfRange := errors.AsType[*OffsetOutOfRangeError](err)
	_, corrupt := errors.AsType[*CorruptRangeError](err)
	switch {
	case corrupt:
		return s.kind == corruptLog
	case op.actor == "consumer", op.actor == "backup":
		return err == nil || outOfRange
	}
	return !errors.Is(err, fs.ErrNotExist) // It may fail because of another operation, but that takes no file away from it.
}

// shorten leaves out operations and switches as long as the scenario still fails.
func (s scenario) shorten(t *testing.T, turns []turn, problem string) string {
	for i, op := range s.operations {
		fewer := s
		fewer.operations = slices.Delete(slices.Clone(s.operations), i, i+1)
		others := slices.DeleteFunc(slices.Clone(turns), func(t turn) bool { return t.thread == op.name })
		if took, problem := fewer.play(t, replayTurns(others)); problem != "" {
			return fewer.shorten(t, took, problem)
		}
	}
	for _, fewer := range withFewerTurns(turns) {
		if took, problem := s.play(t, replayTurns(fewer)); problem != "" && len(took) < len(turns) {
			return s.shorten(t, took, problem)
		}
	}
	return problem + "\n" + s.describe(turns)
}

func (s scenario) describe(turns []turn) string {
	lines := []string{fmt.Sprintf("the log is %s, has segments of %d bytes and %d records of padding, keeps %d files open, and syncs as %+v",
		s.kind, s.segmentBytes, s.padding, s.maxFiles, s.sync)}
	for _, t := range turns {
		lines = append(lines, fmt.Sprintf("%q passes %d points and %s", t.thread, t.stops, t.until))
	}
	return strings.Join(lines, "\n")
}

// TestInterleavings runs three to five operations on one log at the same time, and in half of the seeds also rounds. A seed chooses them, and the points at
// which they switch. The log must have the records of its model while they run, afterwards, after a power cut and after
// a clean stop.
func TestInterleavings(t *testing.T) {
	slow.Test(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) { // The clock stands still, so a seed repeats its calls.
		for i := range *interleaveSeeds {
			seed := *interleaveFirst + i
			random := rand.New(rand.NewPCG(seed, 0))
			s := drawScenario(random)
			if turns, problem := s.play(t, drawTurns(random)); problem != "" {
				t.Fatalf("seed %d fails: %s\nrepeat: go test ./logstore -run TestInterleavings -interleave.first %d -interleave.seeds 1",
					seed, s.shorten(t, turns, problem), seed)
			}
		}
	})
}
