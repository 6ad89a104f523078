package checkpoint

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestOffsetsGolden(t *testing.T) {
	want := []PartitionOffset{{"payments", 0, 42}, {"payments", 10, 1 << 40}, {"a.b-c_d", 0, 0}}
	const golden = "0\n3\npayments 0 42\npayments 10 1099511627776\na.b-c_d 0 0\n"
	if diff := cmp.Diff(golden, string(EncodeOffsets(want))); diff != "" {
		t.Errorf("EncodeOffsets (-want +got):\n%s", diff)
	}
	got, err := DecodeOffsets([]byte(golden))
	mustDo(t, err)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("DecodeOffsets (-want +got):\n%s", diff)
	}
	if got := string(EncodeOffsets(nil)); got != "0\n0\n" {
		t.Errorf("no entries: %q", got)
	}
}

func TestDecodeOffsets(t *testing.T) {
	for name, tc := range map[string]struct {
		in      string
		want    []PartitionOffset
		wantErr string
	}{
		"empty file":               {"", nil, ""},
		"version alone":            {"0\n", nil, ""},
		"no entries":               {"0\n0\n", nil, ""},
		"no end of line":           {"0\n1\nt 0 5", []PartitionOffset{{"t", 0, 5}}, ""},
		"ends of lines of Windows": {"0\r\n1\r\nt 0 5\r\n", []PartitionOffset{{"t", 0, 5}}, ""},
		"more blanks":              {"0\n1\nt  0\t5 \n", []PartitionOffset{{"t", 0, 5}}, ""},
		"twice":                    {"0\n2\nt 0 5\nt 0 6\n", []PartitionOffset{{"t", 0, 5}, {"t", 0, 6}}, ""},
		"other version":            {"1\n0\n", nil, "dir/f has version 1, the newest known here is 0: it was written by a newer release, use that one"},
		"no version":               {"x\n0\n", nil, `damaged file dir/f, line 1 "x": the version is not a number from 0 on`},
		"empty version":            {"\n0\n", nil, `damaged file dir/f, line 1 "": the version is not a number from 0 on`},
		"no count":                 {"0\nx\n", nil, `damaged file dir/f, line 2 "x": the count of entries is not a number from 0 on`},
		"negative count":           {"0\n-1\n", nil, `damaged file dir/f, line 2 "-1": the count of entries is not a number from 0 on`},
		"too few":                  {"0\n2\nt 0 5\n", nil, "damaged file dir/f: 1 entries, the second line says 2"},
		"too many":                 {"0\n1\nt 0 5\nt 1 5\n", nil, "damaged file dir/f: 2 entries, the second line says 1"},
		"field missing":            {"0\n1\nt 5\n", nil, `damaged file dir/f, line 3 "t 5": 2 fields, want 3`},
		"blank before":             {"0\n1\n t 0 5\n", nil, `damaged file dir/f, line 3 " t 0 5": 3 fields, want 3`},
		"empty line":               {"0\n1\nt 0 5\n\n", nil, `damaged file dir/f, line 4 "": 0 fields, want 3`},
		"partition no number":      {"0\n1\nt x 5\n", nil, `damaged file dir/f, line 3 "t x 5": the partition is not a number from 0 on`},
		"partition too large":      {"0\n1\nt 2147483648 5\n", nil, `damaged file dir/f, line 3 "t 2147483648 5": the partition is not a number from 0 on`},
		"offset no number":         {"0\n1\nt 0 5x\n", nil, `damaged file dir/f, line 3 "t 0 5x": the offset is not a number`},
		"zeros after a crash":      {string(make([]byte, 200)), nil, "damaged file dir/f, line 1 \"" + string(bytes.Repeat([]byte(`\x00`), 80)) + `...": the version is not a number from 0 on`},
	} {
		t.Run(name, func(t *testing.T) {
			m := vfs.NewMemFS()
			path := filepath.Join("dir", "f")
			mustDo(t, m.MkdirAll("dir", 0o755))
			mustDo(t, vfs.WriteFileAtomic(m, path, []byte(tc.in)))
			got, err := ReadOffsets(m, path)
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(tc.wantErr, errorText(err)); diff != "" {
				t.Errorf("error (-want +got):\n%s", diff)
			}
			checkErrorType(t, err)
		})
	}
}

func mustDo(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// checkErrorType fails the test unless err is nil, a CorruptFileError or an UnknownVersionError.
func checkErrorType(t *testing.T, err error) {
	t.Helper()
	_, corruption := errors.AsType[*CorruptFileError](err)
	_, version := errors.AsType[*UnknownVersionError](err)
	if err != nil && !corruption && !version {
		t.Errorf("unnamed error %T: %v", err, err)
	}
}

func TestOffsetsOnDisk(t *testing.T) {
	m := vfs.NewMemFS()
	f := vfs.NewFaultFS(m)
	got, err := ReadOffsets(f, HighWatermarks)
	if got != nil || err != nil {
		t.Errorf("missing file: %v, %v", got, err)
	}
	f.StartTrace("")
	want := []PartitionOffset{{"t", 0, 5}}
	mustDo(t, vfs.WriteFileAtomic(f, HighWatermarks, EncodeOffsets(want)))
	const trace = `open replication-offset-checkpoint.tmp create truncate
write replication-offset-checkpoint.tmp 0+10
sync replication-offset-checkpoint.tmp
rename replication-offset-checkpoint.tmp -> replication-offset-checkpoint
syncdir .
`
	if diff := cmp.Diff(trace, f.DrainTrace()); diff != "" {
		t.Errorf("calls (-want +got):\n%s", diff)
	}
	got, err = ReadOffsets(f, HighWatermarks)
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("%v (-want +got):\n%s", err, diff)
	}
	f.AddRule(vfs.FaultRule{Op: vfs.OpRead, Err: os.ErrPermission})
	if _, err := ReadOffsets(f, HighWatermarks); !errors.Is(err, os.ErrPermission) {
		t.Errorf("unreadable file: %v", err)
	}
}

// FuzzDecodeOffsets checks that DecodeOffsets returns one of this package's error types, or entries
// that survive a round trip.
func FuzzDecodeOffsets(f *testing.F) {
	f.Add([]byte("0\n2\npayments 0 42\npayments 10 1099511627776\n"))
	f.Add([]byte("0\r\n1\r\nt  0\t-5 "))
	f.Fuzz(func(t *testing.T, in []byte) {
		offsets, err := DecodeOffsets(in)
		checkErrorType(t, err)
		if err != nil {
			return
		}
		again, err := DecodeOffsets(EncodeOffsets(offsets))
		if diff := cmp.Diff(offsets, again); diff != "" || err != nil {
			t.Fatalf("%v (-first +again):\n%s", err, diff)
		}
	})
}

// A file without the checksum says that Apache Kafka has run, and the store then gives up its seals and its write-ahead log.
func TestFlippedBitDoesNotHideTheChecksum(t *testing.T) {
	disk, offsets := vfs.NewMemFS(), []PartitionOffset{{"a", 0, 78}, {"b", 1, 9}}
	if err := WriteCheckedOffsets(disk, "/f", offsets, new([]byte)); err != nil {
		t.Fatal(err)
	}
	content, _ := vfs.ReadFile(disk, "/f")
	for bit := range 8 * len(content) {
		flipped := slices.Clone(content)
		flipped[bit/8] ^= 1 << (bit % 8)
		if err := vfs.WriteFileAtomic(disk, "/f", flipped); err != nil {
			t.Fatal(err)
		}
		if got, hasChecksum, err := ReadCheckedOffsets(disk, "/f"); err == nil && (!hasChecksum || !slices.Equal(got, offsets)) {
			t.Errorf("%q is read as %v; with the checksum: %v", flipped, got, hasChecksum)
		}
	}
}
