package replication

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// The first append to a log creates its files, which takes as long as a hundred other appends. If a response has the
// first records of thousands of partitions, the fetcher's other partitions must not wait for all those files. So the
// fetcher drops most of these records, and asks for them again a few partitions at a time.

// newLogsPerFetch is how many logs a response may create without waiting, and how many waiting ones each request adds.
// A record of another topic waits for about three such responses. With very few, the round trips would let a follower
// fall behind a leader that creates logs all the time.
const newLogsPerFetch = 16

// newLogQueue holds the partitions whose first records were dropped. Topics take turns, so that a small topic does not
// wait for a large one. Only the fetcher's goroutine uses it.
type newLogQueue struct {
	turns   []kafkaid.ID                        // The keys of byTopic; the first is next.
	byTopic map[kafkaid.ID][]*replica.Partition // May have partitions that no longer wait.
	// waits is true for a partition that waits. It is false from its turn until its records have arrived.
	waits map[*replica.Partition]bool
}

func (q *newLogQueue) isEmpty() bool { return len(q.turns) == 0 }

func (q *newLogQueue) isWaiting(p *replica.Partition) bool { return q.waits[p] }

func (q *newLogQueue) forget(p *replica.Partition) { delete(q.waits, p) }

// mayAppend reports whether p gets the records of this response. If not, p waits. left counts down the logs that the
// response may still create.
func (q *newLogQueue) mayAppend(p *replica.Partition, left *int) bool {
	if _, hasWaited := q.waits[p]; hasWaited || p.Log().HasFiles() {
		q.forget(p)
		return true
	}
	if *left > 0 {
		*left--
		return true
	}
	if q.waits == nil {
		q.waits, q.byTopic = map[*replica.Partition]bool{}, map[kafkaid.ID][]*replica.Partition{}
	}
	topic := p.ID().TopicID
	if len(q.byTopic[topic]) == 0 {
		q.turns = append(q.turns, topic)
	}
	q.byTopic[topic], q.waits[p] = append(q.byTopic[topic], p), true
	return false
}

// next ends the wait of a partition and returns it. It returns nil if none waits.
func (q *newLogQueue) next() *replica.Partition {
	for !q.isEmpty() {
		topic := q.turns[0]
		list := q.byTopic[topic]
		if q.turns, q.byTopic[topic] = q.turns[1:], list[1:]; len(list) > 1 {
			q.turns = append(q.turns, topic)
		} else {
			delete(q.byTopic, topic)
		}
		if p := list[0]; q.waits[p] {
			q.waits[p] = false
			return p
		}
	}
	if len(q.waits) == 0 {
		*q = newLogQueue{} // Maps do not shrink.
	}
	return nil
}

// admitNewLogs adds waiting partitions to the session. If the session is empty afterwards, no partition waits.
func (f *fetcher) admitNewLogs(now time.Time) {
	for admitted := 0; admitted < newLogsPerFetch || f.session.Len() == 0; admitted++ {
		p := f.newLogs.next()
		if p == nil {
			return
		}
		f.updateSessionPartition(now, p)
	}
}
