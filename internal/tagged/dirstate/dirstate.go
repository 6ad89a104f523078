// Package dirstate adds what Kafka does not tell about a log directory to DescribeLogDirs: how full it is,
// and why it is offline. It uses a tagged field that other clients never ask for, and other brokers ignore.
package dirstate

import (
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// State describes a log directory of a Moldau broker.
type State struct {
	// Full is true if only ReserveBytes are free, so that producers are refused.
	Full         bool
	ReserveBytes int64
	// UntilFull is when the disk will be full at the rate of the last hour; negative if it does not fill.
	UntilFull time.Duration
	// Failure says why the directory is offline; empty if it is online.
	Failure string
}

// Ask makes the request ask for the state of each directory. It needs version 2 or later.
func Ask(req *kmsg.DescribeLogDirsRequest) { req.UnknownTags.Set(tagged.DirState, []byte{1}) }

// IsAsked reports whether Ask was called on the request.
func IsAsked(req *kmsg.DescribeLogDirsRequest) bool {
	return tagged.Bytes(&req.UnknownTags, tagged.DirState) != nil
}

// Put adds a state to a directory of a response.
func Put(dir *kmsg.DescribeLogDirsResponseDir, s State) {
	value := []byte{0}
	if s.Full {
		value[0] = 1
	}
	value = binary.BigEndian.AppendUint64(value, uint64(s.ReserveBytes))
	value = binary.BigEndian.AppendUint64(value, uint64(s.UntilFull))
	dir.UnknownTags.Set(tagged.DirState, append(value, s.Failure...))
}

// Get returns the state of a directory. ok is false if the broker has sent none, as Apache Kafka does.
func Get(dir *kmsg.DescribeLogDirsResponseDir) (s State, ok bool) {
	v := tagged.Bytes(&dir.UnknownTags, tagged.DirState)
	if len(v) < 17 {
		return State{UntilFull: -1}, false
	}
	return State{v[0] == 1, int64(binary.BigEndian.Uint64(v[1:])), time.Duration(binary.BigEndian.Uint64(v[9:])), string(v[17:])}, true
}
