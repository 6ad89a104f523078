package logstore

import (
	"archive/zip"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// goldenLog is the content of a partition directory as Apache Kafka's own classes read it. See
// testdata/kafka-4.2/README.md.
type goldenLog struct {
	Start        int64      `json:"log_start_offset"`
	End          int64      `json:"log_end_offset"`
	LeaderEpochs [][2]int64 `json:"leader_epochs"`
	Producers    []struct {
		ID          int64  `json:"producer_id"`
		Epoch       int16  `json:"producer_epoch"`
		Coordinator int32  `json:"coordinator_epoch"`
		TxnFirst    *int64 `json:"txn_first_offset"`
		Timestamp   int64  `json:"last_timestamp"`
		LastSeq     *int32 `json:"last_sequence"`
		LastOffset  *int64 `json:"last_offset"`
		Delta       int32  `json:"offset_delta"`
	} `json:"producers"`
	Segments []goldenSegment `json:"segments"`
	Batches  []goldenBatch   `json:"batches"`
}

type goldenSegment struct {
	Base      int64      `json:"base"`
	Bytes     int64      `json:"bytes"`
	Index     [][2]int64 `json:"index"`
	TimeIndex [][2]int64 `json:"timeindex"`
	Aborted   []struct {
		ID     int64 `json:"producer_id"`
		First  int64 `json:"first_offset"`
		Marker int64 `json:"marker_offset"`
		Stable int64 `json:"last_stable_offset"`
	} `json:"aborted"`
}

type goldenBatch struct {
	Base     int64          `json:"base_offset"`
	Last     int64          `json:"last_offset"`
	Segment  int64          `json:"segment"`
	Position int64          `json:"position"`
	Bytes    int64          `json:"bytes"`
	Epoch    int32          `json:"leader_epoch"`
	CRC      uint32         `json:"crc"`
	Max      int64          `json:"max_timestamp"`
	Count    int32          `json:"count"`
	Records  []goldenRecord `json:"records"`
}

type goldenRecord struct {
	Offset    int64   `json:"offset"`
	Timestamp int64   `json:"timestamp"`
	Key       *string `json:"key"`
	Value     *string `json:"value_sha256"`
}

// TestKafkaDirectories checks that the store reads the same content as Apache Kafka from data
// directories that Kafka wrote. It uses one directory after a clean shutdown, one after a kill, and
// one with corrupt files.
func TestKafkaDirectories(t *testing.T) {
	slow.Test(t)
	t.Run("4.2", func(t *testing.T) {
		checkKafkaDirectories(t, "testdata/kafka-4.2", time.Date(2026, time.November, 30, 15, 30, 0, 0, time.UTC))
	})
	t.Run("4.4", func(t *testing.T) {
		archive, err := zip.OpenReader("testdata/kafka-4.4.zip")
		if err != nil {
			t.Fatal(err)
		}
		defer archive.Close()
		root := t.TempDir()
		if err := os.CopyFS(root, archive); err != nil {
			t.Fatal(err)
		}
		checkKafkaDirectories(t, root, time.Date(2026, time.December, 25, 10, 5, 0, 0, time.UTC))
	})
}

// checkKafkaDirectories checks the data directories of one Kafka release. goldenWritten is the time
// when Kafka read them to produce the expected values.
func checkKafkaDirectories(t *testing.T, root string, goldenWritten time.Time) {
	t.Helper()
	for _, left := range []string{"clean", "killed", "torn"} {
		t.Run(left, func(t *testing.T) {
			var want map[string]goldenLog
			bytes, err := os.ReadFile(filepath.Join(root, left+".json"))
			if err != nil {
				t.Fatal(err)
			}
			if err := json.Unmarshal(bytes, &want); err != nil {
				t.Fatal(err)
			}
			m := vfs.NewMemFS()
			copyTree(t, m, filepath.Join(root, left), dataDir)
			// For "clean", the expected producers come from the newest snapshot, which has all of
			// them. For the other directories, Kafka opened the log and dropped producers that had
			// been idle for a day. Choose an expiry that drops the same producers on any date.
			expiry := time.Duration(math.MaxInt64)
			if left != "clean" {
				expiry = 24*time.Hour + time.Since(goldenWritten)
			}
			s := openGoldenStore(t, m, expiry)
			if m, ok := s.MetaProperties(); !ok || m.NodeID != 1 || m.ClusterID == "" || m.DirectoryID == (kafkaid.ID{}) {
				t.Errorf("meta.properties: %+v %v", m, ok)
			}
			if _, clean := s.WasCleanShutdown(); clean != (left == "clean") {
				t.Errorf("clean shutdown: %v", clean)
			}
			logs := s.allLogs()
			if len(logs) != len(want) {
				t.Errorf("%d logs, want %d", len(logs), len(want))
			}
			for _, l := range logs {
				compareGolden(t, l, want[l.name()], left)
			}
			// The content must be the same after a clean shutdown and restart.
			closeStore(t, s)
			for name := range want {
				if err := logstoretest.VerifyPartitionDir(m, filepath.Join(dataDir, name), false); err != nil {
					t.Errorf("verify after close: %v", err)
				}
			}
			s = openGoldenStore(t, m, expiry)
			for _, l := range s.allLogs() {
				compareGolden(t, l, want[l.name()], "reopened "+left)
				compareIndexes(t, m, l, want[l.name()])
			}
		})
	}
}

func openGoldenStore(t *testing.T, fsys vfs.FS, expiry time.Duration) *Store {
	t.Helper()
	s := mustOpen(t, Options{Dir: dataDir, FS: fsys})
	keep := Config{ProducerIDExpiry: expiry}
	if _, err := s.OpenMetadataLog(keep); err != nil {
		t.Fatal(err)
	}
	err := s.Load(context.Background(), func(topic string, _ int32, id kafkaid.ID) (Config, PartitionDirAction) {
		if id == (kafkaid.ID{}) {
			t.Errorf("%s has no topic id", topic)
		}
		c := keep
		c.IndexIntervalBytes = map[string]int64{"segments": 1024, "transactions": 256}[topic]
		return c, KeepLog
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func compareGolden(t *testing.T, l *Log, want goldenLog, left string) {
	t.Helper()
	check := func(what string, got, want any) {
		t.Helper()
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s, %s: %s differs (-Kafka +ours)\n%s", left, l.name(), what, diff)
		}
	}
	if got := readAsGoldenBatches(t, l); l.topic == metadataTopic && len(got) < len(want.Batches) {
		// The Kafka run that produced the expected values appended more metadata records.
		want.Batches = want.Batches[:len(got)]
		want.End = want.Batches[len(got)-1].Last + 1
		want.Segments[0].Bytes = l.Size()
		want.Segments[0].Index = want.Segments[0].Index[:3]
		want.Segments[0].TimeIndex = want.Segments[0].TimeIndex[:4]
	}
	check("start", l.LocalStartOffset(), want.Start)
	check("end", l.EndOffset(), want.End)
	var epochs [][2]int64
	for _, e := range l.mu.epochs {
		epochs = append(epochs, [2]int64{int64(e.Epoch), e.Start})
	}
	// The Kafka run that produced the expected values added its own leader epoch at the end.
	if n := len(want.LeaderEpochs); n > len(epochs) && want.LeaderEpochs[n-1][1] == want.End {
		want.LeaderEpochs = want.LeaderEpochs[:n-1]
	}
	if len(want.Batches) > 0 || len(epochs) > 0 {
		check("leader epochs", epochs, want.LeaderEpochs)
	}
	if l.topic != metadataTopic {
		// Kafka drops the expired producers of a snapshot when it loads it. We leave them to the periodic check.
		ofKafka, expired := goldenProducers(want), time.Now().Add(-l.config.Load().ProducerIDExpiry)
		ours := slices.DeleteFunc(l.ProducerStates(), func(p producer.SnapshotEntry) bool {
			isKept := func(q producer.SnapshotEntry) bool { return q.ProducerID == p.ProducerID }
			return p.TxnFirst < 0 && p.TimestampMs < expired.UnixMilli() && !slices.ContainsFunc(ofKafka, isKept)
		})
		check("producers", ours, ofKafka)
	}
	check("batches", readAsGoldenBatches(t, l), readableGoldenBatches(want))
	var segments, wantSegments [][2]int64
	for _, s := range l.state.Load().segments {
		segments = append(segments, [2]int64{s.BaseOffset(), s.Size()})
	}
	for _, s := range want.Segments {
		wantSegments = append(wantSegments, [2]int64{s.Base, s.Bytes})
	}
	check("segments", segments, wantSegments)
	aborted, err := abortedTxns(l, l.LocalStartOffset(), math.MaxInt64)
	if err != nil {
		t.Error(err)
	}
	var wantAborted []producer.AbortedTxn
	for _, s := range want.Segments {
		for _, a := range s.Aborted {
			wantAborted = append(wantAborted, producer.AbortedTxn{ProducerID: a.ID, First: a.First, Last: a.Marker, LastStable: a.Stable})
		}
	}
	check("aborted transactions", aborted, wantAborted)
}

func goldenProducers(want goldenLog) []producer.SnapshotEntry {
	list := []producer.SnapshotEntry{}
	for _, p := range want.Producers {
		e := producer.SnapshotEntry{
			ProducerID: p.ID, Epoch: p.Epoch, LastSequence: -1, LastOffset: -1, OffsetDelta: p.Delta,
			TimestampMs: p.Timestamp, CoordinatorEpoch: p.Coordinator, TxnFirst: -1,
		}
		if p.LastSeq != nil {
			e.LastSequence, e.LastOffset = *p.LastSeq, *p.LastOffset
		}
		if p.TxnFirst != nil {
			e.TxnFirst = *p.TxnFirst
		}
		list = append(list, e)
	}
	return list
}

// readableGoldenBatches returns the batches of want without those below the log start offset, which are on disk but
// not readable.
func readableGoldenBatches(want goldenLog) []goldenBatch {
	var list []goldenBatch
	for _, b := range want.Batches {
		if b.Last >= want.Start {
			list = append(list, b)
		}
	}
	return list
}

func readAsGoldenBatches(t *testing.T, l *Log) []goldenBatch {
	t.Helper()
	var list []goldenBatch
	for b, err := range l.Batches(l.LocalStartOffset(), math.MaxInt64) {
		if err != nil {
			t.Fatal(err)
		}
		g := goldenBatch{
			Base: b.BaseOffset(), Last: b.LastOffset(), Bytes: int64(len(b)), Epoch: b.LeaderEpoch(),
			CRC: b.CRC(), Max: b.MaxTimestamp(), Count: b.RecordCount(), Records: []goldenRecord{},
		}
		// Look up the position separately, so that the index is tested too.
		span, err := readSpan(l, max(g.Base, l.LocalStartOffset()), len(b), ToEnd)
		if err != nil {
			t.Fatal(err)
		}
		g.Segment, g.Position = spanStart(span).Segment, spanStart(span).Position
		span.Release()
		it := b.Records(1 << 20)
		for it.Next() {
			r := goldenRecord{Offset: it.Offset(), Timestamp: it.Timestamp()}
			if k := it.Record().Key; k != nil {
				s := base64.StdEncoding.EncodeToString(k)
				r.Key = &s
			}
			if v := it.Record().Value; v != nil {
				sum := sha256.Sum256(v)
				s := hex.EncodeToString(sum[:])
				r.Value = &s
			}
			g.Records = append(g.Records, r)
		}
		if it.Err() != nil {
			t.Fatal(it.Err())
		}
		it.Close()
		list = append(list, g)
	}
	return list
}

// compareIndexes compares every entry of the offset and time indexes with Kafka's entries.
func compareIndexes(t *testing.T, fsys vfs.FS, l *Log, want goldenLog) {
	t.Helper()
	forEachEntry := func(base int64, suffix string, size int, visit func(entry []byte)) error {
		data, err := vfs.ReadFile(fsys, filepath.Join(l.Dir(), logfiles.FileName(base, suffix)))
		for ; len(data) >= size; data = data[size:] {
			visit(data[:size])
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	for _, s := range want.Segments {
		if l.name() == "__cluster_metadata-0" && len(s.TimeIndex) == 0 {
			continue // Kafka 4.4 leaves these indexes preallocated, so the test data does not have them.
		}
		got := goldenSegment{Index: [][2]int64{}, TimeIndex: [][2]int64{}}
		err := errors.Join(
			forEachEntry(s.Base, ".index", 8, func(e []byte) {
				got.Index = append(got.Index, [2]int64{s.Base + int64(binary.BigEndian.Uint32(e)), int64(binary.BigEndian.Uint32(e[4:]))})
			}),
			forEachEntry(s.Base, ".timeindex", 12, func(e []byte) {
				got.TimeIndex = append(got.TimeIndex, [2]int64{int64(binary.BigEndian.Uint64(e)), s.Base + int64(binary.BigEndian.Uint32(e[8:]))})
			}))
		if err != nil {
			t.Error(err)
		}
		if diff := cmp.Diff(s.Index, got.Index); diff != "" {
			t.Errorf("%s, segment %d: index differs\n%s", l.name(), s.Base, diff)
		}
		if diff := cmp.Diff(s.TimeIndex, got.TimeIndex); diff != "" {
			t.Errorf("%s, segment %d: time index differs\n%s", l.name(), s.Base, diff)
		}
	}
}

// copyTree copies the real directory from to the path under in another file system.
func copyTree(t *testing.T, to vfs.FS, from, under string) {
	t.Helper()
	err := filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := filepath.Join(under, strings.TrimPrefix(path, from))
		if d.IsDir() {
			return to.MkdirAll(target, 0o755)
		}
		bytes, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return vfs.WriteFileAtomic(to, target, bytes)
	})
	if err != nil {
		t.Fatal(err)
	}
}
