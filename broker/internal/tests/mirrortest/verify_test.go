package mirrortest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// newTextBatch takes key=value, a key alone for a tombstone, either with "txn:" before it, "commit", "abort" or "emptied" for a marker without its record.
func newTextBatch(offset int64, text string) batch.Batch {
	h := batch.DefaultHeaderFields(offset, 7)
	text, inTxn := strings.CutPrefix(text, "txn:")
	if text == "emptied" {
		h.Transactional, h.Control, h.ProducerID, h.ProducerEpoch = true, true, 5, 0
		return batch.NewEmptyBatch(h, 0, 1000)
	}
	if isMarker := text == "commit" || text == "abort"; isMarker || inTxn {
		if h.Transactional, h.ProducerID, h.ProducerEpoch = true, 5, 0; isMarker {
			return batch.NewEndTxnMarker(h, text == "commit", 0, 1000)
		}
		h.BaseSequence = int32(offset)
	}
	b, r := batch.NewBuilder(h), newRecord("", 0, text)
	b.Append(1000, r.Key, r.Value)
	return b.Build()
}

// The mirror copies from one replica of the source, and is compared with another that has been compacted differently.
func TestVerifyCountsTombstonesAndMarkers(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct{ copied, compared, finding string }{
		"a tombstone was missed":       {"k=0,,x=0", "k=0,k,x=0", "the mirror lacks this tombstone"},
		"with its value":               {",,x=0", "k=0,k,x=0", ""},
		"or the key has come again":    {"k=0,,k=1", "k=0,k,k=1", ""},
		"the source has dropped one":   {"k=0,k,x=0", ",,x=0", ""},
		"a marker was missed":          {"txn:k=0,,txn:j=0,commit", "txn:k=0,abort,txn:j=0,commit", "the mirror lacks this marker"},
		"both have it emptied":         {"txn:k=0,emptied,txn:j=0,commit", ",emptied,txn:j=0,commit", "the mirror lacks this marker"},
		"another outcome":              {"x=0,txn:k=0,j=0,commit", "x=0,txn:k=0,j=0,abort", " 1 3 a transaction is open"},
		"the source has lost a marker": {"txn:k=0,commit,x=0", "txn:k=0,,x=0", " 0 1 a transaction is open"},
		"or ends before it":            {"txn:k=0,commit", "txn:k=0", " 0 1 a transaction is open"},
		"with its records":             {",,txn:j=0,commit", "txn:k=0,abort,txn:j=0,commit", ""},
		"an aborted tombstone counts":  {"k=0,txn:k,,txn:j=0,commit", "k=0,,,txn:j=0,commit", "the source lacks this tombstone"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a := w.startOldSource()
				fill := func(log string) {
					a.change("t", func(t *oldTopic) {
						t.compacted, t.batches, t.last = true, nil, nil
						for i, text := range strings.Split(log, ",") {
							if t.hw, t.end = int64(i+1), int64(i+1); text != "" {
								t.batches, t.last = append(t.batches, newTextBatch(int64(i), text)), append(t.last, int64(i))
							}
						}
					})
				}
				fill(c.copied)
				b := w.start("b", 1).mirror("a")
				b.awaitNoLag("a")
				fill(c.compared)
				if found := b.verify("a"); (len(found) == 0) != (c.finding == "") || !strings.Contains(fmt.Sprint(found), c.finding) {
					t.Errorf("verify finds %+v", found)
				}
			})
		})
	}
}

// The mirror has missed a tombstone. The key has come again, but not to the mirror.
func TestVerifyWaitsForTheRecordThatExplainsADifference(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.change("t", func(t *oldTopic) {
			t.compacted, t.batches, t.last, t.hw, t.end = true, [][]byte{newTextBatch(0, "k=0"), newTextBatch(2, "x=0")}, []int64{0, 2}, 3, 3
		})
		b := w.start("b", 1).mirror("a")
		b.awaitNoLag("a")
		b.do(mirrorstate.Pause, "a")
		a.change("t", func(t *oldTopic) {
			t.batches, t.last, t.hw, t.end = [][]byte{t.batches[1], newTextBatch(3, "k=1")}, []int64{2, 3}, 4, 4
		})
		if found := b.verify("a"); len(found) != 1 || !found[0].Unchecked {
			t.Errorf("verify finds %+v", found)
		}
		b.do(mirrorstate.Resume, "a")
		b.awaitNoLag("a")
		b.expectVerified("a")
	})
}

// The source loses records, writes others, and compacts the one that the mirror would compare. No offset is left out.
func TestContinuationWithoutAnchorMustBeVerified(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		a.change("t", func(t *oldTopic) { t.compacted = true })
		a.addRecords("t", 0, "lost")
		b := w.start("b", 1).mirror("a")
		b.awaitNoLag("a")
		b.do(mirrorstate.Pause, "a")
		a.change("t", func(t *oldTopic) { *t = oldTopic{compacted: true} })
		a.addRecords("t", 1, "new")
		b.do(mirrorstate.Resume, "a")
		b.awaitRecords("t", committed, "0:kl=lost 1:kn=new")
		b.expectRefusal(promoteA, "run: moldau mirror verify")
		if len(b.verify("a")) == 0 {
			t.Error("verify finds nothing")
		}
		b.expectRefusal(promoteA, "run: moldau mirror verify")
	})
}
