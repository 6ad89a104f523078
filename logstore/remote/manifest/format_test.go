package manifest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/logstore/producer"
)

var (
	goldenEntry    = Entry{400, 500, 2000, 1700000000000, 1700000005000, ObjectID{Term{1, 7}, 171}}
	goldenManifest = &Manifest{
		Version: Version{Term{1, 7}, 3}, Start: 120, End: 500, Deleted: 100, Epochs: []Epoch{{5, 0}, {7, 450}}, Trims: []Trim{{120, 1700000009000}},
		Pages: []Entry{{0, 400, 8000, 1690000000000, 1690000005000, ObjectID{Term{1, 5}, 205}}}, Entries: []Entry{goldenEntry},
	}
	goldenLate = &Manifest{Version: goldenManifest.Version, End: 500, Entries: []Entry{goldenEntry}, LateAborts: []LateAbort{{9, 480, 500}}}
	goldenAux  = &Aux{
		Entry: goldenEntry, Blocks: []Block{{500, 1700000000000, 0, 2000, 305419896}},
		Aborted: []producer.AbortedTxn{{ProducerID: 9, First: 490, Last: 510, LastStable: 511}}, Producers: producer.EncodeSnapshot(nil),
	}
)

var formats = map[string]struct {
	want    any
	encoded []byte
	decode  func([]byte) (any, error)
}{
	"bucket-ledger.hex": {goldenManifest, goldenManifest.Encode(), func(b []byte) (any, error) { return Decode(goldenManifest.Version, b) }},
	"bucket-late.hex":   {goldenLate, goldenLate.Encode(), func(b []byte) (any, error) { return Decode(goldenLate.Version, b) }},
	"bucket-page.hex":   {[]Entry{goldenEntry}, EncodePage([]Entry{goldenEntry}), func(b []byte) (any, error) { return DecodePage(goldenEntry, b) }},
	"bucket-aux.hex":    {goldenAux, goldenAux.Encode(), func(b []byte) (any, error) { return DecodeAux(goldenEntry, b) }},
}

func TestGoldenFiles(t *testing.T) {
	for name, f := range formats {
		golden := formattest.ReadGoldenFile(t, name).Bytes()
		got, err := f.decode(golden)
		if diff := cmp.Diff(f.want, got); err != nil || diff != "" || !bytes.Equal(f.encoded, golden) {
			t.Errorf("%s: %v\n%s\nencoded as %x", name, err, diff, f.encoded)
		}
		for i := range golden {
			flipped := slices.Clone(golden)
			flipped[i] ^= 1
			_, cutErr := f.decode(golden[:i])
			if _, err := f.decode(flipped); !errors.Is(err, ErrCorrupt) || !errors.Is(cutErr, ErrCorrupt) {
				t.Errorf("%s, byte %d: a flipped bit gives %v, and a cut %v", name, i, err, cutErr)
			}
		}
	}
}

func withChecksum(data []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clip(data), Checksum(data))
}

func TestNewerFormatIsNotCalledCorrupt(t *testing.T) {
	data := goldenManifest.Encode()
	data[headBytes-1] = manifestVersion + 1
	if _, err := Decode(goldenManifest.Version, withChecksum(data[:len(data)-4])); err == nil || errors.Is(err, ErrCorrupt) || strings.Contains(err.Error(), "delete") {
		t.Errorf("got %v", err)
	}
}

// Release 0.3.0 wrote version 1 with the list of late aborts, and the earlier ones without it.
func TestBothLayoutsOfVersionOne(t *testing.T) {
	for name, c := range map[string]struct {
		want     *Manifest
		version  byte
		cutBytes int
	}{
		"no list":                {goldenManifest, 1, 4},
		"an empty list":          {goldenManifest, 1, 0},
		"a late abort":           {goldenLate, 1, 0},
		"half of a count":        {nil, 1, 2},
		"version 2 needs a list": {nil, 2, 4},
	} {
		data := goldenManifest.Encode()
		if c.want != nil {
			data = c.want.Encode()
		}
		data[headBytes-1] = c.version
		got, err := Decode(goldenManifest.Version, withChecksum(data[:len(data)-4-c.cutBytes]))
		if c.want == nil && !errors.Is(err, ErrCorrupt) || c.want != nil && (err != nil || !cmp.Equal(c.want, got)) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}

// FuzzDecode checks that no object with a right checksum causes a panic.
func FuzzDecode(f *testing.F) {
	for _, format := range formats {
		f.Add(format.encoded[:len(format.encoded)-4])
	}
	f.Fuzz(func(_ *testing.T, data []byte) {
		for _, format := range formats {
			format.decode(withChecksum(data))
		}
	})
}

func TestKeys(t *testing.T) {
	newestFirst := []Version{{Term{1, 0}, 0}, {Term{0, 16}, 17}, {Term{0, 16}, 2}, {Term{0, 16}, 0}, {Term{0, 9}, 1 << 50}}
	var keys []string
	for _, v := range newestFirst {
		if got, ok := ParseVersion(v.Key()); !ok || got != v {
			t.Errorf("%s is parsed as %v", v.Key(), got)
		}
		keys = append(keys, v.Key())
	}
	if v, _ := Newest(keys); !slices.IsSorted(keys) || v != newestFirst[1] {
		t.Errorf("the newest ledger of %v is %v", keys, v)
	}
	if key := goldenEntry.LogKey(); key != "00000000000000000400.1-7-00000000000000ab.log" {
		t.Errorf("got %s", key)
	}
	for key, want := range map[string]bool{goldenEntry.AuxKey(): true, goldenEntry.PageKey(): true, goldenEntry.LogKey() + ".bak": false, "notes": false} {
		if id, ok := ParseObjectID(key); ok != want || ok && id != goldenEntry.ID {
			t.Errorf("%s has the id %v, %v", key, id, ok)
		}
	}
}
