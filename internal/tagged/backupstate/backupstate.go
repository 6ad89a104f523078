// Package backupstate has the two tagged fields (KIP-482) of the backup. Apache Kafka ignores both.
//
// With a field of DescribeCluster, a client asks a broker how old the backup is. It needs the permission Describe on the
// cluster. With a field of a WriteTxnMarkers request without markers, one broker asks another for a step of a round. That
// needs ClusterAction. A broker without a backup answers without the field.
package backupstate

import (
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// State is what a broker knows about the backup of its cluster.
type State struct {
	// Age is what a disaster would lose now: the time since the cluster was last as the newest consistent restore point has it. If
	// Known is false, the broker has heard of no consistent restore point, and Age is the time since it started.
	Age   time.Duration
	Known bool
	// Interval is moldau.backup.interval.ms.
	Interval time.Duration
	// Trouble says why the last round gave no consistent restore point; it is empty if all is well.
	Trouble string
}

// IsLate reports whether several rounds in a row have failed.
func (s State) IsLate() bool { return s.Age > max(6*s.Interval, time.Minute) }

// String describes the state for a person.
func (s State) String() string {
	text := "the newest consistent backup is " + s.Age.Round(time.Second).String() + " old"
	if !s.Known {
		text = "no consistent backup since the broker started " + s.Age.Round(time.Second).String() + " ago"
	}
	if s.Trouble != "" {
		text += "; the cluster tries every " + s.Interval.String() + ", and its last attempt reported: " + s.Trouble
	}
	return text
}

// NewRequest returns a request for the state.
func NewRequest() *kmsg.DescribeClusterRequest {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(tagged.Backup, []byte{1})
	return req
}

// IsAsked reports whether a request asks for the state.
func IsAsked(req *kmsg.DescribeClusterRequest) bool { return len(find(&req.UnknownTags)) > 0 }

// Put adds the state to a response.
func Put(resp *kmsg.DescribeClusterResponse, s State) {
	value := []byte{0}
	if s.Known {
		value[0] = 1
	}
	value = binary.BigEndian.AppendUint64(value, uint64(s.Age))
	value = binary.BigEndian.AppendUint64(value, uint64(s.Interval))
	resp.UnknownTags.Set(tagged.Backup, append(value, s.Trouble...))
}

// Get returns the state in a response. ok is false if the broker has no backup, or does not tell.
func Get(resp *kmsg.DescribeClusterResponse) (s State, ok bool) {
	v := find(&resp.UnknownTags)
	if len(v) < 17 {
		return State{}, false
	}
	return State{time.Duration(binary.BigEndian.Uint64(v[1:])), v[0] == 1, time.Duration(binary.BigEndian.Uint64(v[9:])), string(v[17:])}, true
}

// SetStep adds a step of a round, or its reply, to the tags of a WriteTxnMarkers request or response.
func SetStep(tags *kmsg.Tags, step []byte) { tags.Set(tagged.Backup, step) }

// Step returns what SetStep has added, or nil.
func Step(tags *kmsg.Tags) []byte { return find(tags) }

func find(tags *kmsg.Tags) []byte {
	value, _ := tagged.Find(tags, tagged.Backup)
	return value
}
