package segment

import (
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// TestFormatPage checks that the example indexes of docs/internals/format/indexes.md decode to the documented
// fields, encode to the same bytes, and equal the files that Kafka wrote.
func TestFormatPage(t *testing.T) {
	for name, decode := range map[string]func(in []byte, n *formattest.FieldNameValueList) []byte{
		"index": func(in []byte, n *formattest.FieldNameValueList) (again []byte) {
			for ; len(in) > 0; in = in[offsetEntryBytes:] {
				e := parseOffsetIndexEntry(in)
				n.Add("relativeOffset", e.rel)
				n.Add("position", e.pos)
				again = appendOffsetIndexEntry(again, e)
			}
			return again
		},
		"timeindex": func(in []byte, n *formattest.FieldNameValueList) (again []byte) {
			for ; len(in) > 0; in = in[timeEntryBytes:] {
				e := parseTimeIndexEntry(in)
				n.Add("timestamp", e.ts)
				n.Add("relativeOffset", e.rel)
				again = appendTimeIndexEntry(again, e)
			}
			return again
		},
		"txnindex": func(in []byte, n *formattest.FieldNameValueList) (again []byte) {
			for ; len(in) > 0; in = in[txnEntryBytes:] {
				a := producer.ParseAbortedTxn(in)
				n.Add("version", 0)
				n.Add("producerId", a.ProducerID)
				n.Add("firstOffset", a.First)
				n.Add("lastOffset", a.Last)
				n.Add("lastStableOffset", a.LastStable)
				again = producer.AppendAbortedTxn(again, a)
			}
			return again
		},
	} {
		golden := formattest.ReadGoldenFile(t, name+".hex")
		in, want := golden.Bytes(), golden.FieldNamesAndValues()
		var got formattest.FieldNameValueList
		again := decode(in, &got)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s.hex (-said +decoded)\n%s", name, diff)
		}
		if diff := cmp.Diff(in, again); diff != "" {
			t.Errorf("%s.hex (-read +written again)\n%s", name, diff)
		}
		kafkas, err := os.ReadFile("../../testdata/kafka-4.2/clean/transactions-0/" + logfiles.FileName(38, "."+name))
		if diff := cmp.Diff(kafkas, in); diff != "" || err != nil {
			t.Errorf("%s.hex %v (-Kafka's +golden)\n%s", name, err, diff)
		}
	}
}
