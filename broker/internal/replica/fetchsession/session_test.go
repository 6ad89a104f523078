package fetchsession

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

var (
	t0  = time.Unix(9000, 0)
	rng = rand.New(rand.NewPCG(1, 2))
)

func testPartitionKey(topic string, n int32) PartitionKey {
	return PartitionKey{Topic: topic, Partition: n}
}

func requestedPartition(topic string, n int32, offset int64) RequestedPartition {
	return RequestedPartition{testPartitionKey(topic, n), PartitionFetchParams{Offset: offset, LogStart: -1, MaxBytes: 100, CurrentEpoch: -1, LastEpoch: -1}}
}

// openSession opens a session with n partitions at the time now, and returns the context of its finished
// first fetch.
func openSession(t *testing.T, c *Cache, now time.Time, n int, follower bool) *FetchContext {
	t.Helper()
	f := FetchRequest{Follower: follower}
	for i := range n {
		f.Parts = append(f.Parts, requestedPartition("t", int32(i), 0))
	}
	p, err := c.BeginFetch(now, f)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Finish(now, rng); err != nil {
		t.Fatal(err)
	}
	return p
}

func formatPartitionsToRead(asks []PartitionToRead) (s string) {
	for _, a := range asks {
		s += fmt.Sprintf("%s%d@%d ", a.Topic, a.PartitionKey.Partition, a.PartitionFetchParams.Offset)
	}
	return s
}

// finishFetch records a read result for each partition that the fetch must read, and then finishes the
// fetch. It returns the partitions that the response includes, and the session id.
func finishFetch(t *testing.T, p *FetchContext, result func(PartitionToRead) PartitionReadResult) (included string, id int32) {
	t.Helper()
	for _, a := range p.PartitionsToRead() {
		if p.RecordReadResult(a.CachedPartition, result(a)) {
			included += fmt.Sprintf("%s%d ", a.Topic, a.PartitionKey.Partition)
		}
	}
	id, err := p.Finish(t0, rng)
	if err != nil {
		t.Fatal(err)
	}
	return included, id
}

// TestResolve checks that a session looks up the name of a topic id until it finds one, and then
// keeps that name.
func TestResolve(t *testing.T) {
	c, id := NewCache(Config{}), kafkaid.ID{7}
	p, err := c.BeginFetch(t0, FetchRequest{UsesIDs: true, Parts: []RequestedPartition{{TopicID: id}}})
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range []string{"", "t", "", "other"} {
		p.Session.ResolveTopicNames(func(of kafkaid.ID) string {
			if of != id {
				t.Errorf("asked for %x", of[:])
			}
			return name
		})
		if got, want := p.PartitionsToRead()[0].Name, []string{"", "t", "t", "t"}[i]; got != want {
			t.Errorf("after %q: %q, want %q", name, got, want)
		}
	}
	if p, _ = c.BeginFetch(t0, FetchRequest{Parts: []RequestedPartition{requestedPartition("t", 0, 0)}}); p == nil {
		t.Fatal("no poll")
	}
	p.Session.ResolveTopicNames(func(kafkaid.ID) string { t.Error("asked in a session of names"); return "" })
}

func emptyReadResult(PartitionToRead) PartitionReadResult { return PartitionReadResult{} }

func TestLifeOfASession(t *testing.T) {
	c := NewCache(Config{})
	p, err := c.BeginFetch(t0, FetchRequest{Parts: []RequestedPartition{requestedPartition("a", 0, 5), requestedPartition("b", 0, 6), requestedPartition("a", 1, 7)}})
	if err != nil {
		t.Fatal(err)
	}
	if got := formatPartitionsToRead(p.PartitionsToRead()); got != "a0@5 b0@6 a1@7 " {
		t.Errorf("first poll asks %s", got)
	}
	got, id := finishFetch(t, p, emptyReadResult)
	if got != "a0 b0 a1 " || id <= 0 || !p.IsSessionCached() {
		t.Errorf("first answer has %q, session %d, kept %v", got, id, p.IsSessionCached())
	}
	next := func(epoch int32, parts []RequestedPartition, forget ...PartitionKey) *FetchContext {
		p, err := c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: epoch, Parts: parts, Forgotten: forget})
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	if got := formatPartitionsToRead(next(1, nil).PartitionsToRead()); got != "" {
		t.Errorf("nothing is new, asks %s", got)
	}
	p = next(2, []RequestedPartition{requestedPartition("a", 1, 8), requestedPartition("c", 0, 1)}, testPartitionKey("b", 0))
	if got := formatPartitionsToRead(p.PartitionsToRead()); got != "a1@8 c0@1 " {
		t.Errorf("changed partitions: asks %s", got)
	}
	if len(p.Removed) != 1 || p.Removed[0].Topic != "b" || p.Session.Len() != 3 {
		t.Errorf("removed %v, %d left", p.Removed, p.Session.Len())
	}
	if got, same := finishFetch(t, p, emptyReadResult); got != "c0 " || same != id {
		t.Errorf("answer has %q, session %d of %d", got, same, id)
	}
	// The request removes all remaining partitions, so the session ends.
	p = next(3, nil, testPartitionKey("a", 0), testPartitionKey("a", 1), testPartitionKey("c", 0))
	if len(p.Closed) != 1 || c.Stats().Sessions != 0 {
		t.Error("an empty session lives on")
	}
	if _, id := finishFetch(t, p, emptyReadResult); id != NoSession {
		t.Errorf("session %d", id)
	}
}

func TestBeginErrors(t *testing.T) {
	for name, tc := range map[string]struct {
		fetch FetchRequest
		want  error
	}{
		"unknown id":       {FetchRequest{SessionID: 77, Epoch: 1}, ErrNotFound},
		"epoch repeated":   {FetchRequest{SessionID: 1, Epoch: 1}, ErrEpoch},
		"epoch skipped":    {FetchRequest{SessionID: 1, Epoch: 3}, ErrEpoch},
		"ids for names":    {FetchRequest{SessionID: 1, Epoch: 2, UsesIDs: true}, ErrTopicID},
		"the expected one": {FetchRequest{SessionID: 1, Epoch: 2}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c := NewCache(Config{})
			id := openSession(t, c, t0, 1, false).Session.ID()
			if _, err := c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: 1}); err != nil {
				t.Fatal(err)
			}
			if tc.fetch.SessionID == 1 {
				tc.fetch.SessionID = id
			}
			if _, err := c.BeginFetch(t0, tc.fetch); !errors.Is(err, tc.want) {
				t.Errorf("got %v, want %v", err, tc.want)
			}
			if tc.want != nil {
				// The failed request must not have changed the session.
				if _, err := c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: 2}); err != nil {
					t.Errorf("the session suffered: %v", err)
				}
			}
		})
	}
}

func TestFullFetchClosesItsSession(t *testing.T) {
	for _, epoch := range []int32{firstEpoch, FinalEpoch} {
		c := NewCache(Config{})
		old := openSession(t, c, t0, 1, false).Session
		p, err := c.BeginFetch(t0, FetchRequest{SessionID: old.ID(), Epoch: epoch, Parts: []RequestedPartition{requestedPartition("a", 0, 0)}})
		if err != nil || !slices.Equal(p.Closed, []*FetchSession{old}) {
			t.Fatal(err, p)
		}
		if _, id := finishFetch(t, p, emptyReadResult); (id != NoSession) != (epoch == firstEpoch) {
			t.Errorf("epoch %d: session %d", epoch, id)
		}
	}
}

func TestEpochWrapsToOne(t *testing.T) {
	if nextEpoch(math.MaxInt32) != 1 || nextEpoch(0) != 1 || nextEpoch(FinalEpoch) != FinalEpoch {
		t.Error(nextEpoch(math.MaxInt32), nextEpoch(0), nextEpoch(FinalEpoch))
	}
}

func TestWhatAnAnswerContains(t *testing.T) {
	told := PartitionReadResult{HighWatermark: 10, LogStart: 2}
	for name, tc := range map[string]struct {
		result  PartitionReadResult
		include bool
		again   bool // True if the next fetch reads the partition again.
	}{
		"nothing new":       {PartitionReadResult{HighWatermark: 10, LogStart: 2}, false, false},
		"records":           {PartitionReadResult{Bytes: 1, HighWatermark: 10, LogStart: 2}, true, true},
		"high watermark":    {PartitionReadResult{HighWatermark: 11, LogStart: 2}, true, false},
		"log start":         {PartitionReadResult{HighWatermark: 10, LogStart: 3}, true, false},
		"error":             {PartitionReadResult{HighWatermark: -1, LogStart: -1, Failed: true}, true, true},
		"diverging":         {PartitionReadResult{HighWatermark: 10, LogStart: 2, Diverging: true}, true, true},
		"preferred replica": {PartitionReadResult{HighWatermark: 10, LogStart: 2, Preferred: true}, true, true},
		"records held back": {PartitionReadResult{HighWatermark: 10, LogStart: 2, ReadAgain: true}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			c := NewCache(Config{})
			p, _ := c.BeginFetch(t0, FetchRequest{Parts: []RequestedPartition{requestedPartition("a", 0, 0)}})
			_, id := finishFetch(t, p, func(PartitionToRead) PartitionReadResult { return told })
			p, _ = c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: 1, Parts: []RequestedPartition{requestedPartition("a", 0, 0)}})
			got, _ := finishFetch(t, p, func(PartitionToRead) PartitionReadResult { return tc.result })
			if (got != "") != tc.include {
				t.Errorf("included: %q", got)
			}
			p, _ = c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: 2})
			if got := formatPartitionsToRead(p.PartitionsToRead()); (got != "") != tc.again {
				t.Errorf("asked again: %q", got)
			}
		})
	}
}

// TestErrorGoesAway checks that the response includes a partition whose error has ended, even if
// nothing else has changed.
func TestErrorGoesAway(t *testing.T) {
	c := NewCache(Config{})
	p, _ := c.BeginFetch(t0, FetchRequest{Parts: []RequestedPartition{requestedPartition("a", 0, 0)}})
	_, id := finishFetch(t, p, emptyReadResult)
	p, _ = c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: 1, Parts: []RequestedPartition{requestedPartition("a", 0, 0)}})
	finishFetch(t, p, func(PartitionToRead) PartitionReadResult { return PartitionReadResult{Failed: true} })
	p, _ = c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: 2})
	if got, _ := finishFetch(t, p, emptyReadResult); got != "a0 " {
		t.Errorf("answer has %q", got)
	}
}

func TestTopicIDsTellPartitionsApart(t *testing.T) {
	c := NewCache(Config{})
	id1, id2 := kafkaid.ID{1}, kafkaid.ID{2}
	p, _ := c.BeginFetch(t0, FetchRequest{UsesIDs: true, Parts: []RequestedPartition{
		{TopicID: id1}, {Topic: "t", TopicID: id2},
	}})
	_, id := finishFetch(t, p, emptyReadResult)
	// The name of the first topic is now known. The second topic was created again with a new id.
	p, err := c.BeginFetch(t0, FetchRequest{UsesIDs: true, SessionID: id, Epoch: 1, Parts: []RequestedPartition{
		{Topic: "s", TopicID: id1}, {Topic: "t", TopicID: kafkaid.ID{3}},
	}, Forgotten: []PartitionKey{{TopicID: id2}}})
	if err != nil || p.Session.Len() != 2 || len(p.Removed) != 1 {
		t.Fatal(err, p.Session.Len(), p.Removed)
	}
}

// TestOvertakenPoll checks two overlapping fetches in one session. The older fetch must fail with
// ErrEpoch, and its read results must not affect the response to the newer fetch.
func TestOvertakenPoll(t *testing.T) {
	c := NewCache(Config{})
	id := openSession(t, c, t0, 2, false).Session.ID()
	slow, _ := c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: 1})
	if slow.HasNewerRequest() {
		t.Error("overtaken by nobody")
	}
	quick, _ := c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: 2})
	if !slow.HasNewerRequest() || quick.HasNewerRequest() {
		t.Error("overtaken:", slow.HasNewerRequest(), quick.HasNewerRequest())
	}
	e := quick.PartitionsToRead()[0].CachedPartition
	slow.RecordReadResult(e, PartitionReadResult{HighWatermark: 7})
	if _, err := slow.Finish(t0, rng); !errors.Is(err, ErrEpoch) {
		t.Error("slow:", err)
	}
	if !quick.RecordReadResult(e, PartitionReadResult{HighWatermark: 7}) {
		t.Error("what the slow one would have told is lost")
	}
	if got, err := quick.Finish(t0, rng); err != nil || got != id {
		t.Error(got, err)
	}
}

func TestReadyAfterForgotten(t *testing.T) {
	c := NewCache(Config{})
	p := openSession(t, c, t0, 2, false)
	e := p.PartitionsToRead()[0].CachedPartition
	p, _ = c.BeginFetch(t0, FetchRequest{SessionID: p.Session.ID(), Epoch: 1, Forgotten: []PartitionKey{e.PartitionKey}})
	p.Session.MarkPartitionChanged(e)
	if got := formatPartitionsToRead(p.PartitionsToRead()); got != "t1@0 " {
		t.Errorf("asks %s", got)
	}
}

func TestEviction(t *testing.T) {
	const s = time.Second
	type old struct {
		size       int
		follower   bool
		made, used time.Duration
	}
	for name, tc := range map[string]struct {
		old      []old
		size     int
		follower bool
		at       time.Duration
		evicted  int // An index into old, or -1 if the new session gets no slot.
	}{
		"stale":                                {[]old{{9, true, 0, 0}, {1, false, 0, s}}, 1, false, 121 * s, 0},
		"exactly not stale":                    {[]old{{9, false, 0, 0}, {9, false, 0, s}}, 9, false, 120 * s, -1},
		"recent ones are safe from clients":    {[]old{{1, false, 0, 0}, {1, false, 0, 0}}, 9, false, 10 * s, -1},
		"but not from followers":               {[]old{{1, true, 0, 0}, {2, false, 0, 0}}, 1, true, 10 * s, 1},
		"an old smaller one goes":              {[]old{{3, false, 0, 125 * s}, {2, false, 0, 125 * s}}, 3, false, 130 * s, 1},
		"an old equal one stays":               {[]old{{3, false, 0, 125 * s}, {3, false, 0, 125 * s}}, 3, false, 130 * s, -1},
		"a client never evicts a live replica": {[]old{{1, true, 0, 125 * s}, {1, true, 0, 125 * s}}, 9, false, 130 * s, -1},
	} {
		t.Run(name, func(t *testing.T) {
			c := NewCache(Config{Slots: 2})
			var all []*FetchSession
			for _, o := range tc.old {
				sess := openSession(t, c, t0.Add(o.made), o.size, o.follower).Session
				if _, err := c.BeginFetch(t0.Add(o.used), FetchRequest{SessionID: sess.ID(), Epoch: 1}); err != nil {
					t.Fatal(err)
				}
				all = append(all, sess)
			}
			p := openSession(t, c, t0.Add(tc.at), tc.size, tc.follower)
			if tc.evicted < 0 {
				if p.IsSessionCached() || p.Session.ID() != NoSession || len(p.Closed) != 0 {
					t.Errorf("got slot %d, evicted %v", p.Session.ID(), p.Closed)
				}
				return
			}
			if !p.IsSessionCached() || !slices.Equal(p.Closed, []*FetchSession{all[tc.evicted]}) || c.Stats().Evictions != 1 {
				t.Errorf("kept %v, evicted %v", p.IsSessionCached(), p.Closed)
			}
		})
	}
}

func TestNoSlots(t *testing.T) {
	c := NewCache(Config{Slots: -1})
	if p := openSession(t, c, t0, 1, true); p.IsSessionCached() || p.Session.ID() != NoSession {
		t.Error("a session without a slot")
	}
}

// BenchmarkQuietPoll measures an incremental fetch in a session with 10,000 partitions, of which only
// one has changed.
func BenchmarkQuietPoll(b *testing.B) {
	c := NewCache(Config{})
	f := FetchRequest{}
	for i := range 10_000 {
		f.Parts = append(f.Parts, requestedPartition("t", int32(i), 0))
	}
	p, _ := c.BeginFetch(t0, f)
	asks := p.PartitionsToRead()
	for _, a := range asks {
		p.RecordReadResult(a.CachedPartition, PartitionReadResult{})
	}
	id, _ := p.Finish(t0, rng)
	b.ReportAllocs()
	epoch := int32(0)
	for b.Loop() {
		epoch = nextEpoch(epoch)
		p, err := c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: epoch})
		if err != nil {
			b.Fatal(err)
		}
		p.Session.MarkPartitionChanged(asks[epoch%10_000].CachedPartition)
		for _, a := range p.PartitionsToRead() {
			p.RecordReadResult(a.CachedPartition, PartitionReadResult{HighWatermark: int64(epoch)})
		}
		_, _ = p.Finish(t0, rng)
	}
}
