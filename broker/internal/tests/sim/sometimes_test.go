package sim

import (
	"slices"
	"testing"
)

// coveragePoint names a coverage point: something that must happen in at least some runs. Without this
// requirement, an invariant could hold only because no run tests it.
type coveragePoint string

// situations lists all coverage points, except those that count the actions of plans.
var situations []coveragePoint

func newCoveragePoint(s coveragePoint) coveragePoint {
	situations = append(situations, s)
	return s
}

var (
	batchAcknowledged       = newCoveragePoint("a batch is acknowledged")
	txnCommitted            = newCoveragePoint("a transaction is committed")
	offsetCommitted         = newCoveragePoint("a group's offset is committed")
	abortedSkipped          = newCoveragePoint("a consumer skips an aborted batch")
	readFromFollower        = newCoveragePoint("a consumer reads from a follower")
	producerFenced          = newCoveragePoint("a producer is fenced")
	duplicateAtNewLeader    = newCoveragePoint("a new leader recognizes a duplicate")
	tooFewReplicas          = newCoveragePoint("a produce finds too few replicas")
	shardRefused            = newCoveragePoint("a log refuses a coordinator's records")
	markerUnanswered        = newCoveragePoint("a marker gets no response")
	messageLost             = newCoveragePoint("a message is lost")
	lateRequest             = newCoveragePoint("a request arrives after its sender gave up")
	controllerChanged       = newCoveragePoint("the quorum elects a leader again")
	metadataTruncated       = newCoveragePoint("a metadata log is truncated")
	followerTruncated       = newCoveragePoint("a follower truncates its log")
	proposalRefused         = newCoveragePoint("the controller refuses a replica for the ISR")
	proposalOutdated        = newCoveragePoint("a proposed ISR is outdated")
	leaderFromISR           = newCoveragePoint("an in-sync replica is elected")
	leaderFromELR           = newCoveragePoint("an eligible leader replica is elected")
	lastLeaderElected       = newCoveragePoint("the last known leader is elected")
	replicaMoved            = newCoveragePoint("a reassignment completes")
	leaderSlowed            = newCoveragePoint("a leader holds records back for its throttle")
	followerSlowed          = newCoveragePoint("a follower waits for its throttle")
	lossReported            = newCoveragePoint("a replica reports lost records")
	directoryClaimed        = newCoveragePoint("a replica claims its directory")
	diskRolledBack          = newCoveragePoint("a disk is rolled back")
	logDeleted              = newCoveragePoint("a partition's directory is deleted")
	repairedFromCorruptCopy = newCoveragePoint("a damaged replica serves the repair of another")
	topicMadeAgain          = newCoveragePoint("a topic is made again")
	nodeRemoved             = newCoveragePoint("a node is unregistered and returns empty")
	diskFailed              = newCoveragePoint("one of two disks fails")
	diskFull                = newCoveragePoint("a produce finds a full disk")
	replicaHeld             = newCoveragePoint("a replica waits for a missing disk")
	secondDiskReplaced      = newCoveragePoint("one of two disks is replaced")
	replicaChangedDisk      = newCoveragePoint("a replica moves to another disk")
	moveResumed             = newCoveragePoint("a start begins a move again")
	fencedEarly             = newCoveragePoint("a broker is fenced before its session ends")
	fencedByMistake         = newCoveragePoint("false evidence fences a broker")
	quickFailover           = newCoveragePoint("a failover is held to one second")
)

func (w *simulation) countCoverage(s coveragePoint) { w.counts[s]++ }

func coveragePoints(tiered bool) []coveragePoint {
	if tiered {
		return slices.Concat(namesOf(tieredActions), tieredSituations)
	}
	return slices.Concat(namesOf(disturbances, destructions, scenes, chores, diskActions), situations)
}

// reportCoverage logs how often each coverage point was reached. If all is true, a count of 0 fails
// the test.
func reportCoverage(t *testing.T, counts map[coveragePoint]int, all, tiered bool) {
	t.Helper()
	for _, s := range coveragePoints(tiered) {
		t.Logf("%8d %s", counts[s], s)
		if all && counts[s] == 0 {
			t.Errorf("never happened: %s", s)
		}
	}
}
