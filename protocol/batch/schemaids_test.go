package batch

import (
	"errors"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/protocol/codec"
)

// TestSchemaIDLoopAgreesWithThePlainOne checks the second loop over the records against the first one and against
// the iterator: it must refuse the same corruption, and exactly the batches with a key or value whose id is refused.
func TestSchemaIDLoopAgreesWithThePlainOne(t *testing.T) {
	good := schemaid.ID{Number: 7}
	data := rapid.SampledFrom([][]byte{
		nil, good.Append(nil), good.Append(nil), append(good.Append(nil), make([]byte, 300)...), append(good.Append(nil), make([]byte, 40_000)...),
		good.Append(nil), append(good.Append(nil), 1),
		{},
		{1, 0, 0, 0, 7},
		schemaid.ID{Number: 8}.Append(nil),
	})
	rapid.Check(t, func(t *rapid.T) {
		h := DefaultHeaderFields(0, -1)
		h.Codec = rapid.SampledFrom([]codec.Codec{codec.None, codec.None, codec.LZ4}).Draw(t, "codec")
		builder := NewBuilder(h)
		for i := range rapid.IntRange(1, 4).Draw(t, "records") {
			var headers []RecordHeader
			if name := rapid.SampledFrom([]string{"", "", "", "other", schemaid.KeyHeader, schemaid.ValueHeader}).Draw(t, "header"); name != "" {
				headers = append(headers, RecordHeader{[]byte(name), data.Draw(t, "id")})
			}
			builder.Append(int64(1000*i), data.Draw(t, "key"), data.Draw(t, "value"), headers...)
		}
		b := builder.Build()
		if rapid.Bool().Draw(t, "damaged") {
			b[rapid.IntRange(HeaderLen, min(len(b), HeaderLen+40)-1).Draw(t, "at")] = rapid.Byte().Draw(t, "byte")
			b.UpdateCRC()
		}
		rules := ValidationRules{BeforeMaxMs: math.MaxInt64, AfterMaxMs: 2500, Compacted: rapid.Bool().Draw(t, "compacted")}
		want, wantErr := ValidateForAppend(slices.Clone(b), rules)
		rules.SchemaIDs = &SchemaIDRules{Key: rapid.Bool().Draw(t, "keys"), Value: true, Check: func(id schemaid.ID, _ bool) (string, error) {
			return map[bool]string{false: "unknown"}[id == good], nil
		}}
		if wantErr == nil {
			for it := b.Records(0); it.Next(); {
				r := it.Record()
				for name, data := range map[string][]byte{schemaid.KeyHeader: r.Key, schemaid.ValueHeader: r.Value} {
					var header []byte
					if len(r.Headers) > 0 && string(r.Headers[0].Key) == name {
						header = r.Headers[0].Value
					}
					if found, _ := schemaid.Find(data, header); data != nil && found.ID != good && (rules.SchemaIDs.Key || name == schemaid.ValueHeader) {
						want, wantErr = nil, errors.New("an id is refused")
					}
				}
			}
		}
		if got, err := ValidateForAppend(slices.Clone(b), rules); (err == nil) != (wantErr == nil) || !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", err, wantErr)
		}
	})
}
