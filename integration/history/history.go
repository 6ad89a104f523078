// Package history checks what the clients of a broker observed during a test run, and reports
// behavior that a correct Kafka broker never produces. Most anomalies and their names come
// from Jepsen's Kafka workload (jepsen.tests.kafka). The comment of each check explains its
// anomalies.
//
// The package does not depend on a client library: a test run records operations, watermarks
// and committed offsets, and Check examines them afterwards. Each record value is unique in a
// run and identifies its record.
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

// Outcome is the result of an operation, as far as the client knows.
type Outcome int8

// The possible outcomes of an operation.
const (
	Unknown   Outcome = iota // The client asked to commit and got no response.
	Committed                // Committed or acknowledged.
	Aborted                  // Aborted, or the client never asked to commit.
)

// Op is an operation of one process: a transaction, a plain send, or a poll.
type Op struct {
	Process    int // Identifies the client; a recreated client gets a new number.
	Begin, End time.Duration
	Outcome    Outcome
	Moved      bool     // The consumer's positions were reset since its previous operation.
	Polls      []Record // In the order of arrival.
	Sends      []Record // In the order of sending.
}

// Mark is a sample of a partition's high watermark and last stable offset. A single observing
// client takes all samples of a test run.
type Mark struct {
	Partition Partition
	Stable    int64 // Last stable offset.
	High      int64 // High watermark.
	Epoch     int32 // Leader epoch of the broker that answered.
}

// Commit is a sample of a consumer group's committed offset, taken by the test's observing
// client.
type Commit struct {
	Group     string
	Partition Partition
	Offset    int64 // -1 means none.
	Epoch     int32 // Leader epoch of the coordinator that answered.
}

// Processing describes a consumer group that produces one output record for each record of its
// input partitions.
type Processing struct {
	Group string
	In    []Partition
	Out   []Partition
}

// History holds everything that clients observed during a test run. Its methods are safe for
// concurrent use; its fields may be used only after the run.
type History struct {
	Ops       []Op
	Marks     []Mark   // In the order in which they were seen.
	Commits   []Commit // In the order in which they were seen.
	Processed []Processing

	// Final has all records of each partition after all clients have stopped, read with
	// read_committed.
	Final map[Partition][]Record
	// Logs is like Final, but read with read_uncommitted. A transaction marker is a record
	// without a value.
	Logs map[Partition][]Record

	mu sync.Mutex
}

// Add records an operation.
func (h *History) Add(op Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Ops = append(h.Ops, op)
}

// Mark records the end offsets of a partition.
func (h *History) Mark(m Mark) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Marks = append(h.Marks, m)
}

// Commit records a committed offset.
func (h *History) Commit(c Commit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Commits = append(h.Commits, c)
}
