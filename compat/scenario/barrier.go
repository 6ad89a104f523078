package scenario

import (
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// metadataPropagationWaiter waits until all brokers have applied the metadata changes that the
// controller has made so far. It is safe for concurrent use.
//
// It works in rounds. A round writes the round number to a config of a dedicated topic, and waits
// until every broker reports that number. Brokers apply metadata changes in order, so a broker that
// reports the number has also applied all earlier changes.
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

// awaitPropagation waits until all brokers have applied the metadata change made by req. It returns
// immediately if b is nil or if req does not change metadata.
func (b *metadataPropagationWaiter) awaitPropagation(t *T, req kmsg.Request) {
	if b == nil || !slices.Contains(changesMetadata, kmsg.Key(req.Key())) {
		return
	}
	tooEarly := b.started.Load()
	select {
	case b.busy <- struct{}{}:
		defer func() { <-b.busy }()
	case <-t.ctx.Done():
		t.Fatalf("timed out waiting for all brokers to apply a change")
	}
	if b.done > tooEarly {
		return // Another scenario started and completed a round after this request, so all brokers have the change.
	}
	round := b.started.Add(1)
	value := strconv.FormatInt(round, 10)
	// Use a separate T, so that these helper requests stay out of the scenario's transcript.
	own := &T{target: t.target, ctx: t.ctx, node: t.node, part: "waiting for all brokers to know a change"}
	defer own.CloseConnections()
	sent := own.SendRequest(own.Conn(), 0, NewIncrementalAlterConfigsRequest(kmsg.ConfigResourceTypeTopic, b.topic, NewSetConfigChange("retention.bytes", value)))
	own.RequireNoErrorCode("alter "+b.topic, RequireOneElement(own, "resources", ReceiveResponse[*kmsg.IncrementalAlterConfigsResponse](own, own.Conn(), sent).Resources).ErrorCode)
	own.RunOnEachBroker(func() { own.WaitForTopicConfig(b.topic, "retention.bytes", value) })
	b.done = round
}
