package compare

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// build makes a batch from "key=value", "key" for a tombstone, "txn:key=value", "commit" or "abort". "" is no batch,
// and a leading "!" breaks the checksum.
func build(offset int64, text string) batch.Batch {
	text, broken := strings.CutPrefix(text, "!")
	text, inTxn := strings.CutPrefix(text, "txn:")
	if text == "" {
		return nil
	}
	h := batch.DefaultHeaderFields(offset, 1)
	before, after, hasValue := strings.Cut(text, "=")
	key, value := []byte(before), []byte(after)
	if kind, isMarker := map[string]int16{"abort": batch.ControlAbort, "commit": batch.ControlCommit}[text]; isMarker {
		h.Control, inTxn, key = true, true, batch.EncodeControlKey(kind)
	} else if !hasValue {
		value = nil
	}
	if inTxn {
		h.Transactional, h.ProducerID = true, 7
	}
	b := batch.NewBuilder(h)
	b.Append(1, key, value)
	built := b.Build()
	if broken {
		built[len(built)-2] ^= 1
	}
	return built
}

func TestComparison(t *testing.T) {
	for name, tc := range map[string]struct {
		compacted bool
		logs      [3]string // The batches of each replica, separated by commas.
		want      string    // Brokers, offsets and the first words of each finding.
	}{
		"equal":                           {false, [3]string{"a=1,b=2", "a=1,b=2", "a=1,b=2"}, ""},
		"one differs":                     {false, [3]string{"a=1,b=2", "a=1,b=3", "a=1,b=2"}, "[2] 1-2 " + textDiffers},
		"all differ":                      {false, [3]string{"a=1", "a=2", "a=3"}, "[1 2 3] 0-1 " + textDiffers},
		"one lacks a range":               {false, [3]string{"a=1,a=2,a=3", ",,a=3", "a=1,a=2,a=3"}, "[2] 0-2 " + textLacks},
		"a wrong checksum":                {false, [3]string{"!a=1", "a=1", "a=1"}, "[1] 0-1 " + textChecksum},
		"an old value is removed":         {true, [3]string{"a=1,a=2", ",a=2", "a=1,a=2"}, ""},
		"a deleted key is removed":        {true, [3]string{"a=1,a", ",a", ","}, ""},
		"an aborted one is":               {true, [3]string{"txn:a=1,abort", ",abort", ","}, ""},
		"a committed one is lost":         {true, [3]string{"txn:a=1,commit", ",commit", "txn:a=1,commit"}, "[2] 0-1 " + textLacksKey},
		"the newest value is lost":        {true, [3]string{"a=1,a=2,b=1", "a=1,,b=1", ",a=2,b=1"}, "[2] 1-2 " + textLacksKey},
		"a deleted key lives on":          {true, [3]string{"a=1,,b=1", ",,b=1", ",,b=1"}, "[1] 0-1 " + textKeepsKey},
		"an aborted one lives on":         {true, [3]string{",,txn:b=1,commit", "txn:a=1,,txn:b=1,commit", ",,txn:b=1,commit"}, "[2] 0-1 " + textKeepsKey},
		"an aborted one replaces nothing": {true, [3]string{"a=1,txn:a=2,abort", ",txn:a=2,abort", ",,abort"}, "[1] 0-1 " + textKeepsKey},
		"nor does an open one":            {true, [3]string{"a=1,txn:a=2", ",txn:a=2", ",txn:a=2"}, "[1] 0-1 " + textKeepsKey},
		"a committed one does":            {true, [3]string{"a=1,txn:a=2,commit", ",txn:a=2,commit", ",txn:a=2,commit"}, ""},
		"one is replaced before its end":  {true, [3]string{"txn:a=1,a=2,commit", ",a=2,commit", ",a=2,commit"}, ""},
		"a marker was missed":             {true, [3]string{",,b=1", ",,b=1", "txn:a=1,,b=1"}, "[3] 0-1 " + textKeepsKey},
		"a tombstone was missed":          {true, [3]string{"a=1,a", "a=1,", "a=1,a"}, "[2] 1-2 " + textTombstone},
		"by most replicas":                {true, [3]string{"a=1,", "a=1,", "a=1,a"}, "[1] 1-2 " + textTombstone + "[2] 1-2 " + textTombstone},
		"an aborted tombstone is removed": {true, [3]string{"a=1,txn:a,abort", "a=1,,abort", "a=1,,"}, ""},
		"an abort was missed":             {true, [3]string{"txn:a=1,abort,txn:b=1,commit", "txn:a=1,,txn:b=1,commit", ",,txn:b=1,commit"}, "[2] 1-2 " + textMarker},
		"an aborted one deletes nothing":  {true, [3]string{"a=1,txn:a,abort,a", "a=1,txn:a,abort,a", "a=1,txn:a,abort,"}, "[3] 3-4 " + textTombstone},
		"a committed one deletes":         {true, [3]string{"a=1,txn:a,commit,a", "a=1,txn:a,commit,a", "a=1,txn:a,commit,"}, ""},
		"one against one":                 {true, [3]string{"a=1", "", "!a=1"}, "[3] 0-1 " + textChecksum + "[1 2] 0-1 " + textSplitKey},
		"a compacted value":               {true, [3]string{"a=1", "a=1", "a=2"}, "[3] 0-1 " + textDiffers},
	} {
		c := newComparison(tc.compacted)
		end := int64(strings.Count(tc.logs[0], ",") + 1)
		for offset := range end {
			var versions []version
			for i, log := range tc.logs {
				versions = append(versions, version{int32(i + 1), build(offset, strings.Split(log, ",")[offset])})
			}
			c.compare(versions)
		}
		for i, log := range tc.logs {
			_ = c.checkTombstones(int32(i+1), func(_ int64, visit func(batch.Batch)) error {
				for offset, text := range strings.Split(log, ",") {
					if text != "" {
						visit(build(int64(offset), text))
					}
				}
				return nil
			})
		}
		got := ""
		for _, f := range c.finish(end) {
			got += fmt.Sprintf("%v %d-%d %s", f.Brokers, f.From, f.To, f.Text)
		}
		if got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

// The source has compacted the batch away within which both logs start, and the mirror has missed the tombstones.
func TestBatchAroundTheLogStartIsCompared(t *testing.T) {
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, 1))
	b.Append(1, []byte("a"), []byte("1"))
	b.Append(1, []byte("b"), []byte("1"))
	source, mirror := &leaderCursor{broker: atSource, start: 1, next: 2}, &leaderCursor{broker: atMirror, start: 1, next: 2, ready: []batch.Batch{b.Build()}}
	c := newComparison(true)
	if err := compareCursors(t.Context(), c, 2, source, mirror); err != nil || len(c.finish(2)) == 0 {
		t.Errorf("it finds nothing: %v", err)
	}
}

// One side has compacted the first values of 200 keys, and each tenth key has no second value.
func TestManyKeysTakeSeveralPasses(t *testing.T) {
	found := inPasses(true, 30, func(c *comparison) []Finding {
		for offset := range int64(400) {
			switch b := build(offset, fmt.Sprint(offset%200, "=v")); {
			case offset < 200:
				c.compare([]version{{1, b}, {2, nil}})
			case offset%10 > 0:
				c.compare([]version{{1, b}, {2, b}})
			}
			if len(c.lacking) > 30 {
				t.Fatalf("%d keys are in memory", len(c.lacking))
			}
		}
		return c.finish(400)
	})
	if len(found) != 20 || found[0].From != 0 || found[19].From != 190 {
		t.Errorf("it finds %v", found)
	}
}

// A mirror of release 0.3.0 could copy the lost marker of its own transaction back from its former mirror.
func TestSplitTransactionIsFound(t *testing.T) {
	for name, tc := range map[string]struct {
		log  string // A leading * marks a batch that was copied from the other cluster.
		want string
	}{
		"its marker was copied back":            {"a=1,txn:a=2,*txn:a=3,*commit", "1-4"},
		"it has its own marker":                 {"txn:a=1,commit,*txn:a=2,*commit", ""},
		"it is still open":                      {"txn:a=1,*txn:a=2", ""},
		"the whole transaction has been copied": {"*txn:a=1,*abort", ""},
	} {
		var split splitTxns
		for offset, text := range strings.Split(tc.log, ",") {
			text, isCopied := strings.CutPrefix(text, "*")
			b := build(int64(offset), text)
			if isCopied {
				b.MarkMirrored()
			}
			split.step(b)
		}
		got := ""
		if split.found != nil {
			got = fmt.Sprintf("%d-%d", split.found.From, split.found.To)
		}
		if got != tc.want {
			t.Errorf("%s: the finding is %q, want %q", name, got, tc.want)
		}
	}
}
