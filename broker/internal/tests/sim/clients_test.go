package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// workload is the state of the simulated clients that the invariant checks also need.
type workload struct {
	stopping     bool // If true, clients finish their work and start no new work.
	paused       bool // If true, only the consumers work.
	busy         int  // The number of clients that have work.
	consumers    []*consumer
	transactions map[string]*transaction // By the value of their records.
}

// requestOutcome classifies a response by what the client must do next.
type requestOutcome int8

const (
	retry requestOutcome = iota // The request may or may not have taken effect.
	success
	fenced     // The producer needs a new epoch.
	outOfOrder // The leader expects another sequence.
)

func (w *simulation) startClients() {
	w.load.transactions = map[string]*transaction{}
	for k := range partitionIndex(dataParts) {
		// The id is far above those that the controller allocates, and is new after a restore.
		w.repeatClientWork((&idempotentProducer{w: w, part: k, id: 1<<40 + w.nodes[0].snapshot.End}).send)
		w.repeatClientWork(func(done func()) { w.produceWithAcksOne(k, done) })
		for _, isolation := range []replica.IsolationLevel{replica.Uncommitted, replica.Committed} {
			c := &consumer{w: w, part: k, isolation: isolation, position: w.bucket.deleted[k]}
			w.load.consumers = append(w.load.consumers, c)
			c.poll()
		}
		if isTiered(w.seed) {
			w.readOldRecords(k, rand.New(rand.NewPCG(w.seed, uint64(k))), 0, 0)
		}
	}
	w.repeatClientWork(func(done func()) {
		w.produceWithAcksOne(sparePart, func() { w.clients.after(w.randomDuration(5*time.Second), done) })
	})
	w.repeatClientWork((&offsetCommitter{w: w}).commit)
	for _, id := range []string{"x", "y"} {
		w.repeatClientWork((&txnProducer{w: w, id: id}).runTransaction)
	}
}

// repeatClientWork runs a client's work again and again, with pauses.
func (w *simulation) repeatClientWork(work func(done func())) {
	w.clients.after(w.randomDuration(time.Second), func() {
		if w.load.stopping {
			return
		}
		if w.load.paused {
			w.repeatClientWork(work)
			return
		}
		w.load.busy++
		work(func() {
			w.load.busy--
			w.repeatClientWork(work)
		})
	})
}

// findLeader asks a random node for the leader of a partition. The answer may be outdated.
func (w *simulation) findLeader(k partitionIndex) int32 {
	return w.nodes[w.rand.IntN(nodeCount)].running.leaderOf(k)
}

// sendToLeader sends a client's request to the leader of a partition. It sends the request again as long
// as the outcome is "retry", and then calls done.
func (w *simulation) sendToLeader(k partitionIndex, serve func(at *process, reply func(requestOutcome)), done func(requestOutcome)) {
	callNode(w.clients, w.findLeader(k), requestTraffic, func(at *process, reply func(requestOutcome)) {
		if at.replica(k) == nil {
			reply(retry)
			return
		}
		serve(at, reply)
	}, func(o requestOutcome) {
		if o == retry {
			w.clients.after(retryPause, func() { w.sendToLeader(k, serve, done) })
			return
		}
		done(o)
	})
}

func newBatch(meta batch.HeaderFields, value string, records int) batch.Batch {
	b := batch.NewBuilder(meta)
	for range records {
		b.Append(time.Now().UnixMilli(), nil, []byte(value))
	}
	return b.Build()
}

// produce imitates the broker's Produce handler for acks=all.
func (p *process) produce(r *replica.Partition, b batch.Batch, guard producer.VerificationGuard, reply func(requestOutcome)) {
	a, err := r.Produce(time.Now(), slices.Clone(b), replica.ProduceOptions{Acks: replica.AcksAll, Guard: guard})
	if isErrorType[*replica.NotEnoughReplicasError](err) {
		p.w.countCoverage(tooFewReplicas)
	}
	if errors.Is(err, logdir.ErrFull) {
		p.w.countCoverage(diskFull)
	}
	if err != nil {
		reply(outcomeOf(err))
		return
	}
	if isr := r.LeaderAndISR().ISR; len(isr) < p.w.lowestMinISR(partitionIndexOf(r)) {
		failInvariant("min.insync.replicas", "node %d appends to %s with the ISR %v", p.id, r.Topic(), isr)
	}
	epoch := r.LeaderAndISR().LeaderEpoch
	p.appended = append(p.appended, appendedBatch{r, a, b})
	var behind time.Duration
	if p.w.rand.IntN(10) == 0 { // The handler waits for other partitions of the request first.
		behind = p.w.randomDuration(20 * time.Second)
	}
	p.after(behind, func() {
		p.runBlocking(func() { err = r.WaitUntilCommitted(p.ctx, a) }, func() {
			if err == nil {
				p.w.checkAcknowledged(partitionIndexOf(r), a.Base, b, epoch)
			}
			reply(outcomeOf(err))
		})
	})
}

// appendedBatch is a batch that a process has appended as leader.
type appendedBatch struct {
	replica *replica.Partition
	result  replica.AppendResult
	sent    batch.Batch
}

// checkLateWaits asks what a handler would answer if it began only now to wait for its batch. Few drawn
// delays are long enough for a leader to lose its partition and regain it.
func (p *process) checkLateWaits() {
	p.appended = slices.DeleteFunc(p.appended, func(a appendedBatch) bool {
		k := partitionIndexOf(a.replica)
		if a.replica.ID().TopicID != p.w.history.topicIDs[k] || a.replica.LeaderAndISR().Leader != p.id || a.replica.Log().HighWatermark() <= a.result.Last {
			return false
		}
		ended, cancel := context.WithCancel(p.ctx)
		cancel()
		if a.replica.WaitUntilCommitted(ended, a.result) == nil {
			p.w.checkAcknowledged(k, a.result.Base, a.sent, batch.NoLeaderEpoch)
		}
		return true
	})
}

func outcomeOf(err error) requestOutcome {
	switch {
	case err == nil:
		return success
	case isErrorType[*producer.OutOfOrderSequenceError](err):
		return outOfOrder
	case isErrorType[*producer.StaleEpochError](err), errors.Is(err, kerr.ProducerFenced), errors.Is(err, kerr.InvalidProducerEpoch),
		errors.Is(err, kerr.InvalidTxnState), errors.Is(err, kerr.InvalidProducerIDMapping): // A coordinator may lose an id.
		return fenced
	}
	return retry
}

// idempotentProducer sends one batch at a time with acks=all, and repeats it until it succeeds.
type idempotentProducer struct {
	w        *simulation
	part     partitionIndex
	id       int64
	sequence int32
	epoch    int16
}

func (c *idempotentProducer) send(done func()) {
	b := newBatch(batch.HeaderFields{ProducerID: c.id, ProducerEpoch: c.epoch, BaseSequence: c.sequence}, "idempotent", 1+c.w.rand.IntN(3))
	b = c.w.withKeys(c.part, b)
	c.sequence += b.RecordCount()
	c.w.sendToLeader(c.part, func(at *process, reply func(requestOutcome)) {
		at.produce(at.replica(c.part), b, producer.NoGuard, func(o requestOutcome) {
			if o == outOfOrder && !c.w.history.hasLoss {
				// A former leader may return this error, because it lacks the newest batches. If the
				// current leader returns it, the producer retries forever, and the run fails.
				o = retry
			}
			reply(o)
		})
	}, func(o requestOutcome) {
		if o == outOfOrder { // After a loss, a client begins a new epoch (KIP-360).
			c.epoch, c.sequence = c.epoch+1, 0
		}
		done()
	})
}

// produceWithAcksOne sends a batch with acks=1 and does not retry. Such batches make the logs of replicas
// diverge.
func (w *simulation) produceWithAcksOne(k partitionIndex, done func()) {
	value := strconv.Itoa(w.nextSerial())
	if w.hasLargeSegments(parts[k]) && w.rand.IntN(8) == 0 {
		value += strings.Repeat(".", 12_000)
	}
	b := w.withKeys(k, newBatch(batch.DefaultHeaderFields(0, -1), value, 1+w.rand.IntN(3)))
	callNode(w.clients, w.findLeader(k), requestTraffic, func(at *process, _ func(any)) {
		if r := at.replica(k); r != nil {
			_, _ = r.Produce(time.Now(), b, replica.ProduceOptions{Acks: replica.AcksLeader})
		}
	}, func(any) {})
	done()
}

// consumer reads one partition from its start.
type consumer struct {
	w         *simulation
	part      partitionIndex
	isolation replica.IsolationLevel
	position  int64
	follower  int32 // The node to which the leader has sent the consumer (KIP-392); 0 if there is none.
}

func (c *consumer) poll() {
	req := reads.Request{Offset: c.position, CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 4096, MinOne: true, Isolation: c.isolation, AnyReplica: true}
	// Each node is a rack. The consumer changes its rack often, and rack 0 has no node.
	node, rack := c.follower, c.w.rand.Int32N(nodeCount+1)
	if node == 0 {
		node = c.w.findLeader(c.part)
	}
	callNode(c.w.clients, node, requestTraffic, func(at *process, reply func(*readResult)) {
		if r := at.replica(c.part); r != nil {
			if id, ok := r.PreferredReadReplica(req.Offset, func(id int32) bool { return id == rack }); ok {
				reply(&readResult{preferred: id})
				return
			}
		}
		at.serveFetch(c.part, req, reply)
	}, func(res *readResult) {
		pause := c.w.randomDuration(time.Second)
		if res != nil {
			c.processFetchResult(res)
		}
		switch {
		case res != nil && res.preferred > 0:
			c.follower, pause = res.preferred, 0
		case res == nil || res.err != nil || c.w.rand.IntN(4) == 0: // A client forgets the follower after a while.
			c.follower = 0
		case c.follower > 0 && len(res.records) > 0:
			c.w.countCoverage(readFromFollower)
		}
		c.w.clients.after(pause, c.poll)
	})
}

func (c *consumer) processFetchResult(res *readResult) {
	if e, ok := errors.AsType[*replica.OffsetError](res.err); ok && c.w.history.hasLoss {
		c.position = e.Start // As with auto.offset.reset=earliest.
	}
	c.position = c.w.checkRead(c.part, c.position, c.isolation, res)
	for _, b := range splitBatches(res.records) {
		switch {
		case c.isolation != replica.Committed || !b.IsTransactional() || b.IsControl() || b.RecordCount() == 0:
		case isListed(res.Aborted, b):
			c.w.countCoverage(abortedSkipped)
		default:
			c.w.checkConsumedTxnBatch(b)
		}
	}
}

// offsetCommitter is a client that commits increasing offsets for a group without joining it. After each
// commit, it fetches the offset and checks it.
type offsetCommitter struct {
	w      *simulation
	offset int64
	epoch  int32 // The leader epoch of the coordinator that acknowledged the offset.
}

func (c *offsetCommitter) commit(done func()) {
	c.offset++
	offset, label := c.offset, fmt.Sprintf("<commit %d>", c.offset)
	c.w.sendToLeader(offsetsPart, func(at *process, reply func(requestOutcome)) {
		if offset != c.offset {
			return // Drop a late commit. It would set the offset back, as it does in Kafka.
		}
		epoch := at.replica(offsetsPart).LeaderAndISR().LeaderEpoch
		req := &kmsg.OffsetCommitRequest{Version: 8, Group: "plain", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: parts[0], Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, Metadata: &label}},
		}}}
		submitToShard(at, at.shards.groups, group.ClientRequest{Body: req}, func(resp *kmsg.OffsetCommitResponse) {
			if resp == nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
				reply(retry)
				return
			}
			if !c.w.history.parts[offsetsPart].contains(label) && !c.w.history.hasLoss {
				failInvariant("commit before answer", "node %d acknowledges the group's offset %d, which is not committed", at.id, offset)
			}
			c.epoch = max(c.epoch, epoch)
			c.w.countCoverage(offsetCommitted)
			reply(success)
		})
	}, func(requestOutcome) {
		c.w.clients.after(c.w.randomDuration(time.Second), func() { c.w.expectOffset("plain", offset, c.epoch, done) })
	})
}

// expectOffset fetches the committed offset of the group id and checks that it equals want. It only
// asks a coordinator whose leader epoch is at least epoch, because a former coordinator may return an
// old offset, as it may in Kafka.
func (w *simulation) expectOffset(id string, want int64, epoch int32, done func()) {
	over := false
	w.sendToLeader(offsetsPart, func(at *process, reply func(requestOutcome)) {
		if at.replica(offsetsPart).LeaderAndISR().LeaderEpoch < epoch {
			reply(retry)
			return
		}
		req := &kmsg.OffsetFetchRequest{
			Version: 7, Group: id, RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: parts[0], Partitions: []int32{0}}},
		}
		submitToShard(at, at.shards.groups, group.ClientRequest{Body: req}, func(resp *kmsg.OffsetFetchResponse) {
			if over || resp == nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
				reply(retry)
				return
			}
			if got := resp.Topics[0].Partitions[0].Offset; got != want && !w.history.hasLoss {
				failInvariant("group offsets", "group %s has offset %d at node %d, want %d", id, got, at.id, want)
			}
			reply(success)
		})
	}, func(requestOutcome) {
		over = true
		done()
	})
}
