package quorum

import (
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// TestSnapshotFooter checks that decodeSnapshot rejects a snapshot with anything after its footer.
func TestSnapshotFooter(t *testing.T) {
	c := snapshotToWrite{kraftVersion: 1, voters: soleVoter(), records: slices.Values([][]byte{featureRecord(1).Value})}
	whole := c.encode(1)
	data := batch.NewBuilder(batch.DefaultHeaderFields(9, 0))
	data.Append(1, nil, featureRecord(2).Value)
	for name, tc := range map[string]struct {
		more []byte
		ok   bool
	}{
		"nothing more":       {nil, true},
		"data":               {data.Build(), false},
		"a control batch":    {buildControlBatch(1, 9, 0, soleVoter()), false},
		"an unknown control": {buildControlBatch(1, 9, 0, &metadata.KRaftVersionRecord{KRaftVersion: 1}), false},
		"another footer":     {buildControlBatch(1, 9, 0, &metadata.SnapshotFooterRecord{}), false},
		"half a batch":       {whole[:70], false},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := decodeSnapshot(bootstrapID, slices.Concat(whole, tc.more))
			if (err == nil) != tc.ok {
				t.Errorf("error %v", err)
			}
		})
	}
	t.Run("in its own batch", func(t *testing.T) {
		in := buildControlBatch(1, 0, 0, soleVoter(), &metadata.SnapshotFooterRecord{}, &metadata.KRaftVersionRecord{KRaftVersion: 1})
		if _, err := decodeSnapshot(bootstrapID, in); err == nil {
			t.Error("a record after the footer was taken")
		}
	})
}

// FuzzDecodeSnapshot checks that decodeSnapshot accepts only complete snapshots that end with a
// footer. It repairs the checksums of the input first.
func FuzzDecodeSnapshot(f *testing.F) {
	c := snapshotToWrite{kraftVersion: 1, voters: soleVoter(), records: slices.Values([][]byte{featureRecord(1).Value})}
	f.Add(c.encode(1))
	f.Add([]byte(buildControlBatch(1, 0, 0, soleVoter(), &metadata.SnapshotFooterRecord{}, &metadata.KRaftVersionRecord{KRaftVersion: 1})))
	f.Fuzz(func(t *testing.T, in []byte) {
		in = slices.Clone(in)
		var all []batch.Batch
		for rest := in; len(rest) > 0; {
			b, next, err := batch.ParseFirstBatch(rest)
			if err != nil {
				break
			}
			b.UpdateCRC()
			all, rest = append(all, b), next
		}
		s, err := decodeSnapshot(bootstrapID, in)
		if err != nil {
			return
		}
		last := all[len(all)-1]
		if got := controlRecordTypes(t, last); len(got) == 0 || got[len(got)-1] != metadata.ControlSnapshotFooter {
			t.Fatalf("a snapshot that ends with the controls %v", got)
		}
		data := 0
		for _, b := range all {
			if !b.IsControl() {
				data++
			}
		}
		if len(s.batches) != data {
			t.Fatalf("%d batches of data, want %d", len(s.batches), data)
		}
		for _, more := range all {
			if _, err := decodeSnapshot(bootstrapID, slices.Concat(in, more)); err == nil {
				t.Fatal("a batch after the footer was taken")
			}
		}
		if _, err := decodeSnapshot(bootstrapID, in[:len(in)-len(last)]); err == nil {
			t.Fatal("a snapshot without its last batch was taken")
		}
	})
}
