package sim

import (
	"maps"
	"slices"
	"testing"
)

// situation names a coverage point: something that must happen in at least some runs. Without this
// requirement, an invariant could hold only because no run tests it.
type situation string

// situations lists all coverage points, except those that count the actions of plans.
var situations []situation

func newSituation(s situation) situation {
	situations = append(situations, s)
	return s
}

var (
	batchAcknowledged    = newSituation("a batch is acknowledged")
	txnCommitted         = newSituation("a transaction is committed")
	offsetCommitted      = newSituation("a group's offset is committed")
	abortedSkipped       = newSituation("a consumer skips an aborted batch")
	producerFenced       = newSituation("a producer is fenced")
	duplicateAtNewLeader = newSituation("a new leader recognizes a duplicate")
	tooFewReplicas       = newSituation("a produce finds too few replicas")
	shardRefused         = newSituation("a log refuses a coordinator's records")
	markerUnanswered     = newSituation("a marker gets no response")
	messageLost          = newSituation("a message is lost")
	lateRequest          = newSituation("a request arrives after its sender gave up")
	controllerChanged    = newSituation("the quorum elects a leader again")
	metadataTruncated    = newSituation("a metadata log is truncated")
	followerTruncated    = newSituation("a follower truncates its log")
	proposalRefused      = newSituation("the controller refuses a replica for the ISR")
	proposalOutdated     = newSituation("a proposed ISR is outdated")
	leaderFromISR        = newSituation("an in-sync replica is elected")
	leaderFromELR        = newSituation("an eligible leader replica is elected")
	lastLeaderElected    = newSituation("the last known leader is elected")
	replicaMoved         = newSituation("a reassignment completes")
)

func (w *world) sometimes(s situation) { w.counts[s]++ }

// reportSituations logs how often each coverage point was reached. If all is true, a count of 0 fails
// the test.
func reportSituations(t *testing.T, counts map[situation]int, all bool) {
	t.Helper()
	for _, s := range slices.Concat(slices.Sorted(maps.Keys(actions)), situations) {
		t.Logf("%8d %s", counts[s], s)
		if all && counts[s] == 0 {
			t.Errorf("never happened: %s", s)
		}
	}
}
