package plan

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

func TestComparisonCoversNoLaterDifference(t *testing.T) {
	sound := mirrorstate.Partition{End: 5, Committed: 5, SourceEnd: 5, Proven: true}
	for _, news := range []mirrorstate.Partition{{Reason: mirrorstate.Waiting, WantsGapsBelow: 5}, {Reason: mirrorstate.Diverged}, {Reason: mirrorstate.OtherCluster}} {
		for began, want := range map[int64]bool{1: false, 4: true} {
			topic := NewTopic(config.MirrorLink{})
			topic.TrustEmpty(0, 1)
			topic.Note(config.MirrorLink{}, nil, time.Unix(2, 0), news)
			topic.Note(config.MirrorLink{}, nil, time.Unix(3, 0), sound)
			if topic.OnCompared(time.Unix(began, 0), time.Unix(5, 0), sound, true); topic.progress(0).isComplete() != want {
				t.Errorf("%s at second 2: a comparison from second %d counts: %t", news.Reason, began, !want)
			}
		}
	}
}

// The leader that reports the shorter log has restarted again, so it knows of no loss.
func TestComparisonOfGapsCountsOnlyWithItsRecords(t *testing.T) {
	for end, want := range map[int64]bool{100: false, 501: true} {
		topic := NewTopic(config.MirrorLink{})
		topic.Note(config.MirrorLink{}, nil, time.Unix(1, 0), mirrorstate.Partition{Reason: mirrorstate.Waiting, WantsGapsBelow: 50})
		topic.OnCompared(time.Unix(2, 0), time.Unix(3, 0), mirrorstate.Partition{End: 600, Committed: 600, ReplacementsEnd: 501}, true)
		topic.Note(config.MirrorLink{}, nil, time.Unix(4, 0), mirrorstate.Partition{Reason: mirrorstate.Unreachable, End: end})
		if topic.progress(0).isComplete() != want {
			t.Errorf("a log that ends at %d is complete: %t", end, !want)
		}
	}
}
