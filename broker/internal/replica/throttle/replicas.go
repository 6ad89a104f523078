package throttle

import (
	"strconv"
	"strings"
)

// Replicas is the set of a topic's partitions that are throttled on one broker. The zero value is
// empty. It is a string, such as ",0,7,", so that the settings of topics can be compared with ==.
type Replicas string

// All is the set of all partitions.
const All Replicas = "*"

// ParseReplicas returns the partitions that a value of leader.replication.throttled.replicas or
// follower.replication.throttled.replicas names for a broker. The value is "*" or a list of
// PARTITION:BROKER. Other items name no replica.
func ParseReplicas(value string, broker int32) Replicas {
	set := []byte(",")
	for item := range strings.SplitSeq(value, ",") {
		if item = strings.TrimSpace(item); item == string(All) {
			return All
		}
		left, right, _ := strings.Cut(item, ":")
		partition, err := strconv.ParseInt(left, 10, 32)
		if id, idErr := strconv.ParseInt(right, 10, 32); err == nil && idErr == nil && id == int64(broker) {
			set = append(strconv.AppendInt(set, partition, 10), ',')
		}
	}
	if len(set) == 1 {
		return ""
	}
	return Replicas(set)
}

// Has reports whether the partition is in the set.
func (r Replicas) Has(partition int32) bool {
	return r == All || r != "" && strings.Contains(string(r), ","+strconv.Itoa(int(partition))+",")
}
