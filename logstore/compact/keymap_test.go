package compact

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// The hashes are from `openssl mac -cipher AES-128-CBC -macopt hexkey:2b7e151628aed2a6abf7158809cf4f3c CMAC`.
func TestKeyHashIsAESCMAC(t *testing.T) {
	h := newKeyHasher([16]byte{0x2b, 0x7e, 0x15, 0x16, 0x28, 0xae, 0xd2, 0xa6, 0xab, 0xf7, 0x15, 0x88, 0x09, 0xcf, 0x4f, 0x3c})
	for size, want := range map[int]string{
		0:    "bb1d6929e95937287fa37d129b756746",
		1:    "2beceaa81bbd0f09a26bc4ad28b7dd18",
		15:   "ca408858080e7bd3b33d01bacf371965",
		16:   "5c7efb43900da87c2b8d87ee066d791b",
		17:   "039b5275a5bb111e9d2daf0c79442ea1",
		32:   "e9085e5b1ceb861cd00b0bf72ff5111b",
		255:  "38da0104484ca0942fdd36fd9af8e7fe",
		256:  "f2c95aa3d61f60b078b7dc52940891e3",
		257:  "3a0b3dec5455473a49fc80715ed6e67d",
		512:  "3e66fc2695251b5fd740e15346de6cd4",
		1000: "590e73ec3e85ecde24219896f51d368b",
	} {
		key := make([]byte, size)
		for i := range key {
			key[i] = byte(i % 251)
		}
		for _, writeBytes := range []int{1, 100, 256, 1000} {
			h.reset()
			for part := range slices.Chunk(key, writeBytes) {
				h.Write(part)
			}
			var got [16]byte
			if writeKeyHash(got[:], h.sum()); hex.EncodeToString(got[:]) != want {
				t.Errorf("%d bytes in writes of %d have the hash %x, want %s", size, writeBytes, got, want)
			}
		}
	}
}

// Many of the hashes have the same home, and some runs of slots wrap around.
func TestKeyTableIsAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table, model := newKeyTable(16*slotBytes, 0.95, allocateOnHeap), map[keyHash]int64{}
		for offset := range int64(60) {
			h := keyHash{rapid.Uint64Range(0, 15).Draw(t, "home") << 60, rapid.Uint64Range(0, 3).Draw(t, "rest")}
			want, isKnown := model[h]
			if !isKnown {
				want = -1
			}
			previous, ok := table.put(h, offset)
			if previous != want || ok != (isKnown || len(model) < 15) {
				t.Fatalf("with %d keys, put returns %d and %v, want %d", len(model), previous, ok, want)
			} else if ok {
				model[h] = offset
			}
			for h, want := range model {
				if got := table.get(h); got != want {
					t.Fatalf("%x has the offset %d, want %d", h, got, want)
				}
			}
		}
	})
}

// addAllKeys runs all passes over a log.
func addAllKeys(keys *OffsetMap, log []batch.Batch) error {
	for _, b := range log {
		if ok, err := keys.AddKeysFromBatch(b); !ok {
			return err
		}
	}
	for {
		if _, ok, err := keys.BeginNextPass(); !ok {
			return err
		}
		for _, b := range log {
			if err := keys.AddDeferredKeys(b); err != nil {
				return err
			}
		}
	}
}

// The filter removes exactly the records that a later one in the map's range supersedes, whatever part of the log the bitmaps cover.
func TestSmallMapKeepsTheLatestRecords(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var log []batch.Batch
		var end int64
		keyAt := map[int64]string{}
		for range rapid.IntRange(1, 8).Draw(t, "batches") {
			end += rapid.Int64Range(0, 3).Draw(t, "gap")
			recs := make([]keyValue, rapid.SampledFrom([]int{1, 2, 7, chunkRecords, chunkRecords + 1}).Draw(t, "records"))
			for i := range recs {
				recs[i] = keyValue{fmt.Sprint(rapid.IntRange(0, 60).Draw(t, "key")), "x"}
				keyAt[end+int64(i)] = recs[i].key
			}
			log, end = append(log, batchAt(end, 0, recs...)), end+int64(len(recs))
		}
		start, slots := rapid.SampledFrom([]int64{0, 0, end / 3}).Draw(t, "start"), rapid.Int64Range(2, 80).Draw(t, "slots")
		keys := NewOffsetMap(start, slots*slotBytes, 0.9, [16]byte{1}, allocateOnHeap)
		keys.TrackOffsets(0, end)
		if err := addAllKeys(keys, log); err != nil || keys.IsFull() && start == 0 && end <= 12*slots {
			t.Fatalf("the map ends at %d of %d: %v", keys.NextOffsetToScan(), end, err)
		}
		latest := map[string]int64{}
		for offset, key := range keyAt {
			if start <= offset && offset < keys.NextOffsetToScan() {
				latest[key] = max(latest[key], offset)
			}
		}
		var got, want []int64
		for offset := range end {
			if key, ok := keyAt[offset]; ok && offset >= latest[key] {
				want = append(want, offset)
			}
		}
		f := NewRecordFilter(keys, t0, time.Hour, nil, end)
		for _, b := range log {
			kept, err := f.CompactBatch(b)
			if err != nil {
				t.Fatal(err)
			} else if kept.Batch == nil {
				continue
			}
			for s := kept.Batch.NewRecordScanner(); s.Next(nil); {
				got = append(got, s.Offset())
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatal(diff)
		}
	})
}

func TestPassWithoutProgressFails(t *testing.T) {
	keys := NewOffsetMap(0, 1, 0.9, [16]byte{1}, allocateOnHeap)
	keys.TrackOffsets(0, 2)
	_, err := keys.AddKeysFromBatch(batchAt(0, 0, keyValue{"a", "x"}, keyValue{"b", "x"}))
	from, ok, passErr := keys.BeginNextPass()
	if err := errors.Join(err, passErr); from != 1 || !ok || err != nil {
		t.Fatalf("the second pass begins at %d: %v, %v", from, ok, err)
	}
	if _, ok, err := keys.BeginNextPass(); ok || err == nil {
		t.Error("a third pass begins at the same record")
	}
}
