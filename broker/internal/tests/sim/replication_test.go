package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file is a simplified replacement for package replication and for the Fetch handler. Each
// request covers only one partition, and there are no fetch sessions.

// readResult is the response to a fetch.
type readResult struct {
	reads.Result

	preferred int32 // The follower from which the consumer should read; 0 if there is none.
	records   []byte
	err       error
}

// waitingFetch is a follower's fetch that waits for records at the leader.
type waitingFetch struct {
	replica *replica.Partition
	request reads.Request
	end     int64 // Of the log, when the fetch began to wait.
	expiry  *event
	reply   func(*readResult)
}

// sendFollowerFetch sends a follower's next Fetch request for a partition. If the leader epoch has changed, it
// does not wait for the response to the previous request. The replica then receives that outdated
// response later.
func (p *process) sendFollowerFetch(k partitionIndex) {
	r := p.replica(k)
	if r == nil {
		return
	}
	f, retry, ok := r.NextFetchRequest(time.Now())
	if !ok && r.AwaitsSync() {
		r.RequestSync()
	}
	if !ok && retry.After(time.Now()) {
		p.after(time.Until(retry), func() { p.sendFollowerFetch(k) })
	}
	if last := p.fetching[k]; !ok || last != nil && last.CurrentEpoch == f.CurrentEpoch || p.followerMustWait(k) {
		return
	}
	p.checkFetchIsDurable(r, f)
	p.fetching[k] = &f
	req := reads.Request{
		Offset: f.Offset, CurrentEpoch: f.CurrentEpoch, LastFetchedEpoch: f.LastEpoch,
		MaxBytes: 1 << (6 + p.w.rand.IntN(7)), MinOne: true, Isolation: replica.LogEnd,
		Follower: &reads.Follower{ID: p.id, BrokerEpoch: p.life.BrokerEpoch(), LogStart: f.LogStart},
	}
	callNode(p, f.Leader, replicaTraffic, func(at *process, reply func(*readResult)) {
		if leader := at.replica(k); leader != nil && leader.ID().TopicID != r.ID().TopicID {
			reply(nil)
			return
		}
		at.serveFetch(k, req, reply)
	}, func(res *readResult) {
		if p.fetching[k] == &f {
			p.fetching[k] = nil
		}
		p.handleFetchResponse(r, f, res)
		p.sendFollowerFetch(k)
	})
}

func (p *process) handleFetchResponse(r *replica.Partition, f state.FetchRequest, res *readResult) {
	if res == nil {
		r.OnFetchResponse(time.Now(), state.FetchResponseReceived{Request: f, Failure: state.Later}, nil)
		return
	}
	end := r.Log().EndOffset()
	if k := partitionIndexOf(r); res.Diverging != nil && p.w.history.hasLoss {
		defer p.checkQuarantined(k, p.storedBatches(k, &p.w.history.parts[k], 0, end), func(log *logstore.Log, b batch.Batch) bool {
			leader := p.w.nodes[f.Leader-1].running.replica(k)
			// A follower also drops what the leader has had, if compaction has left a gap there; see state/epochgap.go.
			isCompacted := p.w.isCleaned(k) && leader != nil && b.NextOffset() <= leader.Log().Horizon().Values &&
				leader.Log().EpochForOffset(b.LastOffset()) == b.LeaderEpoch()
			return b.NextOffset() <= log.EndOffset() || isCompacted
		})
	}
	needsBounds := r.OnFetchResponse(time.Now(), res.toEvent(f), res.records, res.Epochs...)
	if needsBounds {
		// The fetch offset is out of range only if records were deleted. The leader reports any other
		// mismatch as a diverging epoch.
		k := partitionIndexOf(r)
		if (k >= dataParts || f.Offset >= p.w.bucket.deleted[k]) && !p.w.history.hasLoss && !p.isCorrupted() {
			failInvariant("no failure", "node %d is out of range in %s with %+v: %v", p.id, r.Topic(), f, res.err)
		}
		p.askBounds(k, r, f)
	}
	if r.Log().EndOffset() < end {
		p.w.tracef("node %d truncates %s from %d to %d", p.id, r.Topic(), end, r.Log().EndOffset())
		p.w.countCoverage(followerTruncated)
	}
}

func (res *readResult) toEvent(f state.FetchRequest) state.FetchResponseReceived {
	return state.FetchResponseReceived{
		Request: f, Failure: fetchErrorKindOf(res.err), Diverging: res.Diverging,
		HighWatermark: res.HighWatermark, LogStart: res.LogStart, Horizon: res.Horizon,
	}
}

func fetchErrorKindOf(err error) state.FetchErrorKind {
	if e, ok := errors.AsType[*replica.LeaderEpochMismatchError](err); ok && e.IsFenced() {
		return state.Fenced
	}
	switch {
	case isErrorType[*replica.OffsetError](err):
		return state.OutOfRange
	case isErrorType[*replica.MovedToBucketError](err):
		return state.MovedToBucket
	case err != nil:
		return state.Later
	}
	return state.OK
}

func isErrorType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

func (p *process) serveFetch(k partitionIndex, req reads.Request, reply func(*readResult)) {
	r := p.replica(k)
	if r == nil {
		reply(nil)
		return
	}
	var res *readResult
	var wait time.Duration
	if req.Follower == nil {
		res = readReplica(r, req)
	} else {
		res, wait = p.readForFollower(r, req)
	}
	if gap, ok := errors.AsType[*logstore.CorruptRangeError](res.err); ok {
		p.w.onReadRefused(p, gap)
	}
	if req.Follower == nil || res.err != nil || res.Diverging != nil || len(res.records) > 0 {
		reply(res)
		return
	}
	req.Follower.Again = true
	// The expiry event needs no action, because the event loop calls answerWaitingFetches after every event.
	p.parked = append(p.parked, &waitingFetch{r, req, res.End, p.after(wait, func() {}), reply})
}

// answerWaitingFetches answers each waiting fetch whose wait time has expired, or whose partition has a new
// log end offset or leader epoch.
func (p *process) answerWaitingFetches() {
	now := p.w.now()
	p.parked = slices.DeleteFunc(p.parked, func(f *waitingFetch) bool {
		if now < f.expiry.at && f.replica.Log().EndOffset() == f.end && f.replica.LeaderAndISR().LeaderEpoch == f.request.CurrentEpoch {
			return false
		}
		f.expiry.cancel()
		res, _ := p.readForFollower(f.replica, f.request)
		f.reply(res)
		return true
	})
}

func readReplica(r *replica.Partition, req reads.Request) *readResult {
	res, err := reads.Fetch(r, time.Now(), req)
	defer res.Span.Release()
	records := make([]byte, res.Span.Len())
	if len(records) > 0 {
		must(res.Span.CopyTo(records))
	}
	return &readResult{Result: res, records: records, err: err}
}

// splitBatches returns the complete batches at the start of records. It ignores a partial batch at the end.
func splitBatches(records []byte) (all []batch.Batch) {
	for len(records) > 0 {
		b, rest, err := batch.ParseFirstBatch(records)
		if err != nil {
			break
		}
		all, records = append(all, b), rest
	}
	return all
}

// proposeISR sends a proposed ISR to the controller in an AlterPartition request, and passes the
// response to the replica.
func (p *process) proposeISR(r *replica.Partition, change state.ISRProposal) {
	p.w.tracef("node %d proposes for %s: %+v", p.id, r.Topic(), change)
	if k := partitionIndexOf(r); r.ID().TopicID == p.w.history.topicIDs[k] {
		p.w.checkISRProposal(k, change)
	}
	rp := kmsg.AlterPartitionRequestTopicPartition{LeaderEpoch: change.LeaderEpoch, PartitionEpoch: change.PartitionEpoch}
	logreport.LossEpoch.Put(&rp.UnknownTags, change.LossEpoch)
	if change.Truncation != nil {
		logreport.LeaderTruncation.Put(&rp.UnknownTags, *change.Truncation)
	}
	for _, m := range change.ISR {
		if isr := r.LeaderAndISR().ISR; p.w.onJoin != nil && isr != nil && !slices.Contains(isr, m.ID) {
			p.w.onJoin(partitionIndexOf(r), p.id, m.ID)
		}
		rp.NewEpochISR = append(rp.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: m.ID, BrokerEpoch: m.BrokerEpoch})
	}
	req := &kmsg.AlterPartitionRequest{
		Version: 3, BrokerID: p.id, BrokerEpoch: p.life.BrokerEpoch(),
		Topics: []kmsg.AlterPartitionRequestTopic{{TopicID: r.ID().TopicID, Partitions: []kmsg.AlterPartitionRequestTopicPartition{rp}}},
	}
	p.askController(p.quorum.state.Leader().ID, controlTraffic, req, func(resp kmsg.Response) {
		a, pause := parseAlterPartitionResponse(resp), time.Duration(0)
		a.Proposal = change.ID
		p.w.tracef("node %d hears for %s: %+v", p.id, r.Topic(), a)
		switch a.Verdict {
		case state.Accepted:
		case state.Reverted:
			p.w.countCoverage(proposalRefused)
		case state.Unsettled:
			p.w.countCoverage(proposalOutdated)
		case state.Unanswered:
			pause = retryPause
		}
		p.after(pause, func() { r.OnAlterPartitionResponse(time.Now(), a) })
	})
}

// assignDirectories sends AssignReplicasToDirs requests until the metadata has the right directories.
func (p *process) assignDirectories() {
	req := p.replicas.DirectoryAssignments(p.life.BrokerEpoch())
	if req == nil || p.assigning {
		return
	}
	p.w.tracef("node %d assigns %d partitions to the directory %x", p.id, len(req.Directories[0].Topics), req.Directories[0].ID)
	if req.Directories[0].ID != controller.LostDirID() {
		p.w.countCoverage(directoryClaimed)
	} else {
		p.w.countCoverage(lossReported)
	}
	p.assigning = true
	p.askController(p.quorum.state.Leader().ID, controlTraffic, req, func(kmsg.Response) {
		p.after(retryPause, func() {
			p.assigning = false
			p.assignDirectories()
		})
	})
}

// reportLogs does what a replication.LogReporter does.
func (p *process) reportLogs() {
	reports, isNeeded := p.replicas.LogReports()
	if !isNeeded {
		return
	}
	p.w.tracef("node %d reports %+v", p.id, reports)
	req := &kmsg.AssignReplicasToDirsRequest{BrokerID: p.id, BrokerEpoch: p.life.BrokerEpoch()}
	logreport.Reports.Put(&req.UnknownTags, reports)
	p.askController(p.quorum.state.Leader().ID, controlTraffic, req, func(kmsg.Response) {})
	p.setAlarm(&p.reportAlarm, time.Now().Add(heartbeatInterval), p.reportLogs)
}

func parseAlterPartitionResponse(resp kmsg.Response) state.AlterPartitionResponseReceived {
	r, ok := resp.(*kmsg.AlterPartitionResponse)
	if !ok || r.ErrorCode != 0 {
		return state.AlterPartitionResponseReceived{Verdict: state.Unanswered}
	}
	switch rp := r.Topics[0].Partitions[0]; rp.ErrorCode {
	case 0:
		return state.AlterPartitionResponseReceived{Verdict: state.Accepted, LeaderEpoch: rp.LeaderEpoch, PartitionEpoch: rp.PartitionEpoch, ISR: rp.ISR}
	case kerr.IneligibleReplica.Code:
		return state.AlterPartitionResponseReceived{Verdict: state.Reverted}
	case kerr.NotController.Code:
		return state.AlterPartitionResponseReceived{Verdict: state.Unanswered}
	}
	return state.AlterPartitionResponseReceived{Verdict: state.Unsettled}
}
