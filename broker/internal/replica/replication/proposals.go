package replication

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// LeaderReplica is the leader replica of a partition. *replica.Partition implements it.
type LeaderReplica interface {
	ID() logreport.PartitionID
	Index() int32
	OnAlterPartitionResponse(now time.Time, a state.AlterPartitionResponseReceived)
}

// ISRChangeSender sends ISR changes to the controller (AlterPartition). Changes that are proposed
// while a request is in flight are batched into the next request. It is safe for concurrent
// use.
type ISRChangeSender struct {
	ask    func(context.Context, *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error)
	node   int32
	epoch  func() int64
	logger *slog.Logger
	news   chan struct{}

	mu struct {
		sync.Mutex

		queue map[LeaderReplica]state.ISRProposal
	}
}

// NewISRChangeSender returns an ISRChangeSender for a broker. The epoch callback returns the current
// broker epoch. The ask callback sends a request to the active controller.
func NewISRChangeSender(node int32, epoch func() int64, logger *slog.Logger,
	ask func(context.Context, *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error),
) *ISRChangeSender {
	p := &ISRChangeSender{ask: ask, node: node, epoch: epoch, logger: logger, news: make(chan struct{}, 1)}
	p.mu.queue = map[LeaderReplica]state.ISRProposal{}
	return p
}

// Propose queues a change and returns at once. It replaces an older proposal of the same
// partition.
func (p *ISRChangeSender) Propose(r LeaderReplica, change state.ISRProposal) {
	p.mu.Lock()
	p.mu.queue[r] = change
	p.mu.Unlock()
	select {
	case p.news <- struct{}{}:
	default:
	}
}

// patientAttempts is the number of failed requests to the controller after which the broker logs a
// warning. A few failures are normal, for example while the active controller changes.
const patientAttempts = 5

// Run sends the queued ISR changes until ctx ends. A change whose outcome is unknown is sent
// again after a backoff, unless its partition has proposed a newer change.
func (p *ISRChangeSender) Run(ctx context.Context) {
	backoff := peer.Backoff{Min: 50 * time.Millisecond, Max: time.Second}
	failures := 0
	for {
		select {
		case <-p.news:
		case <-ctx.Done():
			return
		}
		for batch := p.takeBatch(); len(batch) > 0; batch = p.takeBatch() {
			open, err := p.sendBatch(ctx, batch)
			if len(open) == 0 {
				backoff.Reset()
				failures = 0
				continue
			}
			if ctx.Err() != nil {
				return
			}
			if failures++; failures == patientAttempts {
				p.logger.Warn("the controller did not accept an ISR change; retrying",
					slog.Int("partitions", len(open)), slog.Any("err", err))
			}
			p.requeue(open)
			if retry.Sleep(ctx, backoff.Next()) != nil {
				return
			}
		}
	}
}

// sendBatch sends one AlterPartition request and delivers the results to the partitions. It returns
// the proposals that got no result, and the error that explains why.
func (p *ISRChangeSender) sendBatch(ctx context.Context, batch []partitionISRChange) (open []partitionISRChange, err error) {
	resp, err := p.ask(ctx, p.buildRequest(batch))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return batch, err
	}
	answers := map[partitionID]*kmsg.AlterPartitionResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			answers[partitionID{t.TopidID, t.Partitions[i].Partition}] = &t.Partitions[i]
		}
	}
	now := time.Now()
	for _, b := range batch {
		rp, ok := answers[partitionID{b.LeaderReplica.ID().TopicID, b.Index()}]
		if !ok {
			open = append(open, b)
			continue
		}
		a := toISRChangeResultEvent(b.ISRProposal.ID, rp)
		if a.Verdict == state.Unanswered {
			open, err = append(open, b), kerr.ErrorForCode(rp.ErrorCode)
			continue
		}
		b.OnAlterPartitionResponse(now, a)
	}
	return open, err
}

// partitionISRChange is the proposed ISR change of one partition in an AlterPartition request.
type partitionISRChange struct {
	LeaderReplica
	state.ISRProposal
}

// maxProposals limits the number of ISR changes in one AlterPartition request. The controller
// writes one metadata record per change.
const maxProposals = 5000

// takeBatch removes up to maxProposals proposals from the queue and returns them.
func (p *ISRChangeSender) takeBatch() []partitionISRChange {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := make([]partitionISRChange, 0, min(len(p.mu.queue), maxProposals))
	for r, change := range p.mu.queue {
		if len(out) == maxProposals {
			break
		}
		out = append(out, partitionISRChange{r, change})
		delete(p.mu.queue, r)
	}
	return out
}

// requeue puts unanswered ISR proposals back into the queue. It skips partitions that have queued a
// newer proposal.
func (p *ISRChangeSender) requeue(batch []partitionISRChange) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range batch {
		if _, newer := p.mu.queue[b.LeaderReplica]; !newer {
			p.mu.queue[b.LeaderReplica] = b.ISRProposal
		}
	}
}

func (p *ISRChangeSender) buildRequest(batch []partitionISRChange) *kmsg.AlterPartitionRequest {
	req := kmsg.NewPtrAlterPartitionRequest()
	req.Version, req.BrokerID, req.BrokerEpoch = 3, p.node, p.epoch()
	topics := map[kafkaid.ID]int{}
	for _, b := range batch {
		i, ok := topics[b.LeaderReplica.ID().TopicID]
		if !ok {
			i = len(req.Topics)
			topics[b.LeaderReplica.ID().TopicID] = i
			req.Topics = append(req.Topics, kmsg.AlterPartitionRequestTopic{TopicID: b.LeaderReplica.ID().TopicID})
		}
		rp := kmsg.NewAlterPartitionRequestTopicPartition()
		rp.Partition, rp.LeaderEpoch, rp.PartitionEpoch = b.Index(), b.LeaderEpoch, b.PartitionEpoch
		if b.LossEpoch > 0 {
			logreport.LossEpoch.Put(&rp.UnknownTags, b.LossEpoch)
		}
		if b.Truncation != nil {
			logreport.LeaderTruncation.Put(&rp.UnknownTags, *b.Truncation)
		}
		for _, m := range b.ISR {
			member := kmsg.NewAlterPartitionRequestTopicPartitionNewEpochISR()
			member.BrokerID, member.BrokerEpoch = m.ID, m.BrokerEpoch
			rp.NewEpochISR = append(rp.NewEpochISR, member)
		}
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, rp)
	}
	return req
}

// toISRChangeResultEvent converts one partition of an AlterPartition response to a state.AlterPartitionResponseReceived
// event.
func toISRChangeResultEvent(id uint64, rp *kmsg.AlterPartitionResponseTopicPartition) state.AlterPartitionResponseReceived {
	a := state.AlterPartitionResponseReceived{Proposal: id}
	switch rp.ErrorCode {
	case 0:
		a.LeaderEpoch, a.PartitionEpoch, a.ISR = rp.LeaderEpoch, rp.PartitionEpoch, rp.ISR
	case kerr.IneligibleReplica.Code, kerr.OperationNotAttempted.Code:
		a.Verdict = state.Reverted
	case kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicID.Code, kerr.FencedLeaderEpoch.Code,
		kerr.InvalidUpdateVersion.Code, kerr.InvalidRequest.Code, kerr.NewLeaderElected.Code:
		a.Verdict = state.Unsettled
	default:
		a.Verdict = state.Unanswered
	}
	return a
}
