package plan

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
)

func TestComparisonCoversNoLaterDoubt(t *testing.T) {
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
