package logstore

// This file has the log of TestInterleavings, its model, and what the goroutines of a broker do to it.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// recordClass begins the value of a record, and says what a read_committed consumer must do with it.
type recordClass string

const (
	keptRecord    recordClass = "kept"    // It must get the record.
	abortedRecord recordClass = "aborted" // It must not get the record.
	oldRecord     recordClass = "old"     // Compaction may remove the record.
	tailRecord    recordClass = "tail"    // A truncation may remove the record.
)

// world is a log in one of two stores, and its model.
type world struct {
	threads  scheduler
	mem      *vfs.MemFS
	scenario scenario
	corrupt  int64 // The offset of the corrupt range in a corruptLog.
	stores   [2]*Store
	current  atomic.Pointer[Log]

	owner      sync.Mutex // Stands for the lock of a partition, and guards the next fields.
	cfg        Config
	epoch      int32
	producers  int64
	olds       int
	written    map[int64]batch.Batch
	quarantine map[int64]batch.Batch // What a truncation must have kept.

	mu      sync.Mutex       // Guards the next fields.
	lives   int              // Goes up before and after the log begins anew.
	kept    map[int64]string // The values of the class keptRecord, by offset.
	problem string
}

func newWorld(t *testing.T, s scenario) *world {
	w := &world{mem: vfs.NewMemFS(), scenario: s, epoch: 1, kept: map[int64]string{}, written: map[int64]batch.Batch{}}
	var ticks atomic.Int64
	w.mem.SetClock(func() time.Time { return time.Now().Add(time.Duration(ticks.Add(1))) })
	w.cfg = Config{
		SegmentBytes: s.segmentBytes, IndexIntervalBytes: 150, MinCleanableRatio: -1, ProducerIDExpiry: math.MaxInt64, DeleteRetention: time.Hour,
		Compact: s.kind == compactedLog, Delete: true, RetentionAge: -1, RetentionBytes: 1500, LocalRetentionAge: -1, LocalRetentionBytes: -1,
	}
	var err error
	if w.stores, err = w.open(newStoppingFS(w.mem, w.threads.stop)); err != nil {
		t.Fatal(err)
	}
	l := createLog(t, w.stores[0], "t", 0, testID, w.cfg)
	w.current.Store(l)
	for range s.padding {
		err = errors.Join(err, w.put(oldRecord, -1))
	}
	err = errors.Join(err, w.appendAndCommit(), w.appendAndCommit(), w.waitDurable(), w.appendAndCommit())
	w.epoch++
	err = errors.Join(err, w.transaction(tailRecord, tailRecord, false), w.put(tailRecord, -1), w.put(tailRecord, -1))
	if s.kind == expiredLog {
		w.cfg.RetentionAge, w.cfg.RetentionBytes = time.Millisecond, -1
		l.SetConfig(w.cfg)
		commitAll(l)
	}
	if s.kind == corruptLog {
		w.corrupt = l.state.Load().segments[1].BaseOffset()
		path := l.filePath(logfiles.FileName(w.corrupt, logfiles.LogSuffix))
		corruptFile(t, w.mem, path, func(b []byte) []byte { b[70] ^= 0x40; return b })
		l.closeIdleFiles()
		scrubAll(t, l)
	}
	if l.closeIdleFiles(); err != nil || (l.Corruption() != nil) != (s.kind == corruptLog) {
		t.Fatal(err, l.Corruption())
	}
	return w
}

func (w *world) open(disk vfs.FS) (stores [2]*Store, err error) {
	for i, dir := range []string{dataDir, "/other"} {
		if stores[i], err = Open(Options{Dir: dir, FS: disk, Sibling: stores[0], LoadThreads: 1, MaxFiles: w.scenario.maxFiles, Sync: w.scenario.sync}); err != nil {
			return stores, err
		}
		if err := stores[i].Load(context.Background(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return w.cfg, KeepLog }); err != nil {
			return stores, err
		}
	}
	return stores, nil
}

func (w *world) log() *Log { return w.current.Load() }

// pause lets other threads run between two calls to the log.
func (w *world) pause() { w.threads.stop(stopPoint{}) }

// waitDurable makes all records durable. With a write-ahead log, their segments need not have them afterwards.
func (w *world) waitDurable() error {
	l := w.log()
	if w.scenario.sync.Mode != SyncAlways {
		return l.Flush()
	}
	defer w.pause()
	return l.WaitDurable(context.Background(), l.EndOffset())
}

func (w *world) report(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.problem == "" {
		w.problem = fmt.Sprintf(format, args...)
	}
}

func asOwner(do func(*world) error) func(*world) error {
	return func(w *world) error {
		w.owner.Lock()
		defer w.owner.Unlock()
		return do(w)
	}
}

func (w *world) append(b batch.Batch, origin producer.AppendOrigin) (int64, error) {
	r, err := w.log().Append(time.Now(), b, w.epoch, origin)
	if err == nil {
		w.written[r.Base] = b
	}
	return r.Base, err
}

// recordTime is old enough for the retention of an expiredLog.
func recordTime() time.Time { return time.Now().Add(-time.Second) }

// put appends one record. producerID is -1 outside of transactions.
func (w *world) put(class recordClass, producerID int64) error {
	value := fmt.Sprintf("%s-%d-%d", class, w.lives, w.log().EndOffset())
	key, header := value, plainMeta
	if class == oldRecord {
		w.olds++
		key = fmt.Sprint(class, w.olds%5) // With several keys, each round of compaction changes old segments again.
	}
	if producerID >= 0 {
		header = batch.HeaderFields{ProducerID: producerID, Transactional: true}
	}
	b := batch.NewBuilder(header)
	b.Append(recordTime().UnixMilli(), []byte(key), []byte(value))
	offset, err := w.append(b.Build(), producer.Client)
	if err == nil && class == keptRecord {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.kept[offset] = value
	}
	return err
}

// transaction appends a transaction of one record, with a record of another producer before its marker.
func (w *world) transaction(class, between recordClass, commit bool) error {
	w.producers++
	err := errors.Join(w.put(class, w.producers), w.put(between, -1))
	_, failed := w.append(markerBatch(w.producers, 0, commit, recordTime()), producer.Coordinator)
	return errors.Join(err, failed)
}

func (w *world) appendAndCommit() error {
	err := errors.Join(w.put(keptRecord, -1), w.transaction(abortedRecord, oldRecord, false), w.transaction(keptRecord, oldRecord, true))
	commitAll(w.log())
	return err
}

func (w *world) truncate() error {
	w.epoch++
	return errors.Join(w.log().Truncate(w.log().HighWatermark()), w.transaction(abortedRecord, oldRecord, false), w.appendAndCommit())
}

// beginAnew runs a function that removes all records, and then appends others.
func (w *world) beginAnew(remove func() error) error {
	nextLife := func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.lives++
		clear(w.kept)
	}
	nextLife()
	clear(w.written)
	err := remove()
	nextLife()
	return errors.Join(err, w.appendAndCommit(), w.appendAndCommit())
}

func (w *world) truncateFully() error {
	w.epoch++
	return w.beginAnew(func() error { return w.log().TruncateFully(0) })
}

// keepAndTruncate cuts off all committed records, as after an unclean election.
func (w *world) keepAndTruncate() error {
	w.epoch++
	w.quarantine = maps.Clone(w.written)
	maps.DeleteFunc(w.quarantine, func(offset int64, _ batch.Batch) bool { return w.kept[offset] == "" })
	if w.scenario.kind == corruptLog {
		delete(w.quarantine, w.corrupt)
	}
	return w.beginAnew(func() error { return w.log().QuarantineAndTruncate(0) })
}

func (w *world) createAgain() error {
	w.epoch = 0
	return w.beginAnew(func() error {
		if err := w.log().Store().DeleteLog(w.log()); err != nil {
			return err
		}
		l, err := w.stores[0].CreateLog("t", 0, kafkaid.ID{7}, w.cfg)
		if err != nil {
			return err
		}
		w.current.Store(l)
		return errors.Join(w.stores[0].ForgetEarlierLog(l), w.stores[1].ForgetEarlierLog(l))
	})
}

func (w *world) beginTiering() error {
	w.cfg.Tiered = true
	w.log().SetConfig(w.cfg)
	return nil
}

func (w *world) compact(rounds int) (err error) {
	for i := range rounds {
		if i > 0 {
			err = errors.Join(err, asOwner((*world).appendAndCommit)(w))
		}
		compactNow(w.log().Store())
	}
	return err
}

// deleteUnfinishedFiles is a person who makes room on the disk.
func (w *world) deleteUnfinishedFiles() error {
	for range 100 {
		if tidyUp(w.mem, "/", logfiles.LogSuffix, false, func(path string) bool { return strings.HasSuffix(path, logfiles.CleanedSuffix) }) > 0 {
			break
		}
		w.pause()
	}
	return nil
}

func (w *world) move(to *Store) error {
	l := w.log()
	if l.Store() == to {
		return nil
	}
	m := NewMove(l, to, nil)
	for range 4 {
		_, done, err := m.Copy(1 << 20)
		if w.pause(); err == nil && done {
			done, err = m.Finish()
		}
		if err != nil || done {
			return errors.Join(err, m.Cancel())
		}
	}
	return m.Cancel()
}

func (w *world) scrub() (err error) {
	for l, offset := w.log(), int64(0); offset >= 0 && err == nil; {
		offset, err = l.Scrub(offset, ScrubOptions{})
	}
	return err
}

func (w *world) repair() error {
	w.owner.Lock()
	l, copies := w.log(), maps.Clone(w.written)
	w.owner.Unlock()
	for _, h := range l.CorruptRanges() {
		err := l.Refill(h, func(yield func([]byte, error) bool) {
			for offset := h.From; offset < h.To; offset++ {
				if w.pause(); !yield(copies[offset], nil) {
					return
				}
			}
		})
		if err != nil && !errors.Is(err, ErrMismatch) { // Compaction has changed the chunk.
			return err
		}
	}
	return l.RebuildIndexes()
}

func (w *world) salvage() error {
	l := w.log()
	job, err := l.PlanSalvage()
	if job == nil {
		return err
	}
	defer job.Close()
	if err := job.Prepare(); err != nil {
		return err
	}
	w.pause()
	w.owner.Lock()
	defer w.owner.Unlock()
	if l == w.log() && slices.Equal(job.Ranges, l.CorruptRanges()) { // Before Install, because a consumer may see the gap at once.
		w.mu.Lock()
		for _, h := range job.Ranges {
			maps.DeleteFunc(w.kept, func(offset int64, _ string) bool { return h.From <= offset && offset < h.To })
		}
		w.mu.Unlock()
	}
	_, err = job.Install()
	return err
}
