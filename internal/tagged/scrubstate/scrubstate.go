// Package scrubstate lets DescribeLogDirs start a scrub or a salvage, and report on them. It uses a tagged field that other clients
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
	// AcceptLosses has ranges of Status.Corruption that the leader may give up. That needs the right ALTER on the cluster.
	AcceptLosses []Corruption `json:"accept_losses,omitempty"`
}

// ChangesState reports whether the request does more than ask.
func (r Request) ChangesState() bool { return r.Start || len(r.AcceptLosses) > 0 }

// Status describes the scrub of one directory, and the corruption in it.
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

	// Repaired counts the repairs of segments since the node has started.
	Repaired int64 `json:"repaired"`
	// Waiting counts the replicas that wait for a repair, also of an index.
	Waiting int `json:"waiting"`
	// Corruption lists no further replica once it has MaxCorruptions ranges.
	Corruption []Corruption `json:"damage,omitempty"`
	// LastPass is when the last periodic scrub has ended; zero if none has.
	LastPass time.Time `json:"last_pass,omitzero"`
}

// MaxCorruptions bounds Status.Corruption.
const MaxCorruptions = 100

// Corruption is a range of records that a replica cannot serve.
type Corruption struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	First     int64  `json:"first_offset"`
	Last      int64  `json:"last_offset"`
	// Lost says that a salvage has given the records up, so readers skip them. Otherwise readers stop there.
	Lost bool `json:"lost"`
	// Salvage is set by a leader that no running replica can repair. Otherwise the range waits for a repair.
	Salvage *Salvage `json:"salvage,omitempty"`
}

// Salvage describes the salvage that a leader offers. It is the same for all corrupt ranges of a partition.
type Salvage struct {
	// Unanswered has the replicas that do not respond, and may have the records. No salvage is possible until they respond.
	Unanswered []int32 `json:"unanswered,omitempty"`
	// Different has the replicas that can read the offsets, but whose log differs there, for example by compaction.
	Different []int32 `json:"different,omitempty"`
	// DeleteBefore is above 0 if no salvage is possible, because the outcome of a transaction is lost too. The records
	// before this offset must then be deleted.
	DeleteBefore int64 `json:"delete_before,omitempty"`
	// IsAccepted says that the salvage has begun.
	IsAccepted bool `json:"accepted,omitempty"`
}

// NeedsOperator reports whether the range stays until an operator acts.
func (d Corruption) NeedsOperator() bool { return d.Salvage != nil && !d.Salvage.IsAccepted }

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
