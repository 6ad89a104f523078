package scenario

import (
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// barrier waits until all brokers know what the controller has decided so far. It writes a
// number into a config of its topic and waits until every broker returns that number. This is
// enough because brokers apply metadata in order. Any goroutine may use it.
type barrier struct {
	topic   string
	started atomic.Int64  // The number of the last round that has started.
	busy    chan struct{} // Holds a token during a round. Its owner may use done.
	done    int64         // The number of the last round that is complete.
}

// changesMetadata has the requests that the controller answers before the brokers know the
// change.
var changesMetadata = []kmsg.Key{
	kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.AlterConfigs,
	kmsg.IncrementalAlterConfigs, kmsg.AlterPartitionAssignments, kmsg.ElectLeaders,
}

// after waits until all brokers know the effect of a request. A nil barrier does not wait.
func (b *barrier) after(t *T, req kmsg.Request) {
	if b == nil || !slices.Contains(changesMetadata, kmsg.Key(req.Key())) {
		return
	}
	tooEarly := b.started.Load()
	select {
	case b.busy <- struct{}{}:
		defer func() { <-b.busy }()
	case <-t.ctx.Done():
		t.Fatalf("waited in vain for all brokers to know a change")
	}
	if b.done > tooEarly {
		return // Another scenario has completed a round that started after the request.
	}
	round := b.started.Add(1)
	value := strconv.FormatInt(round, 10)
	// The round has its own connections, so that the report of a failure shows the scenario's
	// last exchange.
	own := &T{target: t.target, ctx: t.ctx, node: t.node, part: "waiting for all brokers to know a change"}
	defer own.Reconnect()
	sent := own.Send(own.Conn(), 0, IncrementalAlter(kmsg.ConfigResourceTypeTopic, b.topic, Set("retention.bytes", value)))
	own.OK("alter "+b.topic, One(own, "resources", Receive[*kmsg.IncrementalAlterConfigsResponse](own, own.Conn(), sent).Resources).ErrorCode)
	own.OnEachBroker(func() { own.WaitForSetting(b.topic, "retention.bytes", value) })
	b.done = round
}
