// Package wiretest checks responses for tests that play a client.
package wiretest

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
)

// mayBeUnknown lists the cases in which Kafka itself answers UNKNOWN_SERVER_ERROR.
var mayBeUnknown = map[kmsg.Key]string{
	kmsg.JoinGroup:    "the group's record is larger than the topic allows",
	kmsg.SyncGroup:    "the group's record is larger than the topic allows",
	kmsg.OffsetCommit: "the commit's record is larger than the topic allows",

	kmsg.ShareAcknowledge: "the share coordinator has no state for the partition",

	kmsg.CreatePartitions:        "more partitions than one change may make",
	kmsg.IncrementalAlterConfigs: "an operation of no known kind",
}

// UnknownServerErrors counts the fields of a response that hold UNKNOWN_SERVER_ERROR. Each shows an
// error that the broker does not map to a code. APIs for which Kafka uses this code count as 0.
func UnknownServerErrors(resp kmsg.Response) (n int) {
	if _, ok := mayBeUnknown[kmsg.Key(resp.Key())]; ok {
		return 0
	}
	for code := range instrument.ErrorCodes(resp) {
		if code == kerr.UnknownServerError.Code {
			n++
		}
	}
	return n
}
