package remote

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func oneBatch(offset int64) []byte {
	b := batch.NewBuilder(batch.DefaultHeaderFields(offset, 0))
	b.Append(1, nil, []byte("value"))
	return b.Build()
}

func TestLargeAuxIsRead(t *testing.T) {
	f, e := Folder{Store: objectstore.NewMem()}, manifest.Entry{End: 1, SizeBytes: 1}
	data := (&manifest.Aux{Entry: e, Blocks: []manifest.Block{{End: 1, SizeBytes: 1}}, Producers: make([]byte, objectstore.MaxToEndBytes)}).Encode()
	for _, want := range []error{nil, manifest.ErrCorrupt} {
		f.put(t.Context(), e.AuxKey(), data)
		if _, err := f.Aux(t.Context(), e); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		data[len(data)/2]++
	}
}

// FuzzFolder checks that no objects with right checksums make a reader, a leader or an import panic or run for ever.
func FuzzFolder(f *testing.F) {
	version, block := manifest.Version{Number: 1}, oneBatch(0)
	first := manifest.Entry{End: 1, SizeBytes: int64(len(block))}
	second := manifest.Entry{Base: 1, End: 2, SizeBytes: first.SizeBytes, ID: manifest.ObjectID{Random: 1}}
	auxOf := func(e manifest.Entry) []byte {
		return (&manifest.Aux{
			Entry: e, Blocks: []manifest.Block{{End: e.End, SizeBytes: int32(len(block))}}, Aborted: []producer.AbortedTxn{{ProducerID: 1}}, Producers: producer.EncodeSnapshot(nil),
		}).Encode()
	}
	list := &manifest.Manifest{Version: version, End: 2, Epochs: []manifest.Epoch{{}}, Trims: []manifest.Trim{{}}, Pages: []manifest.Entry{first}, Entries: []manifest.Entry{second}}
	open := func(object []byte) []byte { return object[:len(object)-4] }
	seal := func(data []byte) []byte {
		return binary.BigEndian.AppendUint32(slices.Clone(data), manifest.Checksum(data))
	}
	f.Add(open(list.Encode()), open(manifest.EncodePage([]manifest.Entry{first})), open(auxOf(first)), open(auxOf(second)), block)
	f.Fuzz(func(t *testing.T, list, page, firstAux, secondAux, block []byte) {
		ctx, folder := t.Context(), Folder{Store: objectstore.NewMem()}
		folder.put(ctx, version.Key(), seal(list))
		folder.put(ctx, first.PageKey(), seal(page))
		for e, data := range map[manifest.Entry][]byte{first: seal(firstAux), second: seal(secondAux)} {
			if aux, err := manifest.DecodeAux(e, data); err == nil {
				aux.Blocks[0].CRC = manifest.Checksum(block)
				data = aux.Encode()
			}
			folder.put(ctx, e.AuxKey(), data)
			folder.put(ctx, e.LogKey(), block)
		}
		var loads []func(context.Context)
		cache := NewCache(CacheOptions{Now: time.Now, Start: func(load func(context.Context)) { loads = append(loads, load) }})
		cache.SetLimits(64<<20, 10)
		r := NewReader(folder, cache, func() {})
		for range 6 {
			for from := range int64(3) {
				r.Read(from, 3, math.MaxInt32, true)
				r.OffsetByTime(from, 3, 0)
				r.MaxTimestamp(from, 3)
			}
			for ; len(loads) > 0; loads = loads[1:] {
				loads[0](ctx)
			}
		}

		folder.Import(ctx, Import{
			Fetch: func(_ context.Context, offset int64) ([]byte, error) { return oneBatch(offset), nil }, LeaderEpoch: 1, End: 4, HighWatermark: 4,
			EpochEnd: func(context.Context, int32) (int32, int64, error) { return 0, 0, nil }, OnConfirmed: func(manifest.Entry, int64) {},
		})
		folder.put(ctx, version.Key(), seal(list))
		w := manifest.NewWriter(manifest.Term{Generation: 1}, rand.New(rand.NewPCG(1, 2)))
		facts := manifest.Facts{LocalStart: 2, End: 3, Epochs: []manifest.Epoch{{}}}
		for now := range int64(30) {
			facts.Start = w.Start(now<<20, facts)
			if task := w.Next(now<<20, facts); task.Kind != manifest.None {
				w.Done(now<<20, folder.Do(ctx, task, nil, time.Now()))
			}
		}
	})
}
