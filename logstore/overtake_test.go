package logstore

import (
	"errors"
	"math"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// race is a change of files that the readers of its new state already use. Drawn schedules seldom meet that.
// The log has two aborted transactions, with their markers at the offsets 2 and 5.
type race struct{ prepare, change, read func(*world) error }

// playAll lets the read begin at each point of the change, and be overtaken by it at each of its own.
func (r race) playAll(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		for begins, isOver := 1, false; !isOver; begins++ {
			for waits, hasEnded := 1, false; !hasEnded; waits++ {
				for _, overtakes := range []int{2, 4, math.MaxInt} { // After the whole change, a read often begins again.
					turns := r.play(t, []turn{{"change", begins, ""}, {"read", waits, ""}, {"change", overtakes, ""}, {"read", math.MaxInt, ""}})
					isOver, hasEnded = turns[0].until == "ends", turns[1].stops < waits || turns[1].until == "ends"
				}
			}
		}
	})
}

func (r race) play(t *testing.T, turns []turn) []turn {
	w := &world{mem: vfs.NewMemFS(), epoch: 1, written: map[int64]batch.Batch{}}
	s, l := openLog(t, newStoppingFS(w.mem, w.threads.stop), Config{})
	defer closeStore(t, s)
	w.current.Store(l)
	errs := [4]error{errors.Join(w.transaction(abortedRecord, oldRecord, false), w.transaction(abortedRecord, oldRecord, false))}
	if commitAll(l); r.prepare != nil {
		errs[1] = r.prepare(w)
	}
	w.threads.add("change", func() { errs[2] = r.change(w) })
	w.threads.add("read", func() { errs[3] = r.read(w) })
	turns, ok := w.threads.run(replayTurns(turns))
	if err := errors.Join(errs[:]...); !ok || err != nil || w.problem != "" {
		t.Fatalf("%s (%v) after %v", w.problem, err, turns)
	}
	return turns
}

func TestFetchDuringATruncation(t *testing.T) {
	slow.Test(t)
	for _, to := range []int64{2, 5} {
		race{
			change: func(w *world) error { return w.log().Truncate(to) },
			read: func(w *world) error {
				if err := w.fetch(w.log(), "a consumer", false); !w.scenario.allows(operation{actor: "consumer"}, err) {
					return err
				}
				return nil
			},
		}.playAll(t)
	}
}

// Without the marker, the producer's next commit would also commit the aborted record on the follower.
func TestFollowerGetsTheMarkerOfASalvagedCorruptRange(t *testing.T) {
	slow.Test(t)
	race{
		prepare: func(w *world) error {
			// The corrupt range at the offsets 7 and 8 is so long that a search needs another read behind it.
			if err := errors.Join(w.transaction(abortedRecord, recordClass(strings.Repeat("x", 20_000)), false), w.put(oldRecord, -1)); err != nil {
				return err
			}
			commitAll(w.log())
			corruptFile(t, w.mem, w.log().filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte {
				end := len(b) - len(w.written[9])
				b[end-len(w.written[8])-1]++
				b[end-1]++
				return b
			})
			w.log().closeIdleFiles()
			if scrubAll(t, w.log()); w.log().Corruption() == nil {
				return errors.New("the log has no hole")
			}
			return nil
		},
		change: func(w *world) error { return giveUp(w.log()) },
		read: func(w *world) error {
			v := w.log().View()
			defer v.Release()
			span, err := v.Read(ReadRequest{From: 7, UpTo: ToEnd, MinOne: true})
			if _, isCorrupt := errors.AsType[*CorruptRangeError](err); isCorrupt || errors.Is(err, ErrStale) {
				return nil
			} else if err != nil {
				return err
			}
			defer span.Release()
			got := make(batch.Batch, span.Len())
			if err = span.CopyTo(got); len(got) > 0 && !got.IsControl() {
				w.report("a follower gets offset %d", got.BaseOffset())
			}
			return err
		},
	}.playAll(t)
}
