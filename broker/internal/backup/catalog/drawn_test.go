package catalog

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// keyedRecord is a record of a compactedStory. Its offset and epoch identify it.
type keyedRecord struct {
	offset     int64
	epoch, key int32
}

// compactedStory plays the backup of one compacted partition, with unclean elections at any moment.
type compactedStory struct {
	rng     *rand.Rand
	catalog *Catalog
	packs   map[string][]keyedRecord

	history     []keyedRecord // All records that the partition has not lost, by offset.
	log         []keyedRecord // The records that the leader's cleaner has left.
	epoch       int32
	cleaning    Cleaning
	isCompacted bool // The topic's cleanup.policy is still compact.
}

func newestByKey(records []keyedRecord) map[int32]keyedRecord {
	newest := map[int32]keyedRecord{}
	for _, r := range records {
		newest[r.key] = r
	}
	return newest
}

// act lets a few things happen to the partition.
func (s *compactedStory) act() {
	for s.rng.IntN(3) > 0 {
		switch n := s.rng.IntN(40); {
		case n < 24:
			r := keyedRecord{int64(len(s.history)), s.epoch, s.rng.Int32N(4)}
			s.history, s.log = append(s.history, r), append(s.log, r)
		case n < 34 && s.isCompacted:
			newest := newestByKey(s.log)
			s.log = slices.DeleteFunc(s.log, func(r keyedRecord) bool { return newest[r.key] != r })
			s.cleaning.Count, s.cleaning.Below = s.cleaning.Count+1, int64(len(s.history))
		case n >= 34 && n < 39: // A replica that has never been compacted, and may lack records, wins an election.
			s.history = slices.Clone(s.history[:max(len(s.history)-s.rng.IntN(5), 0)])
			s.log, s.epoch, s.cleaning = slices.Clone(s.history), s.epoch+1, Cleaning{}
		case n == 39:
			s.isCompacted = false
		}
	}
}

func (s *compactedStory) note() *Note {
	n := &Note{ID: partition, LeaderEpoch: s.epoch, End: int64(len(s.history)), Stable: int64(len(s.history))}
	for i, r := range s.history {
		if i == 0 || s.history[i-1].epoch != r.epoch {
			n.Epochs = append(n.Epochs, EpochStart{r.epoch, r.offset})
		}
	}
	if s.isCompacted || s.cleaning.Count > 0 {
		n.Compaction = &Compaction{Cleaning: s.cleaning, SizeBytes: int64(len(s.log))}
	}
	return n
}

// upload runs a job, or only its beginning.
func (s *compactedStory) upload(job Job) {
	if s.act(); job.LeaderEpoch != s.epoch {
		s.catalog.Apply(Result{Job: job, Failure: "it has lost its leadership"})
		return
	}
	e := Extent{Base: job.From, End: job.To, Pack: fmt.Sprint(len(s.packs))}
	if job.From < job.To && s.rng.IntN(3) == 0 {
		e.End = job.From + 1 + s.rng.Int64N(job.To-job.From)
	}
	s.packs[e.Pack] = slices.DeleteFunc(slices.Clone(s.log), func(r keyedRecord) bool { return r.offset < e.Base || r.offset >= e.End })
	r := Result{Job: job, Cleaning: s.cleaning}
	if e.Size = int64(len(s.packs[e.Pack])); e.Base < e.End {
		r.Extents, r.HasGaps = []Extent{e}, e.Size < e.End-e.Base
	}
	s.catalog.Apply(r)
}

// round takes a restore point. It returns whether that is consistent, and what is wrong with it.
func (s *compactedStory) round() (isConsistent bool, fault string) {
	s.act()
	want := newestByKey(s.history)
	s.catalog.Observe(noon, []Expected{{ID: partition, Leader: 1, LeaderEpoch: s.epoch}}, map[ID]*Note{partition: s.note()}, "")
	for jobs := s.catalog.Jobs(); len(jobs) > 0; jobs = s.catalog.Jobs() {
		if s.upload(jobs[1][0]); s.rng.IntN(8) == 0 {
			s.catalog.GiveUp(1, "the store is down")
		}
	}
	point := s.catalog.RestorePoint()
	var restored []keyedRecord
	for _, e := range point.Partitions[partition].Extents {
		restored = append(restored, s.packs[e.Pack]...)
	}
	if got := newestByKey(restored); point.Trouble == "" && !maps.Equal(got, want) {
		return true, fmt.Sprintf("a restore has %v, want %v", got, want)
	}
	for _, job := range s.catalog.Upkeep(Limits{PackBytes: 8, SmallExtents: 2})[1] {
		s.upload(job)
	}
	if s.rng.IntN(6) == 0 { // Another broker leads the backup.
		s.catalog = New(point)
	}
	return point.Trouble == "", ""
}

// A consistent restore point has the newest value of each key, as of the moment when its offsets were read.
func TestDrawnCompactionAndElections(t *testing.T) {
	const seeds, rounds = 2000, 12
	consistent := 0
	for seed := range uint64(seeds) {
		s := &compactedStory{rng: rand.New(rand.NewPCG(seed, 0)), catalog: New(nil), packs: map[string][]keyedRecord{}, isCompacted: true}
		for i := range rounds {
			isConsistent, fault := s.round()
			if fault != "" {
				t.Fatalf("seed %d, round %d, while the topic is compacted: %t: %s", seed, i, s.isCompacted, fault)
			}
			if isConsistent {
				consistent++
			}
		}
	}
	if consistent < seeds*rounds/4 { // A backup that is never consistent is never wrong.
		t.Errorf("only %d restore points are consistent", consistent)
	}
}
