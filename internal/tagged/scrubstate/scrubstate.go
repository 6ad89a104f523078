// Package scrubstate lets DescribeLogDirs start a scrub and report on it. It uses a tagged field that other clients
// never send, and other brokers ignore.
package scrubstate

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
)

const (
	requestField tagged.Field[Request] = tagged.Scrub
	statusField  tagged.Field[Status]  = tagged.Scrub
)

// Request asks for the Status of each directory.
type Request struct {
	// Start also starts a scrub, which needs the right ALTER on the cluster. If one is running, it gets more to do.
	Start bool   `json:"start,omitempty"`
	Topic string `json:"topic,omitempty"` // Empty for all topics.
	// BytesPerSecond limits the reads of each directory. 0 means moldau.scrub.bytes.per.second, and -1 no limit.
	BytesPerSecond int64 `json:"bytes_per_second,omitempty"`
}

// Status describes the scrub of one directory, and the damage in it.
type Status struct {
	// Process changes when the node restarts, which ends a requested scrub.
	Process int64 `json:"process"`
	// These fields describe the requested scrub that is running, or else the last one.
	Replicas     int   `json:"replicas"`
	DoneReplicas int   `json:"done_replicas"`
	Bytes        int64 `json:"bytes"`
	DoneBytes    int64 `json:"done_bytes"`
	// Unread counts the replicas that it could not read to their end. The node's log has the reasons.
	Unread int `json:"unread"`

	// Repaired counts the segments that were replaced since the node has started.
	Repaired int64 `json:"repaired"`
	// Waiting counts the replicas that wait for a repair, also of an index.
	Waiting int `json:"waiting"`
	// Damage lists at most MaxDamage ranges.
	Damage []Damage `json:"damage,omitempty"`
	// LastPass is when the last periodic scrub has ended; zero if none has.
	LastPass time.Time `json:"last_pass,omitzero"`
}

// MaxDamage bounds Status.Damage.
const MaxDamage = 100

// Damage is a range of records that a replica cannot serve.
type Damage struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	First     int64  `json:"first_offset"`
	Last      int64  `json:"last_offset"`
	// Lost says that no replica has the records, so readers skip them. Otherwise they wait for a repair.
	Lost bool `json:"lost"`
	// StopsReaders says that no replica has the records, and that they cannot be skipped. An operator must act.
	StopsReaders bool `json:"stops_readers,omitempty"`
}

// Ask adds r to a request of version 2 or later.
func Ask(req *kmsg.DescribeLogDirsRequest, r Request) { requestField.Put(&req.UnknownTags, r) }

// Asked returns what Ask has added.
func Asked(req *kmsg.DescribeLogDirsRequest) (Request, bool) {
	return requestField.Get(&req.UnknownTags)
}

// Put adds a status to a directory of a response.
func Put(dir *kmsg.DescribeLogDirsResponseDir, s Status) { statusField.Put(&dir.UnknownTags, s) }

// Get returns the status of a directory. ok is false if the broker has sent none, as Apache Kafka does.
func Get(dir *kmsg.DescribeLogDirsResponseDir) (s Status, ok bool) {
	return statusField.Get(&dir.UnknownTags)
}
