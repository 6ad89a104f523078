package txn

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Shorter names for the states of a transactional id.
const (
	empty          = kmsg.TransactionStateEmpty
	ongoing        = kmsg.TransactionStateOngoing
	prepareCommit  = kmsg.TransactionStatePrepareCommit
	prepareAbort   = kmsg.TransactionStatePrepareAbort
	completeCommit = kmsg.TransactionStateCompleteCommit
	completeAbort  = kmsg.TransactionStateCompleteAbort
)

const (
	// maxEpoch is the highest producer epoch. Clients never get it, so the coordinator can always
	// fence a producer by bumping its epoch.
	maxEpoch int16 = math.MaxInt16
	// lastEpoch is the highest epoch that a client gets.
	lastEpoch = maxEpoch - 1
	// noEpoch and noID mean that there is no epoch or producer id.
	noEpoch int16 = -1
	noID    int64 = -1
	// noTimeout is the timeout of a transaction in a two-phase commit (KIP-939), which
	// never times out.
	noTimeout = math.MaxInt32
)

// transaction is the state of a transactional id, as stored in its newest record. A shard
// never modifies a transaction in place.
type transaction struct {
	id         string
	producerID int64
	// prevProducerID is the old producer id if this record assigned a new id, and noID otherwise. A
	// producer gets a new id when its epochs are exhausted. The coordinator needs the old id to
	// recognize a retry of the request that caused the change.
	prevProducerID int64
	// nextProducerID replaces producerID when the transaction is complete; noID means that the id
	// stays the same. It is set only in the states PrepareCommit and PrepareAbort.
	nextProducerID int64
	epoch          int16
	timeoutMs      int32
	status         kmsg.TransactionState
	topics         []TopicPartitions // Sorted, without duplicates.
	// startMs is the start time of the newest transaction, in Unix milliseconds. It is -1 if no
	// transaction has started since the last InitProducerId.
	startMs  int64
	updateMs int64
	// clientVersion is the transaction protocol version (KIP-890) that the newest transaction
	// uses.
	clientVersion int16
}

// transactionalIDState is the in-memory state of a transactional id. Only the embedded transaction is stored
// in the log.
type transactionalIDState struct {
	transaction

	// last lets the coordinator recognize a retry of a request that bumped the epoch. If the producer
	// itself requested the latest bump, last is the epoch before that bump. Otherwise it is noEpoch.
	// A coordinator failover loses the value. A retrying producer is then fenced, which is safe.
	last int16
	// written is true if all transaction markers are written, but appending the CompleteCommit or
	// CompleteAbort record failed and must be retried. It is also true if they must not be sent; see mayHaveCompleted.
	written bool
	// history has the outcomes of earlier transactions. sawInit is true if it has all of the current epoch.
	history history
	sawInit bool
	// connections is for the current epoch, and only for a producer without KIP-890.
	connections connectionOrder
}

// TopicPartitions holds some partitions of a topic, sorted.
type TopicPartitions struct {
	Name       string
	Partitions []int32
}

// isPreparingCommitOrAbort reports whether the state is PrepareCommit or PrepareAbort: the outcome is decided,
// but the transaction is not complete yet.
func (t *transaction) isPreparingCommitOrAbort() bool {
	return t.status == prepareCommit || t.status == prepareAbort
}

// isCommittingOrCommitted reports whether the coordinator has decided to commit the transaction.
func (t *transaction) isCommittingOrCommitted() bool {
	return t.status == prepareCommit || t.status == completeCommit
}

// isEpochExhausted reports whether the producer id has reached the highest epoch that a client can
// get.
func (t *transaction) isEpochExhausted() bool { return t.epoch >= lastEpoch }

// nextEpoch returns the epoch plus one, but at most maxEpoch. The limit prevents an overflow, which
// would let every fenced producer write again.
func (t *transaction) nextEpoch() int16 { return min(t.epoch, lastEpoch) + 1 }

// containsPartition reports whether a partition is in the transaction.
func (t *transaction) containsPartition(topic string, partition int32) bool {
	return containsPartition(t.topics, topic, partition)
}

func containsPartition(topics []TopicPartitions, topic string, partition int32) bool {
	i, ok := findTopic(topics, topic)
	if !ok {
		return false
	}
	_, ok = slices.BinarySearch(topics[i].Partitions, partition)
	return ok
}

func findTopic(topics []TopicPartitions, name string) (int, bool) {
	return slices.BinarySearchFunc(topics, name, func(t TopicPartitions, name string) int { return cmp.Compare(t.Name, name) })
}

// mergeTopicPartitions returns the sorted union of two partition lists. It does not change its
// arguments. The second list need not be sorted.
func mergeTopicPartitions(topics, add []TopicPartitions) []TopicPartitions {
	topics = slices.Clone(topics)
	for _, a := range add {
		if len(a.Partitions) == 0 {
			continue
		}
		i, ok := findTopic(topics, a.Name)
		if !ok {
			topics = slices.Insert(topics, i, TopicPartitions{Name: a.Name})
		}
		all := append(slices.Clone(topics[i].Partitions), a.Partitions...)
		slices.Sort(all)
		topics[i].Partitions = slices.Compact(all)
	}
	return topics
}

// isValidTransition reports whether a transaction may move from the first state to the second.
func isValidTransition(from, to kmsg.TransactionState) bool {
	resting := from == empty || from == completeCommit || from == completeAbort
	switch to {
	case empty:
		return resting
	case ongoing:
		return resting || from == ongoing
	case prepareCommit:
		return from == ongoing
	case prepareAbort:
		return resting || from == ongoing
	case completeCommit:
		return from == prepareCommit
	case completeAbort:
		return from == prepareAbort
	}
	return false
}

// assertValidTransition panics if the new state of a transactional id may not follow its current
// state.
func assertValidTransition(from *transactionalIDState, to transaction) {
	switch {
	case from == nil && to.status != empty:
		panic(fmt.Sprintf("BUG: transactional id %q would start as %v", to.id, to.status))
	case from != nil && !isValidTransition(from.status, to.status):
		panic(fmt.Sprintf("BUG: transactional id %q would go from %v to %v", to.id, from.status, to.status))
	case to.producerID < 0 || to.epoch < 0:
		panic(fmt.Sprintf("BUG: transactional id %q would get producer %d epoch %d", to.id, to.producerID, to.epoch))
	case from != nil && to.producerID == from.producerID && to.epoch < from.epoch:
		panic(fmt.Sprintf("BUG: epoch of transactional id %q would fall from %d to %d", to.id, from.epoch, to.epoch))
	}
}
