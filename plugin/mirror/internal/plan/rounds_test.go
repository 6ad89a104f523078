package plan

import (
	"errors"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

// broker/internal/tests/mirrortest has the cases that whole brokers can show.

func TestRoundsOfAnotherHistoryDoNotEnd(t *testing.T) {
	type poll struct {
		mark  int64
		epoch int32
	}
	for name, c := range map[string]struct {
		polls []poll
		epoch int32 // In which the mirror has copied up to the offset 20.
		ready int
	}{
		"the same leader":                       {[]poll{{10, 1}, {20, 1}, {30, 1}}, 1, 2},
		"a new leader":                          {[]poll{{10, 1}, {30, 2}}, 2, 0},
		"its disk was rolled back":              {[]poll{{30, 2}, {10, 1}, {10, 1}, {10, 1}, {10, 1}}, 1, 5},
		"a source without epochs has lost some": {[]poll{{20, -1}, {15, -1}, {30, -1}}, -1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			var rounds Rounds
			for i, l := range c.polls {
				rounds.Add(&Round{Number: i + 1, Began: time.Unix(int64(60*i), 0), Topics: map[string]RoundTopic{"t": {Marks: []int64{l.mark}, Epochs: []int32{l.epoch}}}})
			}
			reports := Reports{AskedAt: time.Unix(1, 0), Partitions: map[mirrorstate.Key]mirrorstate.Partition{}}
			reports.Add(mirrorstate.Partition{Topic: "t", End: 20, Committed: 20, Stable: 20, SourceEpoch: c.epoch})
			if c.epoch < 0 && rounds.Waiting().Number == 1 {
				t.Error("the round from before the loss still waits")
			}
			ready := 0
			if round := rounds.Ready(reports); round != nil {
				ready = round.Number
			}
			if ready != c.ready {
				t.Errorf("round %d is ready, want %d", ready, c.ready)
			}
		})
	}
}

// The group has a position only in the first partition, and may have begun to read the second.
func TestStartWaitsForAGroupThatCannotBeRead(t *testing.T) {
	groups, second := NewGroups(time.Hour), client.TopicPartition{Topic: "t", Partition: 1}
	groups.Observe(&Round{Offsets: Offsets{"g": {{Topic: "t"}: {At: 5}}}}, nil)
	for want, incomplete := range map[int64]error{10: nil, 0: errors.New("no coordinator")} {
		var rounds Rounds
		rounds.Add(&Round{Topics: map[string]RoundTopic{"t": {Starts: []int64{0, 10}}}, Incomplete: incomplete, Began: time.Unix(1, 0)})
		if got := rounds.Start(time.Unix(2, 0), LocalTopic{}, second, groups.Needs()); got != want {
			t.Errorf("with the error %v, the start may rise to %d", incomplete, got)
		}
	}
}

// The commit arrives after the mirror has seen the new leader.
func TestLateCommitOfAnOldEpochIsChecked(t *testing.T) {
	round := func(o Offset) *Round {
		return &Round{Topics: map[string]RoundTopic{"t": {Epochs: []int32{3}}}, Offsets: Offsets{"g": {{Topic: "t"}: o}}}
	}
	earlier := round(Offset{At: 10, Epoch: 2})
	for o, want := range map[Offset]bool{{At: 10, Epoch: 2}: false, {At: 15, Epoch: 2}: true, {At: 15, Epoch: 3}: false} {
		if round(o).MayHaveLostOffsets(earlier) != want {
			t.Errorf("for %+v, the answer is not %t", o, want)
		}
	}
}

func TestSpellingOfASettingHidesNoLimit(t *testing.T) {
	for settings, want := range map[[2]string]int64{{"True", "5"}: 0, {"false", " 5 "}: 5} {
		topic := LocalTopic{Settings: map[string]string{"remote.storage.enable": settings[0], "retention.bytes": settings[1]}}
		if got := topic.SizeOnDiskLimit(); got != want {
			t.Errorf("with %q, the limit is %d, want %d", settings, got, want)
		}
	}
}

// A source that is back at a snapshot of its disk has the same leader epoch again.
func TestRoundWaitsForAllThatASourceHasAtItsReturn(t *testing.T) {
	at := time.Unix(1000, 0)
	roundTo := func(mark int64) *Round {
		return &Round{MarkedAt: at, Topics: map[string]RoundTopic{"t": {Marks: []int64{mark}, Epochs: []int32{0}}}}
	}
	for resumedEnd, waits := range map[int64]bool{10: false, 11: true} {
		if why := roundTo(10).lacks(at.Add(time.Second), mirrorstate.Partition{Committed: 10, Stable: 10, ResumedEnd: resumedEnd}, 10, 0); (why != "") != waits {
			t.Errorf("with a return at offset %d, the round waits for %q", resumedEnd, why)
		}
	}
	if !roundTo(9).hasLessThan(roundTo(10)) {
		t.Error("a lower mark in the same epoch is no loss")
	}
}
