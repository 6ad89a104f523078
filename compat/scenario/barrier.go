package scenario

import (
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// metadataPropagationWaiter waits until all brokers have applied the controller's metadata changes so far. In
// each round, it writes a number to a config of a dedicated topic and waits until every broker
// returns that number. Brokers apply metadata in order, so they have then applied all earlier
// changes too. It is safe for concurrent use.
type metadataPropagationWaiter struct {
	topic   string
	started atomic.Int64  // The number of the last round that has started.
	busy    chan struct{} // A lock held during a round; guards done.
	done    int64         // The number of the last round that is complete.
}

// changesMetadata lists the APIs that change metadata. The controller responds to these
// requests before the brokers have learned of the change.
var changesMetadata = []kmsg.Key{
	kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.AlterConfigs,
	kmsg.IncrementalAlterConfigs, kmsg.AlterPartitionAssignments, kmsg.ElectLeaders,
}

// awaitPropagation waits until all brokers have applied the metadata change made by req. A nil barrier
// does not wait.
func (b *metadataPropagationWaiter) awaitPropagation(t *T, req kmsg.Request) {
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
		return // Another scenario's barrier round already covered this request.
	}
	round := b.started.Add(1)
	value := strconv.FormatInt(round, 10)
	// Use separate connections, so that a failure report shows the scenario's last request
	// instead of a barrier request.
	own := &T{target: t.target, ctx: t.ctx, node: t.node, part: "waiting for all brokers to know a change"}
	defer own.Reconnect()
	sent := own.SendRequest(own.Conn(), 0, NewIncrementalAlterConfigsRequest(kmsg.ConfigResourceTypeTopic, b.topic, NewSetConfigChange("retention.bytes", value)))
	own.RequireNoErrorCode("alter "+b.topic, RequireOneElement(own, "resources", ReceiveResponse[*kmsg.IncrementalAlterConfigsResponse](own, own.Conn(), sent).Resources).ErrorCode)
	own.RunOnEachBroker(func() { own.WaitForTopicConfig(b.topic, "retention.bytes", value) })
	b.done = round
}
