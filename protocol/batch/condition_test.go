package batch

import (
	"encoding/binary"
	"math"
	"testing"

	"github.com/moldau-broker/moldau/protocol/codec"
)

func TestBatchesThatSkipOffsets(t *testing.T) {
	plain := DefaultHeaderFields(0, NoLeaderEpoch)
	snappy, idempotent, control := plain, plain, plain
	snappy.Codec, idempotent.ProducerID, control.Control = codec.Snappy, 7, true
	build := func(m HeaderFields, skips ...int32) Batch {
		b := NewBuilder(m)
		for _, n := range skips {
			b.Skip(n)
			b.Append(1, nil, []byte("v"))
		}
		return b.Build()
	}
	withField := func(b Batch, at int, value int32) Batch {
		binary.BigEndian.PutUint32(b[at:], uint32(value))
		b.UpdateCRC()
		return b
	}
	for name, tc := range map[string]struct {
		batch Batch
		valid bool
	}{
		"records with gaps":              {build(plain, 2, 0, 5), true},
		"compressed records with gaps":   {build(snappy, 2, 0, 5), true},
		"no records":                     {NewEmptyBatch(plain, 0, NoTimestamp), true},
		"the longest gap":                {NewEmptyBatch(plain, MaxSkippingDelta, NoTimestamp), true},
		"a longer gap":                   {NewEmptyBatch(plain, MaxSkippingDelta+1, NoTimestamp), false},
		"no offsets":                     {NewEmptyBatch(plain, -1, NoTimestamp), false},
		"a negative count":               {withField(NewEmptyBatch(plain, -1, NoTimestamp), atCount, -1), false},
		"records that the count denies":  {withField(build(plain, 2), atCount, 0), false},
		"fewer records than the count":   {withField(build(plain, 5), atCount, 2), false},
		"two records at one offset":      {build(plain, 5, -1), false},
		"a record before the batch":      {build(plain, -1, 5), false},
		"a record after the last offset": {withField(build(plain, 5), atLastOffsetDelta, 4), false},
		"a producer":                     {build(idempotent, 2), false},
		"a marker":                       {build(control, 2), false},
	} {
		rules := ValidationRules{BeforeMaxMs: math.MaxInt64, AfterMaxMs: math.MaxInt64, AllowSkipping: true}
		if _, err := ValidateForAppend(tc.batch, rules); err == nil {
			t.Errorf("%s: it is accepted without a condition", name)
		}
		tc.batch.SetAppendCondition(9)
		if _, err := ValidateForAppend(tc.batch, rules); (err == nil) != tc.valid {
			t.Errorf("%s: %v", name, err)
		}
		rules.AllowSkipping = false
		if _, err := ValidateForAppend(tc.batch, rules); err == nil {
			t.Errorf("%s: it is accepted without the right", name)
		}
	}
}
