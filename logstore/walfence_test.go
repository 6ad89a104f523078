package logstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// fencedLog is the log t-0 in one of two stores that have write-ahead logs.
type fencedLog struct {
	*Log

	t       *testing.T
	disk    *vfs.MemFS
	cfg     Config
	stores  [2]*Store
	appends int
}

func openTwoStores(disk vfs.FS, cfg Config) (stores [2]*Store, err error) {
	for i, dir := range []string{dataDir, "/other"} {
		if stores[i], err = tryOpenStoreWith(Options{Dir: dir, FS: disk, Sibling: stores[0], Sync: manualWAL}, cfg); err != nil {
			break
		}
	}
	return stores, err
}

// add durably appends n batches, which differ from all earlier ones. They have two keys in turn.
func (f *fencedLog) add(n int) {
	for range n {
		f.appends++
		b := batch.NewBuilder(plainMeta)
		b.Append(t0.UnixMilli(), []byte{byte(f.appends % 2)}, fmt.Appendf(nil, "value %d", f.appends))
		_, err := f.Append(t0, b.Build(), 1, producer.Client)
		mustSucceed(f.t, errors.Join(err, f.WaitDurable(context.Background(), f.EndOffset())))
	}
}

func (f *fencedLog) createAgain(id kafkaid.ID) error {
	f.Log = createLog(f.t, f.stores[0], "t", 0, id, f.cfg)
	return f.stores[0].ForgetEarlierLog(f.Log)
}

func (f *fencedLog) moveTo(s *Store) error {
	m := NewMove(f.Log, s, nil)
	_, _, err := m.Copy(1 << 20)
	if done, failed := m.Finish(); !done {
		return errors.Join(errors.New("the move is not done"), err, failed)
	}
	return err
}

// storedBatches returns the batches of all logs of the stores, or an error if one of the logs is not sound.
func storedBatches(stores ...*Store) (all []string, _ error) {
	for _, s := range stores {
		if s.MayHaveLostCommits() && s.hasRunBefore {
			return nil, fmt.Errorf("%s may have lost commits", s.dir)
		}
		for _, l := range s.Logs() {
			for b, err := range l.Batches(l.LocalStartOffset(), math.MaxInt64) {
				if err != nil {
					return nil, err
				}
				all = append(all, string(b))
			}
			if l.Corruption() != nil || l.LostEnd() {
				return nil, fmt.Errorf("%s counts as corrupt: %w", l.Dir(), l.Corruption())
			}
		}
	}
	return all, nil
}

// Only the write-ahead log has the batches durably when the change begins. A power cut at each call must keep the batches that the change
// keeps. A power cut after the change, and after more appends, must leave exactly the new log.
func TestReplayUndoesNoChange(t *testing.T) {
	slow.Test(t)
	for name, change := range map[string]func(*fencedLog) error{
		"truncation in the active segment": func(f *fencedLog) error { return f.Truncate(f.EndOffset() - 1) },
		"truncation in an older segment":   func(f *fencedLog) error { return f.Truncate(1) },
		"truncation with a quarantine":     func(f *fencedLog) error { return f.QuarantineAndTruncate(1) },
		"reset to the same start":          func(f *fencedLog) error { return f.TruncateFully(0) },
		"reset to a later start":           func(f *fencedLog) error { return f.TruncateFully(100) },
		"deletion": func(f *fencedLog) error {
			return errors.Join(f.Store().DeleteLog(f.Log), f.createAgain(kafkaid.ID{9, 9, 9, 9}))
		},
		"deletion, and the same id again": func(f *fencedLog) error { return errors.Join(f.Store().DeleteLog(f.Log), f.createAgain(testID)) },
		"renaming as stray":               func(f *fencedLog) error { return errors.Join(f.Store().MarkLogAsStray(f.Log), f.createAgain(testID)) },
		"move":                            func(f *fencedLog) error { return f.moveTo(f.stores[1]) },
		"move and return": func(f *fencedLog) error {
			err := f.moveTo(f.stores[1])
			f.add(1)
			return errors.Join(err, f.moveTo(f.stores[0]))
		},
		"compaction": func(f *fencedLog) error {
			f.cfg.Compact = true
			f.SetConfig(f.cfg)
			compactNow(f.Store())
			return nil
		},
		"retention": func(f *fencedLog) error {
			err := errors.Join(f.AdvanceStartOffset(5), f.Store().ApplyRetention(t0))
			f.Store().runDueDeletions(time.Now().Add(time.Hour))
			return err
		},
		"salvage": func(f *fencedLog) error {
			corruptFile(f.t, f.disk, f.state.Load().segments[0].DataFilePath(), func(b []byte) []byte { b[70] ^= 1; return b })
			f.closeIdleFiles()
			scrubAll(f.t, f.Log)
			return giveUp(f.Log)
		},
		"rebuild": func(f *fencedLog) error {
			r, err := NewRebuild(f.Log, 0)
			mustSucceed(f.t, err)
			mustAppend(f.t, r.Log(), plainBatch(1, t0, "rebuilt"))
			f.Log = r.Log()
			return errors.Join(r.Switch(), r.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fencedLog{t: t, disk: vfs.NewMemFS(), cfg: Config{SegmentBytes: 250, MinCleanableRatio: -1, RetentionAge: -1}}
			faults, rng := vfs.NewFaultFS(f.disk), rand.New(rand.NewPCG(1, 2))
			var err error
			f.stores, err = openTwoStores(faults, f.cfg)
			mustSucceed(t, errors.Join(err, f.createAgain(testID)))
			f.add(8)
			f.SetHighWatermark(8)
			live := func() []string {
				batches, err := storedBatches(f.stores[:]...)
				mustSucceed(t, err)
				return batches
			}
			var cuts []*vfs.MemFS
			cut := func() {
				for _, mode := range vfs.CrashModes() {
					cuts = append(cuts, f.disk.SimulateCrash(rng, mode))
				}
			}
			check := func(when string, needed, allowed []string) {
				for i, disk := range cuts {
					stores, err := openTwoStores(disk, f.cfg)
					mustSucceed(t, err)
					for _, future := range slices.Concat(stores[0].Futures(), stores[1].Futures()) {
						if to := stores[len(stores[1].Futures())]; !stores[0].Has("t", 0) && !stores[1].Has("t", 0) {
							mustSucceed(t, to.PromoteFuture(future, f.cfg))
						}
					}
					got, err := storedBatches(stores[:]...)
					if name == "salvage" && when == "during the change" && err != nil {
						continue // The corrupt range is still there.
					}
					lacks := slices.ContainsFunc(needed, func(b string) bool { return !slices.Contains(got, b) })
					hasOther := slices.ContainsFunc(got, func(b string) bool { return !slices.Contains(allowed, b) })
					if err != nil || lacks || hasOther || len(got) > len(allowed) {
						t.Fatalf("%s, cut %d: %d batches; lacks one: %v; has another: %v; %v", when, i, len(got), lacks, hasOther, err)
					}
				}
				cuts = nil
			}

			before := live()
			faults.SetBeforeCallHook(func(e vfs.FileSystemCall) {
				if e.IsMutation() {
					cut()
				}
			})
			mustSucceed(t, change(f))
			faults.SetBeforeCallHook(nil)
			after := live()
			if slices.Equal(before, after) && f.Store() == f.stores[0] {
				t.Fatal("nothing has changed")
			}
			kept := slices.DeleteFunc(slices.Clone(before), func(b string) bool { return !slices.Contains(after, b) })
			check("during the change", kept, slices.Concat(before, after))
			cut()
			check("after the change", after, after)
			f.add(4)
			cut()
			check("after more appends", live(), live())
		})
	}
}
