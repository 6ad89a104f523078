package fetchsession

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// modelSession is a fetch session that works like Kafka's. Each fetch reads all partitions in list order,
// and partitions that returned records move to the end of the list. FetchSession reads only the
// partitions that may have changed, but must give the same responses.
type modelSession struct {
	list []*modelPartition
}

type modelPartition struct {
	n         int32
	want      int64
	hw, start int64
}

// fakeLogs is the simulated state of six partition logs: their start and end offsets, and whether
// reading them fails.
type fakeLogs struct {
	end, start [6]int64
	failed     [6]bool
}

func (w *fakeLogs) read(n int32, offset int64, limit int) PartitionReadResult {
	if w.failed[n] {
		return PartitionReadResult{HighWatermark: -1, LogStart: -1, Failed: true}
	}
	have := int(max(0, w.end[n]-offset))
	return PartitionReadResult{Bytes: min(have, limit), HighWatermark: w.end[n], LogStart: w.start[n], ReadAgain: have > limit}
}

// fetch reads all partitions in order, up to limit bytes in total. It returns the partitions that the
// response includes.
func (m *modelSession) fetch(w *fakeLogs, limit int) (included []int32) {
	for _, p := range slices.Clone(m.list) {
		r := w.read(p.n, p.want, limit)
		limit -= r.Bytes
		if r.Bytes == 0 && !r.Failed && r.HighWatermark == p.hw && r.LogStart == p.start {
			continue
		}
		included = append(included, p.n)
		p.hw, p.start = r.HighWatermark, r.LogStart
		if r.Bytes > 0 {
			i := slices.Index(m.list, p)
			m.list = append(slices.Delete(m.list, i, i+1), p)
		}
	}
	return included
}

func (m *modelSession) updatePartitions(parts []RequestedPartition, forgotten []PartitionKey) {
	for _, p := range parts {
		i := slices.IndexFunc(m.list, func(x *modelPartition) bool { return x.n == p.PartitionKey.Partition })
		if i < 0 {
			i = len(m.list)
			m.list = append(m.list, &modelPartition{n: p.PartitionKey.Partition, hw: -1, start: -1})
		}
		m.list[i].want = p.Offset
	}
	m.list = slices.DeleteFunc(m.list, func(x *modelPartition) bool {
		return slices.ContainsFunc(forgotten, func(k PartitionKey) bool { return k.Partition == x.n })
	})
}

// changeRandomPartition makes a random change to a random partition. It marks the partition as changed in s if s
// contains it.
func (w *fakeLogs) changeRandomPartition(t *rapid.T, s *FetchSession) {
	n := rapid.Int32Range(0, 5).Draw(t, "partition")
	switch rapid.IntRange(0, 3).Draw(t, "what") {
	case 0, 1:
		w.end[n] += rapid.Int64Range(1, 5).Draw(t, "grow")
	case 2:
		w.start[n] = rapid.Int64Range(w.start[n], w.end[n]).Draw(t, "start")
	case 3:
		w.failed[n] = !w.failed[n]
	}
	for e := range s.Partitions() {
		if e.Partition == n {
			s.MarkPartitionChanged(e)
		}
	}
}

func TestSessionIsKafkas(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w, m, c := &fakeLogs{}, &modelSession{}, NewCache(Config{})
		p, _ := c.BeginFetch(t0, FetchRequest{Parts: []RequestedPartition{requestedPartition("t", 0, 0), requestedPartition("t", 1, 0), requestedPartition("t", 2, 0)}})
		for _, a := range p.PartitionsToRead() {
			p.RecordReadResult(a.CachedPartition, w.read(a.PartitionKey.Partition, a.PartitionFetchParams.Offset, 0))
			m.list = append(m.list, &modelPartition{n: a.PartitionKey.Partition})
		}
		id, _ := p.Finish(t0, rng)
		epoch := firstEpoch
		for range rapid.IntRange(1, 40).Draw(t, "polls") {
			for range rapid.IntRange(0, 4).Draw(t, "changes") {
				w.changeRandomPartition(t, p.Session)
			}
			parts, forgotten := drawRequestChanges(t, w)
			epoch = nextEpoch(epoch)
			next, err := c.BeginFetch(t0, FetchRequest{SessionID: id, Epoch: epoch, Parts: parts, Forgotten: forgotten})
			if err != nil {
				t.Fatal(err)
			}
			m.updatePartitions(parts, forgotten)
			if len(m.list) == 0 {
				if len(next.Closed) != 1 {
					t.Fatal("empty, and not closed")
				}
				return
			}
			p = next
			limit := rapid.IntRange(0, 12).Draw(t, "limit")
			want := m.fetch(w, limit)
			var got []int32
			for _, a := range p.PartitionsToRead() {
				r := w.read(a.PartitionKey.Partition, a.PartitionFetchParams.Offset, limit)
				limit -= r.Bytes
				if p.RecordReadResult(a.CachedPartition, r) {
					got = append(got, a.PartitionKey.Partition)
				}
			}
			if !slices.Equal(got, want) {
				t.Fatalf("answer has %v, Kafka's %v", got, want)
			}
			if _, err := p.Finish(t0, rng); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// drawRequestChanges returns random changes for an incremental fetch request: partitions to add or update,
// and partitions to remove.
func drawRequestChanges(t *rapid.T, w *fakeLogs) (parts []RequestedPartition, forgotten []PartitionKey) {
	for n := range int32(6) {
		switch rapid.IntRange(0, 9).Draw(t, "request") {
		case 0, 1:
			parts = append(parts, requestedPartition("t", n, rapid.Int64Range(0, w.end[n]).Draw(t, "offset")))
		case 2:
			forgotten = append(forgotten, testPartitionKey("t", n))
		}
	}
	return parts, forgotten
}
