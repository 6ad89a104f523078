package quorum

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

const dataDir = "/data"

var (
	metaDir   = filepath.Join(dataDir, "__cluster_metadata-0")
	directory = kafkaid.ID{15: 7}
)

func soleVoter() *metadata.VotersRecord {
	return &metadata.VotersRecord{Voters: []metadata.VoterNode{{ID: 1, DirectoryID: directory, MaxKRaftVersion: 1}}}
}

// newFormattedFS returns a file system with the metadata directory of a new cluster that has one voter.
func newFormattedFS(t *testing.T) *vfs.MemFS {
	t.Helper()
	m := vfs.NewMemFS()
	if err := errors.Join(m.MkdirAll(dataDir, 0o755), m.SyncDir("/"), WriteBootstrapSnapshot(m, metaDir, soleVoter(), nil, 1)); err != nil {
		t.Fatal(err)
	}
	return m
}

// node is a running Node with its log store.
type node struct {
	*Node

	store *logstore.Store
	stop  func()
	done  chan error // Gets the result of Run.
}

// startNode runs a node on the metadata log in fsys, until the test ends or calls stop.
func startNode(t *testing.T, fsys vfs.FS, change ...func(*Options)) *node {
	t.Helper()
	n, err := tryStartNode(t, fsys, change...)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func tryStartNode(t *testing.T, fsys vfs.FS, change ...func(*Options)) (*node, error) {
	t.Helper()
	store, err := logstore.Open(logstore.Options{Dir: dataDir, FS: fsys})
	if err != nil {
		return nil, err
	}
	log, err := store.OpenMetadataLog(logstore.Config{RetentionBytes: -1, RetentionAge: -1})
	if err != nil {
		_ = store.CloseWithoutFlush()
		return nil, err
	}
	opts := Options{
		Log: log, FS: fsys, ClusterID: "c",
		Quorum:         kraft.Config{Replica: kraft.ReplicaKey{ID: 1, DirectoryID: directory}, Controller: true},
		RetentionBytes: 100 << 20, RetentionAge: 7 * 24 * time.Hour,
	}
	for _, f := range change {
		f(&opts)
	}
	n, err := Open(opts)
	if err != nil {
		_ = store.CloseWithoutFlush()
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	stopped := false
	out := &node{Node: n, store: store, done: done, stop: func() {
		if !stopped {
			stopped = true
			cancel()
			if err := <-done; err != nil {
				t.Errorf("Run: %v", err)
			}
			_ = store.CloseWithoutFlush()
		}
	}}
	t.Cleanup(out.stop)
	return out, nil
}

// waitForLeader waits until the node is the leader, and returns its controller log.
func (n *node) waitForLeader(t *testing.T) *controllerLog {
	t.Helper()
	l, err := n.WaitForLeadership(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return l.NewControllerLog(0).(*controllerLog)
}

// commitLevels appends one FeatureLevelRecord for each level, and waits until the records are committed.
func (l *controllerLog) commitLevels(t *testing.T, levels ...int) (base int64) {
	t.Helper()
	var recs []coordinator.Record
	for _, level := range levels {
		recs = append(recs, featureRecord(level))
	}
	base, err := l.Append(time.Now(), recs)
	if err == nil {
		_, err = l.node.WaitForStatus(t.Context(), func(st Status) bool { return st.Committed >= base+int64(len(recs)) })
	}
	if err != nil {
		t.Fatal(err)
	}
	return base
}

func featureRecord(level int) coordinator.Record {
	return coordinator.Record{Value: metadata.EncodeRecord(&metadata.FeatureLevelRecord{Name: "f", FeatureLevel: int16(level)}, 0)}
}

// levelReader collects the feature levels that a CommittedLogReader has read since its last reset.
type levelReader struct {
	reader *CommittedLogReader
	levels []int
	resets int
}

func (s *levelReader) next(t *testing.T) Status {
	t.Helper()
	st, err := s.tryNext(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return st
}

func (s *levelReader) tryNext(ctx context.Context) (Status, error) {
	return s.reader.Next(ctx, func() { s.levels = nil; s.resets++ }, func(b batch.Batch) error {
		if b.IsControl() {
			return nil
		}
		it := b.Records(1 << 20)
		defer it.Close()
		for it.Next() {
			r, err := metadata.DecodeRecord(it.Record().Value)
			if err != nil {
				return err
			}
			if f, ok := r.(*metadata.FeatureLevelRecord); ok {
				s.levels = append(s.levels, int(f.FeatureLevel))
			}
		}
		return it.Err()
	})
}

// committedLevels reads the node's committed log, and returns the feature levels in it.
func (n *node) committedLevels(t *testing.T) []int {
	t.Helper()
	s := &levelReader{reader: n.NewCommittedLogReader()}
	for {
		if st := s.next(t); st.Committed >= n.Status().Committed {
			return s.levels
		}
	}
}

func TestCommittedRecordsSurvive(t *testing.T) {
	mem := newFormattedFS(t)
	n := startNode(t, mem)
	l := n.waitForLeader(t)
	if l.Epoch() != 1 {
		t.Errorf("first epoch %d, want 1", l.Epoch())
	}
	moved := make(chan struct{}, 9)
	l.OnCommit(func() { moved <- struct{}{} })
	base := l.commitLevels(t, 1, 2)
	if l.LogEndOffset() != base+2 || l.CommittedOffset() != base+2 {
		t.Errorf("end %d, committed %d, want %d", l.LogEndOffset(), l.CommittedOffset(), base+2)
	}
	<-moved
	n.stop()

	for _, mode := range vfs.CrashModes() {
		after := mem.SimulateCrash(rand.New(rand.NewPCG(1, uint64(mode))), mode)
		m := startNode(t, after)
		// A restarted leader must start a new epoch, because it may have lost records of the old one.
		if l := m.waitForLeader(t); l.Epoch() != 2 {
			t.Errorf("mode %v: epoch %d after a restart, want 2", mode, l.Epoch())
		}
		if diff := cmp.Diff([]int{1, 2}, m.committedLevels(t)); diff != "" {
			t.Errorf("mode %v: %s", mode, diff)
		}
		m.stop()
	}
}

// TestAppendsShareASync checks that records are committed only after a sync, and that all appends
// made during one sync share the next sync.
func TestAppendsShareASync(t *testing.T) {
	fs := vfs.NewFaultFS(newFormattedFS(t))
	l := startNode(t, fs).waitForLeader(t)
	held := make(chan struct{})
	var syncs atomic.Int32
	fs.SetBeforeSyncHook(func(e vfs.FileSystemCall) {
		if strings.HasSuffix(e.Path, ".log") {
			syncs.Add(1)
			<-held
		}
	})
	before := l.CommittedOffset()
	for i := range 20 {
		if _, err := l.Append(time.Now(), []coordinator.Record{featureRecord(i)}); err != nil {
			t.Fatal(err)
		}
	}
	if l.LogEndOffset() != before+20 || l.CommittedOffset() != before {
		t.Errorf("end %d, committed %d before the sync, want %d and %d", l.LogEndOffset(), l.CommittedOffset(), before+20, before)
	}
	close(held)
	l.commitLevels(t, 20)
	if n := syncs.Load(); n > 3 {
		t.Errorf("%d syncs for 21 appends, 20 of them during the first", n)
	}
}

// TestElectionRecords checks that a new cluster's log begins with the same control records as in
// Kafka. The first leader copies the voters from the bootstrap snapshot into the log. Later leaders
// do not.
func TestElectionRecords(t *testing.T) {
	mem := newFormattedFS(t)
	first := startNode(t, mem)
	first.waitForLeader(t)
	first.stop()
	second := startNode(t, mem)
	second.waitForLeader(t)
	var got []string
	for b, err := range second.log.Batches(0, second.log.EndOffset()) {
		if err != nil {
			t.Fatal(err)
		}
		it := b.Records(1 << 20)
		for it.Next() {
			typ, _ := batch.ParseControlType(it.Record().Key)
			r, err := metadata.DecodeControlRecord(typ, it.Record().Value)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, fmt.Sprintf("%d epoch %d %T", it.Offset(), b.LeaderEpoch(), r))
		}
		it.Close()
	}
	want := []string{
		"0 epoch 1 *metadata.LeaderChangeMessage", "1 epoch 1 *metadata.KRaftVersionRecord", "2 epoch 1 *metadata.VotersRecord",
		"3 epoch 2 *metadata.LeaderChangeMessage",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestTooLargeIsRefused(t *testing.T) {
	l := startNode(t, newFormattedFS(t)).waitForLeader(t)
	before := l.LogEndOffset()
	_, err := l.Append(time.UnixMilli(1), make([]coordinator.Record, maxRecords+1))
	if _, ok := errors.AsType[*coordinator.AppendRejectedError](err); !ok {
		t.Errorf("%v, want a refusal", err)
	}
	if l.LogEndOffset() != before {
		t.Errorf("end %d, was %d", l.LogEndOffset(), before)
	}
}

// TestFullDiskRefuses checks that appends are rejected while the disk is full, and succeed again when
// there is space.
func TestFullDiskRefuses(t *testing.T) {
	fs := vfs.NewFaultFS(newFormattedFS(t))
	l := startNode(t, fs).waitForLeader(t)
	l.commitLevels(t, 7)
	fs.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*.log", Err: syscall.ENOSPC, Times: 2})
	before := l.LogEndOffset()
	for range 2 {
		_, err := l.Append(time.UnixMilli(2), []coordinator.Record{featureRecord(8)})
		if _, ok := errors.AsType[*coordinator.AppendRejectedError](err); !ok || !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%v, want a refusal for the full disk", err)
		}
	}
	if base := l.commitLevels(t, 9); base != before {
		t.Errorf("appended at %d; want it at %d", base, before)
	}
}

// TestFailedLogEndsTheLoop checks that after a failed write or sync, Run returns an error that names
// the metadata directory.
func TestFailedLogEndsTheLoop(t *testing.T) {
	for name, op := range map[string]vfs.Op{"write": vfs.OpWrite, "sync": vfs.OpSync} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewFaultFS(newFormattedFS(t))
			store, err := logstore.Open(logstore.Options{Dir: dataDir, FS: fs})
			if err != nil {
				t.Fatal(err)
			}
			defer store.CloseWithoutFlush() // The test does not read the disk again.
			log, err := store.OpenMetadataLog(logstore.Config{RetentionBytes: -1, RetentionAge: -1})
			if err != nil {
				t.Fatal(err)
			}
			n, err := Open(Options{Log: log, FS: fs, Quorum: kraft.Config{Replica: kraft.ReplicaKey{ID: 1, DirectoryID: directory}}})
			if err != nil {
				t.Fatal(err)
			}
			done := make(chan error, 1)
			go func() { done <- n.Run(t.Context()) }()
			l, err := n.WaitForLeadership(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			fs.AddRule(vfs.FaultRule{Op: op, Path: "*.log", Err: syscall.EIO})
			if _, err := l.NewControllerLog(0).Append(time.UnixMilli(1), []coordinator.Record{featureRecord(7)}); (err == nil) != (name == "sync") {
				t.Errorf("append: %v", err)
			}
			if err := <-done; !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), metaDir) {
				t.Errorf("the loop ended with %v", err)
			}
		})
	}
}

// TestSnapshotAndLostPrefix checks that a snapshot replaces the records before its end offset, and
// that a node can restart from a snapshot without a log.
func TestSnapshotAndLostPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := newFormattedFS(t)
		n := startNode(t, mem)
		l := n.waitForLeader(t)
		l.commitLevels(t, 0, 1)
		l.commitLevels(t, 2)
		at := l.CommittedOffset()
		state := func() iter.Seq[[]byte] { return slices.Values([][]byte{featureRecord(42).Value}) }
		if err := n.TakeSnapshot(t.Context(), at-2, time.Now(), state()); err == nil {
			t.Error("a snapshot was written that ends inside a batch")
		}
		if err := n.TakeSnapshot(t.Context(), at+1, time.Now(), state()); err == nil {
			t.Error("a snapshot was written of what is not committed")
		}
		if err := n.TakeSnapshot(t.Context(), at, time.Now().Add(8*24*time.Hour), state()); err != nil {
			t.Fatal(err)
		}
		l.commitLevels(t, 43)
		if got := n.committedLevels(t); !slices.Equal(got, []int{42, 43}) {
			t.Errorf("read %v, want the snapshot and what follows", got)
		}
		ids, err := listSnapshots(mem, metaDir)
		if err != nil || len(ids) != 1 || ids[0].End != at {
			t.Errorf("snapshots %v, %v; older than 7 days must go", ids, err)
		}
		n.stop()

		m := startNode(t, mem)
		m.waitForLeader(t)
		if got := m.committedLevels(t); !slices.Equal(got, []int{42, 43}) {
			t.Errorf("read after a restart %v", got)
		}
		if got := m.Status().Voters; len(got) != 1 || got[0].DirectoryID != directory {
			t.Errorf("voters from the snapshot: %+v", got)
		}
		m.stop()

		// Delete the log but keep the snapshot. The node must continue from the snapshot.
		deleteLog := func() {
			files, err := mem.ReadDir(metaDir)
			for _, f := range files {
				if filepath.Ext(f.Name()) != ".checkpoint" && f.Name() != stateFile {
					err = errors.Join(err, mem.Remove(filepath.Join(metaDir, f.Name())))
				}
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		deleteLog()
		if _, err := tryStartNode(t, mem); err == nil {
			t.Fatal("the only voter started although it had synced records after the snapshot")
		}
		deleteLog() // That start has made an empty one.
		var logged strings.Builder
		withLog := func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&logged, nil)) }
		if err := WriteSyncedEnd(mem, metaDir, at); err != nil { // As ReplaceLog does.
			t.Fatal(err)
		}
		if startNode(t, mem, withLog).stop(); strings.Contains(logged.String(), "check the disk") {
			t.Errorf("the first start after a restore reports a loss: %s", &logged)
		}
		deleteLog()
		if err := vfs.WriteFileAtomic(mem, syncedEndPath(metaDir), encodeSyncedEnd(kraft.EpochEndOffset{Epoch: ids[0].Epoch, End: at})); err != nil {
			t.Fatal(err)
		}
		k := startNode(t, mem, withLog)
		l = k.waitForLeader(t)
		if got := k.committedLevels(t); !slices.Equal(got, []int{42}) {
			t.Errorf("read without the log %v", got)
		}
		if base := l.commitLevels(t, 1); base <= at {
			t.Errorf("appended at %d; the snapshot ends at %d", base, at)
		}
		if k.stop(); !strings.Contains(logged.String(), "a snapshot has them all") {
			t.Errorf("the start has not reported the loss: %s", &logged)
		}
	})
}

// TestRetention checks that old snapshots are deleted when the size limit or the age limit is
// exceeded. A negative value disables a limit. Zero keeps only the newest snapshot.
func TestRetention(t *testing.T) {
	const unbounded = -1
	for name, tc := range map[string]struct {
		bytes int64
		age   time.Duration
		want  int // The number of remaining snapshots, including the bootstrap snapshot.
	}{
		"within both":       {1 << 20, time.Hour, 3},
		"too large":         {1, time.Hour, 1},
		"too old":           {1 << 20, time.Second, 1},
		"any age":           {1 << 20, unbounded, 3},
		"any size":          {unbounded, time.Hour, 3},
		"neither":           {unbounded, unbounded, 3},
		"any age, no bytes": {0, unbounded, 1},
		"any size, no age":  {unbounded, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem := newFormattedFS(t)
				n := startNode(t, mem, func(o *Options) { o.RetentionBytes, o.RetentionAge = tc.bytes, tc.age })
				l := n.waitForLeader(t)
				for i := range 2 {
					l.commitLevels(t, i)
					time.Sleep(time.Minute)
					state := slices.Values([][]byte{featureRecord(i).Value})
					if err := n.TakeSnapshot(t.Context(), l.CommittedOffset(), time.Now(), state); err != nil {
						t.Fatal(err)
					}
				}
				ids, err := listSnapshots(mem, metaDir)
				if err != nil || len(ids) != tc.want {
					t.Errorf("%d snapshots stay, want %d; %v", len(ids), tc.want, err)
				}
			})
		})
	}
}

func TestUnusableDirectories(t *testing.T) {
	t.Run("not formatted", func(t *testing.T) {
		_, err := tryStartNode(t, vfs.NewMemFS())
		if _, ok := errors.AsType[*UnrecoverableLogError](err); !ok {
			t.Errorf("%v, want an *UnrecoverableLogError", err)
		}
	})
	t.Run("snapshot without its footer", func(t *testing.T) {
		mem := newFormattedFS(t)
		path := filepath.Join(metaDir, snapshotFileName(bootstrapID))
		whole, err := vfs.ReadFile(mem, path)
		if err != nil {
			t.Fatal(err)
		}
		first, _, err := batch.ParseFirstBatch(whole)
		if err != nil {
			t.Fatal(err)
		}
		if err := vfs.WriteFileAtomic(mem, path, first); err != nil {
			t.Fatal(err)
		}
		if _, err := tryStartNode(t, mem); err == nil {
			t.Error("it was opened")
		}
	})
	t.Run("another node's", func(t *testing.T) {
		mem := vfs.NewMemFS()
		other := soleVoter()
		other.Voters[0].DirectoryID = kafkaid.ID{15: 8}
		if err := WriteBootstrapSnapshot(mem, metaDir, other, nil, 1); err != nil {
			t.Fatal(err)
		}
		_, err := tryStartNode(t, mem)
		if _, ok := errors.AsType[*LogOwnerMismatchError](err); !ok {
			t.Errorf("%v, want a *LogOwnerMismatchError", err)
		}
	})
}

// controlRecordTypes returns the types of the records in a control batch, or nil for a data batch.
func controlRecordTypes(t *testing.T, b batch.Batch) (types []int16) {
	t.Helper()
	if !b.IsControl() {
		return nil
	}
	it := b.Records(maxControlBytes)
	defer it.Close()
	for it.Next() {
		typ, ok := batch.ParseControlType(it.Record().Key)
		if !ok {
			t.Fatalf("a control record without a type at %d", it.Offset())
		}
		types = append(types, typ)
	}
	if err := it.Err(); err != nil {
		t.Fatal(err)
	}
	return types
}

// TestStatusIsNotBehindTheController checks that Status is never older than the committed offset that
// the controller has seen. The broker relies on this: after the controller replies, it reads Status
// to learn which offset it must apply.
func TestStatusIsNotBehindTheController(t *testing.T) {
	n := startNode(t, newFormattedFS(t))
	l := n.waitForLeader(t)
	var seen, published int64
	if err := n.runOnEventLoop(t.Context(), func() {
		// Pretend that the last commit is not published yet, and stop halfway through publishStatus.
		n.mu.Lock()
		n.mu.status.Committed = n.leadership.committed.Add(-1)
		n.mu.Unlock()
		n.buildStatus()
		seen, published = l.CommittedOffset(), n.Status().Committed
		n.publishStatus()
	}); err != nil {
		t.Fatal(err)
	}
	if published < seen {
		t.Errorf("the controller sees offset %d as committed, but Status has %d", seen, published)
	}
}

func TestLeaderThatMakesNoStepsIsCutOff(t *testing.T) {
	n := startNode(t, newFormattedFS(t))
	n.waitForLeader(t)
	if err := n.runOnEventLoop(t.Context(), func() { // As if this step had hung for an hour.
		for _, hasRivals := range []bool{false, true} {
			n.mu.Lock()
			if n.mu.ledUntil = time.Now().Add(-time.Hour); hasRivals {
				n.mu.status.Voters = slices.Repeat(n.mu.status.Voters, 3)
			}
			n.mu.Unlock()
			if n.IsCutOff() != hasRivals {
				t.Errorf("with rivals %t, IsCutOff is %t", hasRivals, !hasRivals)
			}
		}
	}); err != nil {
		t.Fatal(err)
	}
}

// WaitForLeadership waits until this node is the leader and has committed a record in its epoch.
func (n *Node) WaitForLeadership(ctx context.Context) (*LeaderHandle, error) {
	st, err := n.WaitForStatus(ctx, func(st Status) bool { return st.Leadership != nil })
	return st.Leadership, err
}
