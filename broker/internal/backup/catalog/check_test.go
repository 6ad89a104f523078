package catalog

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func zipped(text string) []byte {
	var out bytes.Buffer
	zip, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	zip.Write([]byte(text))
	zip.Close()
	return out.Bytes()
}

var fullName = Name{Ms: noon.UnixMilli(), Consistent: true, Full: true}

// pointWith returns the text of a full restore point with one partition.
func pointWith(partition string) string {
	return fmt.Sprintf(`{"version":1,"name":"%v","metadata":{},"partitions":{"AQAAAAAAAAAAAAAAAAAAAA/0":{%s}}}`, fullName, partition)
}

func TestBombTakesNoMemory(t *testing.T) {
	for name, stored := range map[string][]byte{
		"spaces":        bytes.Repeat(zipped(strings.Repeat(" ", 1<<20)), 150),
		"a long string": append(zipped(`{"trouble":"`), bytes.Repeat(zipped(strings.Repeat("a", 1<<20)), 150)...),
		"empty extents": zipped(pointWith(`"extents":[{}` + strings.Repeat(",{}", 1<<20) + "]")),
		"wrong extents": zipped(pointWith(`"extents":[0` + strings.Repeat(",0", 1<<20) + "]")),
		"brackets":      zipped(`{"a":` + strings.Repeat("[", 1<<20)),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Decode(fullName, stored)
		if runtime.ReadMemStats(&after); !errors.Is(err, ErrCorrupt) || after.TotalAlloc-before.TotalAlloc > 4<<20 {
			t.Errorf("%s: %d bytes took %d bytes of memory: %v", name, len(stored), after.TotalAlloc-before.TotalAlloc, err)
		}
	}
}

func TestEachSoundRestorePointCanBeRead(t *testing.T) {
	slow.Test(t)
	idle := &RestorePoint{Name: fullName, Metadata: new(Metadata), Partitions: map[ID]Partition{}}
	for i := range int32(100_000) {
		idle.Partitions[ID{Index: i}] = Partition{}
	}
	stored := idle.Encode(nil)
	text, err := CheckSize(bytes.NewReader(stored), int64(len(stored)))
	if err != nil || text < 10*int64(len(stored)) { // Earlier trees have always compressed as much.
		t.Errorf("a restore point of idle partitions has %d bytes, and %d unpacked: %v", len(stored), text, err)
	}
	dull := &RestorePoint{Name: fullName, Metadata: &Metadata{Records: [][]byte{make([]byte, 10<<20)}}}
	if _, err := Decode(fullName, dull.Encode(nil)); err != nil {
		t.Error(err)
	}
}

func TestNamesAndNumbersAreChecked(t *testing.T) {
	for fields, valid := range map[string]bool{
		`"extents":[{"end":1,"pack":"p","size":1}]`:                                true,
		`"extents":[{"end":1}]`:                                                    true,
		`"extents":[{"end":1,"pack":"../../cluster","size":1}]`:                    false,
		`"extents":[{"end":1,"size":1}]`:                                           false,
		`"extents":[{"end":1,"pack":"p","size":1099511627776}]`:                    false,
		`"extents":[{"end":1,"pack":"p","size":1,"position":-1}]`:                  false,
		`"extents":[{"end":1,"pack":"p","size":1,"position":9223372036854775807}]`: false,
		`"extents":[{"base":-5,"end":1}]`:                                          false,
		`"extents":[{"end":9223372036854775807}]`:                                  false,
		`"start":9223372036854775807`:                                              false,
		`"high_watermark":-1`:                                                      false,
		`"leader_epoch":-2`:                                                        false,
	} {
		if _, err := Decode(fullName, zipped(pointWith(fields))); (err == nil) != valid {
			t.Errorf("%s: got %v", fields, err)
		}
	}
}

// FuzzRestorePoint checks that a leader can go on from each pair of restore points that it accepts, and that it can read its own restore point again.
func FuzzRestorePoint(f *testing.F) {
	golden, _ := os.ReadFile("testdata/cuts.json")
	points := strings.Split(string(golden), "\n")
	f.Add(points[0], points[1])
	f.Fuzz(func(t *testing.T, full, diff string) {
		var point *RestorePoint
		for _, text := range []string{full, diff} {
			_, rest, _ := strings.Cut(text, `"name":"`)
			rest, _, _ = strings.Cut(rest, `"`)
			name, ok := ParseName(rest)
			o, err := Decode(name, zipped(text))
			if !ok || err != nil {
				return
			}
			if point, err = o.Apply(point); err != nil {
				return
			}
		}
		c := New(point)
		_, next := round(c, noon, Note{End: 30, Epochs: []EpochStart{{}}}, Cleaning{})
		c.Upkeep(DefaultLimits)
		c.DropLost(Inventory{Stored: c.Packs()})
		next.Name, next.Metadata, next.Trouble = fullName, point.Metadata, ""
		if _, err := Decode(fullName, next.Encode(nil)); err != nil {
			t.Error(err)
		}
	})
}

// FuzzListing checks that each key that counts as a restore point or a restore is the key of that restore point or restore.
func FuzzListing(f *testing.F) {
	f.Add(fullName.Key())
	f.Add(RestoreMarker{Generation: 1, From: fullName, Node: 2}.Key())
	f.Add(RestoreMarker{Generation: -1, From: fullName}.Key())
	f.Fuzz(func(t *testing.T, key string) {
		l := ParseListing([]string{key})
		if g := l.Generation(); g < 0 || g > 9999 || len(l.Points) > 0 && !strings.HasSuffix(key, l.Points[0].String()) {
			t.Errorf("got %+v", l)
		}
	})
}

// FuzzRestoreNote checks that a note is accepted only in the form in which a restore writes it.
func FuzzRestoreNote(f *testing.F) {
	f.Add("gen0001-id true")
	f.Fuzz(func(t *testing.T, fields string) {
		text := fmt.Appendf(nil, "%s %08x\n", fields, Checksum([]byte(fields)))
		if note, ok := DecodeRestoreNote(text); ok && !bytes.Equal(note.Encode(), text) {
			t.Errorf("got %+v", note)
		}
	})
}
