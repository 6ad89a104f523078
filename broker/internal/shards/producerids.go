package shards

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ProducerIDs hands out producer ids from blocks that the controller assigns
// (AllocateProducerIds). The cluster never reuses an id, because each block is written to the
// metadata log before its first use. ProducerIDs is safe for concurrent use.
type ProducerIDs struct {
	allot func(context.Context) (start int64, n int32, err error)
	// block holds the range of unused producer ids. The channel also acts as a lock: a goroutine
	// receives the range to lock it, and sends the range back to unlock it. A mutex is not used,
	// because a context cannot cancel the wait for a mutex.
	block chan producerIDBlock
}

type producerIDBlock struct{ next, end int64 }

// newProducerIDs returns a ProducerIDs that gets each new block of ids from the allot
// callback.
func newProducerIDs(allot func(context.Context) (start int64, n int32, err error)) *ProducerIDs {
	ids := &ProducerIDs{allot: allot, block: make(chan producerIDBlock, 1)}
	ids.block <- producerIDBlock{}
	return ids
}

// nextRange allocates up to count consecutive producer ids. It returns the first id and the number
// of ids (1 <= n <= count). If the current block of ids is used up, it requests a new block from the
// controller. It fails if that request fails or ctx is done.
func (ids *ProducerIDs) nextRange(ctx context.Context, count int32) (first int64, n int32, err error) {
	b, err := ids.acquireIDBlock(ctx)
	if err != nil {
		return -1, 0, err
	}
	defer func() { ids.block <- b }()
	first, n = b.next, int32(min(int64(count), b.end-b.next))
	b.next += int64(n)
	return first, n, nil
}

// NextID returns a new producer id. It requests a new block if the current one is used up, and
// fails if that request fails or ctx is done.
func (ids *ProducerIDs) NextID(ctx context.Context) (int64, error) {
	id, _, err := ids.nextRange(ctx, 1)
	return id, err
}

// acquireIDBlock locks and returns the current block of producer ids. If that block is used up, it
// gets a new block from the controller. After a successful call, the caller must unlock the block by
// sending it to the channel ids.block.
func (ids *ProducerIDs) acquireIDBlock(ctx context.Context) (producerIDBlock, error) {
	var b producerIDBlock
	select {
	case b = <-ids.block:
	case <-ctx.Done():
		return b, ctx.Err()
	}
	if b.next < b.end {
		return b, nil
	}
	start, n, err := ids.allot(ctx)
	if err != nil {
		ids.block <- b
		return b, err
	}
	if n <= 0 || start < b.end {
		panic(fmt.Sprintf("BUG: shards: the controller allotted %d producer ids from %d, after %d", n, start, b.end))
	}
	return producerIDBlock{start, start + int64(n)}, nil
}

// allocateProducerIDs requests a block of producer ids from the controller. It waits until
// this broker is registered.
func (o Options) allocateProducerIDs(ctx context.Context) (first int64, count int32, err error) {
	select {
	case <-o.Ready:
	case <-ctx.Done():
		return 0, 0, ctx.Err()
	}
	req := &kmsg.AllocateProducerIDsRequest{BrokerID: o.Settings.NodeID, BrokerEpoch: o.BrokerEpoch()}
	resp, err := o.Controller.Send(ctx, req)
	if err != nil {
		return 0, 0, err
	}
	block := resp.(*kmsg.AllocateProducerIDsResponse)
	return block.ProducerIDStart, block.ProducerIDLen, kerr.ErrorForCode(block.ErrorCode)
}
