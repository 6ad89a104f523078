package differential

import (
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// timingField is the name under which the timing of a response is compared, as if it were one of its fields.
const timingField = "Timing"

// The values of timingField. Exact times cannot be compared, because they depend on the load of the machine.
const (
	answeredEarly    = "before the timeout"
	waitedForTimeout = "waited for the timeout"
)

// timeoutOf returns for how long the broker may hold a request back: MaxWaitMillis of a fetch, or TimeoutMillis of a
// request that waits for replicas or the controller. It returns 0 for other requests. JoinGroup and SyncGroup wait for
// other members instead; see compareBlockedJoinSyncResponses.
func timeoutOf(req kmsg.Request) time.Duration {
	for _, name := range []string{"MaxWaitMillis", "TimeoutMillis"} {
		if field := reflect.ValueOf(req).Elem().FieldByName(name); field.CanInt() {
			return time.Duration(max(field.Int(), 0)) * time.Millisecond
		}
	}
	return 0
}

// addTiming adds timingField to the response of a request that can wait.
func (n *messageTreeNode) addTiming(req kmsg.Request, took time.Duration) {
	timeout := timeoutOf(req)
	if timeout == 0 {
		return
	}
	timing := &messageTreeNode{text: answeredEarly, zero: true} // Transcripts leave the usual case out.
	if took >= timeout*9/10 {                                   // Timers may fire a little early.
		timing = &messageTreeNode{text: waitedForTimeout}
	}
	n.names, n.inside = append(n.names, timingField), append(n.inside, timing)
}

// fetchesAboveLastStable reports whether a read_committed fetch asks for an offset above the last stable offset that
// its response reports.
func fetchesAboveLastStable(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) bool {
	type partition struct {
		topic  string
		id     [16]byte
		number int32
	}
	key := func(topic string, id [16]byte, number int32) partition {
		if req.Version >= 13 {
			return partition{id: id, number: number}
		}
		return partition{topic: topic, number: number}
	}
	offsets := map[partition]int64{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			offsets[key(t.Topic, t.TopicID, p.Partition)] = p.FetchOffset
		}
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && offsets[key(t.Topic, t.TopicID, p.Partition)] > p.LastStableOffset {
				return req.IsolationLevel == 1
			}
		}
	}
	return false
}
