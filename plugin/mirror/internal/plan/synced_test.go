package plan

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// The leader of the source is cut off in the second round. The third has the end of its successor, which is not copied yet.
func TestLagCountsFromTheLastConfirmedMark(t *testing.T) {
	var rounds Rounds
	topic, p := NewTopic(config.MirrorLink{}), mirrorstate.Partition{Topic: "t", End: 5, Committed: 5}
	for i, mark := range []int64{5, mirrorstate.Unknown, 9} {
		want := time.Duration(i) * time.Minute
		now := time.Unix(1, 0).Add(want)
		rounds.Add(&Round{Began: now, Topics: map[string]RoundTopic{"t": {Marks: []int64{mark}, Epochs: []int32{0}}}})
		topic.NoteSynced(config.MirrorLink{}, nil, rounds.Newest, now, p)
		if told, history := (World{Topics: map[string]*Topic{"t": topic}}).SureLag(now, p), topic.History(now, config.MirrorLink{}, nil, p); told != want || history.SyncedAgo != want {
			t.Errorf("after %v a promotion tells %v, and the history %v", want, told, history.SyncedAgo)
		}
	}
}

func TestTimeMovesForAPartitionThatAlwaysLags(t *testing.T) {
	topic := NewTopic(config.MirrorLink{})
	for i := range int64(100) {
		now, p := time.Unix(i, 0), mirrorstate.Partition{Topic: "t", End: i, Committed: i, SyncedAgo: 3 * time.Second}
		topic.NoteSynced(config.MirrorLink{}, nil, &Round{Began: now, Topics: map[string]RoundTopic{"t": {Marks: []int64{i + 3}}}}, now, p)
		if lag := topic.History(now, config.MirrorLink{}, nil, p).SyncedAgo; lag > 2*p.SyncedAgo {
			t.Fatalf("in second %d the history has a lag of %v", i, lag)
		}
	}
}
