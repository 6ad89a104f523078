// Package history checks what the clients of a broker observed during a test run, and reports
// behavior that a correct Kafka broker never produces. Most anomalies and their names come
// from Jepsen's Kafka workload (jepsen.tests.kafka). The comment of each check explains its
// anomalies.
//
// The package does not depend on a client library: a test run records operations, watermarks
// and committed offsets, and FindAnomalies examines them afterwards. Each record value is unique in a
// run and identifies its record.
//
// FindShareGroupAnomalies does the same for the deliveries and acknowledgements of a share group.
package history

import (
	"sync"
	"time"
)

// Partition is the name of a partition, such as "topic-0".
type Partition string

// Record is a record that a client sent or received.
type Record struct {
	Partition Partition
	Offset    int64  // -1 if the client does not know it.
	Value     string // Unique in the history.
	Of        string // The value of the input record that this one was derived from, or empty.
}

// OperationOutcome is the result of an operation, as far as the client knows.
type OperationOutcome int8

// The possible outcomes of an operation.
const (
	Unknown   OperationOutcome = iota // The client asked to commit and got no response.
	Committed                         // Committed or acknowledged.
	Aborted                           // Aborted, or the client never asked to commit.
)

// ClientOperation is one operation of a client: a transaction, a non-transactional send, or a poll.
type ClientOperation struct {
	Process    int // Identifies the client; a recreated client gets a new number.
	Begin, End time.Duration
	Outcome    OperationOutcome
	Moved      bool     // The consumer's positions were reset since its previous operation.
	Polls      []Record // In the order of arrival.
	Sends      []Record // In the order of sending.
}

// WatermarkSample is a sample of a partition's high watermark and last stable offset. A single observing
// client takes all samples of a test run.
type WatermarkSample struct {
	Partition Partition
	Stable    int64 // Last stable offset.
	High      int64 // High watermark.
	Epoch     int32 // Leader epoch of the broker that answered.
}

// CommittedOffsetSample is a sample of a consumer group's committed offset, taken by the test's observing
// client.
type CommittedOffsetSample struct {
	Group     string
	Partition Partition
	Offset    int64 // -1 means none.
	Epoch     int32 // Leader epoch of the coordinator that answered.
}

// ExactlyOncePipeline describes a consumer group that produces one output record for each record of its
// input partitions.
type ExactlyOncePipeline struct {
	Group string
	In    []Partition
	Out   []Partition
}

// History holds everything that clients observed during a test run. Its methods are safe for
// concurrent use; its fields may be used only after the run.
type History struct {
	Ops       []ClientOperation
	Marks     []WatermarkSample       // In the order in which they were seen.
	Commits   []CommittedOffsetSample // In the order in which they were seen.
	Processed []ExactlyOncePipeline

	// Final has all records of each partition after all clients have stopped, read with
	// read_committed.
	Final map[Partition][]Record
	// Logs holds all records of each partition at the end of the test, read with read_uncommitted. A
	// transaction marker appears as a record without a value.
	Logs map[Partition][]Record
	// Losses has an entry for each fault that has destroyed the last copy of a batch.
	Losses []Loss

	mu sync.Mutex
}

// AddOperation records an operation.
func (h *History) AddOperation(op ClientOperation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Ops = append(h.Ops, op)
}

// AddWatermarkSample records a partition's high watermark and last stable offset.
func (h *History) AddWatermarkSample(m WatermarkSample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Marks = append(h.Marks, m)
}

// AddCommittedOffset records a committed offset.
func (h *History) AddCommittedOffset(c CommittedOffsetSample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Commits = append(h.Commits, c)
}
