// Package backupstate defines the backup's two tagged fields (KIP-482). Apache Kafka ignores both.
//
// A client uses the field in DescribeCluster to ask for the backup's status, and needs Describe on the cluster. The
// broker that leads the backup uses the field in an empty WriteTxnMarkers request to send commands to other brokers,
// and needs ClusterAction. A broker whose backup is off responds without the field.
package backupstate

import (
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// State is what a broker knows about the backup of its cluster.
type State struct {
	// Age is the time since the newest consistent restore point last matched the cluster. A disaster would lose that
	// much data. If Known is false, the broker knows of no such restore point, and Age is its uptime.
	Age   time.Duration
	Known bool
	// Interval is moldau.backup.interval.ms.
	Interval time.Duration
	// Trouble says why the last round gave no consistent restore point; it is empty if all is well.
	Trouble string
}

// IsLate reports whether the backup is more than six intervals old, and more than a minute.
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
func IsAsked(req *kmsg.DescribeClusterRequest) bool {
	return len(tagged.Bytes(&req.UnknownTags, tagged.Backup)) > 0
}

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

// Get returns the state in a response. ok is false if the response has no such field, for example if the backup is off.
func Get(resp *kmsg.DescribeClusterResponse) (s State, ok bool) {
	v := tagged.Bytes(&resp.UnknownTags, tagged.Backup)
	if len(v) < 17 {
		return State{}, false
	}
	return State{time.Duration(binary.BigEndian.Uint64(v[1:])), v[0] == 1, time.Duration(binary.BigEndian.Uint64(v[9:])), string(v[17:])}, true
}

// SetStep adds the backup leader's command, or the reply to it, to the tags of a WriteTxnMarkers request or response.
func SetStep(tags *kmsg.Tags, step []byte) { tags.Set(tagged.Backup, step) }

// Step returns what SetStep has added, or nil.
func Step(tags *kmsg.Tags) []byte { return tagged.Bytes(tags, tagged.Backup) }
