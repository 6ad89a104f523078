package producer

import (
	stdcmp "cmp"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// kafkaDirs holds data directories that Apache Kafka wrote. Its README describes them.
const kafkaDirs = "../testdata/kafka-4.2"

// kafkaFiles lists the files below dir whose names match a pattern, in order.
func kafkaFiles(t *testing.T, dir, pattern string) (paths []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if ok, _ := filepath.Match(pattern, filepath.Base(path)); ok {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// offsetInFileName returns the offset in the name of a segment or snapshot file.
func offsetInFileName(t *testing.T, path string) int64 {
	t.Helper()
	name, _, _ := strings.Cut(filepath.Base(path), ".")
	n, err := strconv.ParseInt(name, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestKafkaSnapshots(t *testing.T) {
	entries := 0
	for _, path := range kafkaFiles(t, kafkaDirs, "*.snapshot") {
		b := readFile(t, path)
		list, err := DecodeSnapshot(b)
		if _, corrupt := errors.AsType[*CorruptSnapshotError](err); corrupt && strings.Contains(path, "torn/transactions-0") {
			continue // It was corrupt on purpose.
		}
		if err != nil {
			t.Errorf("%s: %v", path, err)
			continue
		}
		entries += len(list)
		if diff := cmp.Diff(hex.Dump(b), hex.Dump(EncodeSnapshot(list))); diff != "" {
			t.Errorf("%s (-Kafka +ours):\n%s", path, diff)
		}
	}
	if entries == 0 {
		t.Error("no producers found")
	}
}

func TestKafkaTransactionIndexes(t *testing.T) {
	entries := 0
	for _, path := range kafkaFiles(t, kafkaDirs, "*.txnindex") {
		b := readFile(t, path)
		list, err := DecodeTxnIndex(b, offsetInFileName(t, path))
		if err != nil {
			t.Errorf("%s: %v", path, err)
			continue
		}
		entries += len(list)
		var again []byte
		for _, a := range list {
			again = AppendAbortedTxn(again, a)
		}
		if diff := cmp.Diff(hex.Dump(b), hex.Dump(again)); diff != "" {
			t.Errorf("%s (-Kafka +ours):\n%s", path, diff)
		}
	}
	if entries == 0 {
		t.Error("no aborted transactions found")
	}
}

// TestReplayOfKafkaLogs applies logs that Apache Kafka wrote to a StateManager. The producers must
// equal those of each Kafka snapshot at its offset, and the aborted transactions must equal Kafka's
// transaction indexes.
func TestReplayOfKafkaLogs(t *testing.T) {
	for _, dir := range []string{"clean", "killed"} {
		for _, topic := range []string{"transactions-0", "idempotent-0", "segments-0", "codecs-0"} {
			t.Run(dir+"/"+topic, func(t *testing.T) { replayKafkaLog(t, filepath.Join(kafkaDirs, dir, topic)) })
		}
	}
}

func replayKafkaLog(t *testing.T, dir string) {
	snapshots := map[int64][]SnapshotEntry{}
	for _, path := range kafkaFiles(t, dir, "*.snapshot") {
		list, err := DecodeSnapshot(readFile(t, path))
		if err != nil {
			t.Fatal(err)
		}
		slices.SortFunc(list, func(a, b SnapshotEntry) int { return stdcmp.Compare(a.ProducerID, b.ProducerID) })
		snapshots[offsetInFileName(t, path)] = list
	}
	s, compared := New(expiry), 0
	compare := func(offset int64) {
		want, ok := snapshots[offset]
		if !ok {
			return
		}
		compared++
		if diff := cmp.Diff(want, s.ListProducers()); diff != "" {
			t.Errorf("at %d (-Kafka +ours):\n%s", offset, diff)
		}
	}
	for _, path := range kafkaFiles(t, dir, "*.log") {
		aborted := []AbortedTxn{}
		for rest := readFile(t, path); len(rest) > 0 && !isAllZeros(rest); {
			var b batch.Batch
			var err error
			if b, rest, err = batch.ParseFirstBatch(rest); err != nil {
				t.Fatal(err)
			}
			compare(b.BaseOffset())
			if done := s.ApplyBatch(b, parseMarker(t, b)); done != nil && done.Aborted {
				aborted = append(aborted, done.ToAbortedTxn())
			}
			if err := s.checkInvariants(); err != nil {
				t.Fatal(err)
			}
		}
		index, err := os.ReadFile(strings.TrimSuffix(path, ".log") + ".txnindex")
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
		want, err := DecodeTxnIndex(index, offsetInFileName(t, path))
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, aborted); diff != "" {
			t.Errorf("%s: aborted (-Kafka +ours):\n%s", path, diff)
		}
	}
	compare(s.AppliedEndOffset())
	if compared == 0 || compared != len(snapshots) {
		t.Errorf("compared %d of %d snapshots", compared, len(snapshots))
	}
}

// isAllZeros reports whether b has only zero bytes, as the preallocated end of a segment does.
func isAllZeros(b []byte) bool { return !slices.ContainsFunc(b, func(c byte) bool { return c != 0 }) }

func parseMarker(t *testing.T, b batch.Batch) *TxnMarker {
	t.Helper()
	if !b.IsControl() || b.ProducerID() < 0 {
		return nil
	}
	it := b.Records(1 << 10)
	defer it.Close()
	if !it.Next() {
		t.Fatalf("empty marker at %d: %v", b.BaseOffset(), it.Err())
	}
	kind, _ := batch.ParseControlType(it.Record().Key)
	epoch, ok := batch.ParseEndTxnMarker(it.Record().Value)
	if !ok {
		t.Fatalf("no marker at %d", b.BaseOffset())
	}
	return &TxnMarker{Abort: kind == batch.ControlAbort, CoordinatorEpoch: epoch}
}
