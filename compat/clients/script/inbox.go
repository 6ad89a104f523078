package script

import (
	"slices"
	"sync"
	"time"
)

// RecordQueue lets a client that delivers records through callbacks implement the Consumer interface.
// The callbacks pass records to Put, and Poll returns them.
type RecordQueue struct {
	records chan queuedRecord
	failed  chan struct{} // Closed after the first failure.
	polled  map[string]map[int]int64

	mu struct {
		sync.Mutex

		err  error
		held []string
	}
}

type queuedRecord struct {
	topic  string
	record Record
}

// NewRecordQueue returns an empty RecordQueue.
func NewRecordQueue() *RecordQueue {
	return &RecordQueue{records: make(chan queuedRecord), failed: make(chan struct{}), polled: map[string]map[int]int64{}}
}

// Put passes a record to Poll. It blocks until Poll takes the record or the done channel is closed.
func (i *RecordQueue) Put(done <-chan struct{}, topic string, r Record) {
	select {
	case i.records <- queuedRecord{topic, r}:
	case <-done:
	}
}

// SetError makes all later Poll calls return err. Only the first error is kept.
func (i *RecordQueue) SetError(err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.mu.err == nil {
		i.mu.err = err
		close(i.failed)
	}
}

// Err returns the first error passed to SetError, or nil.
func (i *RecordQueue) Err() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.mu.err
}

// Poll implements Consumer.
func (i *RecordQueue) Poll(within time.Duration) ([]Record, error) {
	var got []Record
	for end := time.After(within); ; {
		select {
		case <-i.failed:
			return nil, i.Err()
		case <-end:
			return got, nil
		case d := <-i.records:
			got = append(got, d.record)
			if i.polled[d.topic] == nil {
				i.polled[d.topic] = map[int]int64{}
			}
			i.polled[d.topic][d.record.Partition] = d.record.Offset + 1
		}
	}
}

// CommitPolledOffsets calls commit with the next offset to read for each polled partition, keyed by
// topic and partition.
func (i *RecordQueue) CommitPolledOffsets(commit func(offsets map[string]map[int]int64) error) error {
	err := commit(i.polled)
	if err == nil {
		clear(i.polled)
	}
	return err
}

// SetAssignedPartitions records the partitions currently assigned to the group member.
func (i *RecordQueue) SetAssignedPartitions(partitions []string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.mu.held = partitions
}

// AssignedPartitions implements Consumer.
func (i *RecordQueue) AssignedPartitions() []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Clone(i.mu.held)
}
