package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/history"
)

// Workload runs the clients of TestHistory or TestFaults and records their operations. After an
// error, it closes the client and continues with a new one, as an application would.
type Workload struct {
	workloadConfig
	t         *testing.T
	groups    []processorGroup
	began     time.Time
	History   history.History
	processes atomic.Int64
	Values    atomic.Int64
	seeds     atomic.Pointer[[]string]
	pauses    pauseMeter

	// SharesEpochs gives each writer one epoch for all its transactions, as librdkafka has. Set it before the clients start.
	SharesEpochs bool

	// operations is the context of single operations. It outlives the contexts of the client loops,
	// so that an operation can finish after its loop was stopped.
	operations context.Context
	// succeeded maps each activity name to the start time of its last committed operation.
	succeeded sync.Map
}

// activityNames returns the names of the activities that must make progress in a healthy cluster: the
// producers, and the output topic of each group.
func (r *Workload) activityNames() []string {
	return append([]string{"plain", "writer-0", "writer-1", "writer-2"}, r.topics()[1:]...)
}

// recordOperation records op in the history. If op was committed, it also counts as progress of the activity.
func (r *Workload) recordOperation(activity string, op history.ClientOperation) {
	r.History.AddOperation(op)
	if op.Outcome != history.Unknown {
		r.pauses.add(activity, op.End)
	}
	if op.Outcome == history.Committed {
		r.succeeded.Store(activity, op.Begin)
	}
}

// AwaitProgress waits until every activity has committed an operation that began after this call.
func (r *Workload) AwaitProgress() {
	r.t.Helper()
	since := r.elapsed()
	err := integration.Poll(2*HealIn, integration.Often, func() error {
		for _, activity := range r.activityNames() {
			if began, ok := r.succeeded.Load(activity); !ok || began.(time.Duration) <= since {
				return fmt.Errorf("waiting for progress of %s", activity)
			}
		}
		return nil
	})
	if err != nil {
		r.newFinalReader(kgo.ReadCommitted()).logDiagnostics()
		r.t.Fatal(err)
	}
}

// elapsed returns the time since the start of the run.
func (r *Workload) elapsed() time.Duration { return time.Since(r.began) }

// newRand returns a separate random number generator for client n of the given kind.
func (r *Workload) newRand(kind, n int) *rand.Rand {
	return rand.New(rand.NewPCG(r.seed, uint64(kind*100+n+1)))
}

// ClientOptions returns the options that all clients of the run share, followed by more.
func (r *Workload) ClientOptions(more ...kgo.Opt) []kgo.Opt {
	reset := kgo.NoResetOffset() // See hasLostPosition.
	if r.History.HasLoss() {
		reset = kgo.NewOffset().AtEnd()
	}
	return slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(*r.seeds.Load()...), kgo.AlwaysRetryEOF(), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RetryTimeout(10 * time.Second), kgo.RecordDeliveryTimeout(10 * time.Second),
		kgo.ConsumeResetOffset(reset),
	}, r.common, more)
}

// nextClientNumber returns a new number that identifies a client in the history.
func (r *Workload) nextClientNumber() int { return int(r.processes.Add(1)) }

// repeatWithNewClient calls work with a new client, closes the client, and repeats this until ctx ends.
func (r *Workload) repeatWithNewClient(ctx context.Context, work func(cl *kgo.Client, process int), opts ...kgo.Opt) {
	for ctx.Err() == nil {
		cl, err := kgo.NewClient(r.ClientOptions(opts...)...)
		if err != nil { // The options are invalid, so a retry would fail too.
			r.t.Error(err)
			return
		}
		keep := context.AfterFunc(r.operations, cl.Close) // Only Close ends a batch in flight.
		work(cl, r.nextClientNumber())
		if keep() {
			cl.Close()
		}
	}
}

// sleepBetweenOperations sleeps between two operations. It returns false if ctx ends first.
func (r *Workload) sleepBetweenOperations(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(r.interval):
		return true
	}
}

// newInputRecords returns count records with unique values, for random partitions of the input topic.
func (r *Workload) newInputRecords(random *rand.Rand, count int) []*kgo.Record {
	var list []*kgo.Record
	for range count {
		list = append(list, &kgo.Record{
			Topic: historyIn, Partition: random.Int32N(historyPartitions), Value: fmt.Append(nil, "v", r.Values.Add(1)),
		})
	}
	return list
}

// producedToHistory converts produce results to history records. A record that failed gets the offset -1.
func producedToHistory(results kgo.ProduceResults) []history.Record {
	var list []history.Record
	for _, res := range results {
		record := history.Record{
			Partition: partitionOf(res.Record.Topic, res.Record.Partition), Offset: -1, Value: string(res.Record.Value),
		}
		for _, h := range res.Record.Headers {
			record.Of = string(h.Value) // The only header holds the value of the input record.
		}
		if res.Err == nil {
			record.Offset = res.Record.Offset
		}
		list = append(list, record)
	}
	return list
}

// fetchesToHistory converts fetched records to history records.
func fetchesToHistory(fetches kgo.Fetches) []history.Record {
	var list []history.Record
	fetches.EachRecord(func(rec *kgo.Record) { list = append(list, toHistoryRecord(rec)) })
	return list
}

// hasLostPosition reports whether a fetch failed because the consumer's offset is out of range or the
// log was truncated. The caller must then replace the consumer.
//
// Such an error fails the test, except for OFFSET_OUT_OF_RANGE in a cluster. An isolated former
// leader correctly returns that error, because it lacks the records of the new leader. The consumers
// do not reset their offsets, because they would then process records twice although the broker is
// correct. After a power cut has destroyed records, these errors are right, and new consumers reset their offsets.
func (r *Workload) hasLostPosition(cl *kgo.Client, fetches kgo.Fetches) (lost bool) {
	if cl.OptValue(kgo.ConsumeResetOffset) != kgo.NoResetOffset() {
		return false
	}
	fetches.EachError(func(topic string, p int32, err error) {
		_, truncated := errors.AsType[*kgo.ErrDataLoss](err)
		if !truncated && !errors.Is(err, kerr.OffsetOutOfRange) {
			return
		}
		if lost = true; r.History.HasLoss() {
			return
		}
		r.t.Logf("a consumer of %s: %v", partitionOf(topic, p), err)
		if truncated || len(r.addrs) == 1 {
			r.t.Fail()
		}
	})
	return lost
}

func toHistoryRecord(rec *kgo.Record) history.Record {
	return history.Record{Partition: partitionOf(rec.Topic, rec.Partition), Offset: rec.Offset, Value: string(rec.Value)}
}

// writeTransactions writes transactions of one to eight records until ctx ends. It aborts about one
// transaction in five.
func (r *Workload) writeTransactions(ctx context.Context, n int) {
	random, id := r.newRand(0, n), fmt.Sprint("writer-", n)
	opts := []kgo.Opt{kgo.TransactionalID(id), kgo.TransactionTimeout(r.transactionTimeout())}
	if r.SharesEpochs {
		opts = append(opts, kgo.MaxVersions(kversion.V3_7_0()))
	}
	r.repeatWithNewClient(ctx, func(cl *kgo.Client, process int) {
		for r.sleepBetweenOperations(ctx) {
			op := history.ClientOperation{Process: process, Begin: r.elapsed(), Outcome: history.Aborted}
			err := r.WriteTransaction(cl, &op, r.newInputRecords(random, 1+random.IntN(8)), random.IntN(5) != 0)
			op.End = r.elapsed()
			r.recordOperation(id, op)
			if r.mustRestart(id, err) {
				return
			}
		}
	}, opts...)
}

// WriteTransaction writes one transaction and stores its result in op. It completes the transaction even if
// the client's loop is stopped. After an error, the caller must replace the client.
func (r *Workload) WriteTransaction(cl *kgo.Client, op *history.ClientOperation, records []*kgo.Record, commit bool) error {
	ctx := r.operations
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	results := cl.ProduceSync(ctx, records...)
	op.Sends = producedToHistory(results)
	if results.FirstErr() != nil || !commit {
		return cl.EndTransaction(ctx, kgo.TryAbort)
	}
	if err := cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
		op.Outcome = history.Unknown
		return err
	}
	op.Outcome = history.Committed
	return nil
}

// writeWithoutTransactions sends records without transactions. It does not wait for their acknowledgements,
// so that several batches are in flight when a broker fails.
func (r *Workload) writeWithoutTransactions(ctx context.Context) {
	random := r.newRand(1, 0)
	r.repeatWithNewClient(ctx, func(cl *kgo.Client, process int) {
		var failed atomic.Bool
		for r.sleepBetweenOperations(ctx) && !failed.Load() {
			op := history.ClientOperation{Process: process, Begin: r.elapsed(), Outcome: history.Committed}
			cl.Produce(r.operations, r.newInputRecords(random, 1)[0], func(rec *kgo.Record, err error) {
				op.Sends, op.End = producedToHistory(kgo.ProduceResults{{Record: rec, Err: err}}), r.elapsed()
				if r.mustRestart("plain", err) {
					op.Outcome = history.Unknown
					failed.Store(true)
				}
				r.recordOperation("plain", op)
			})
		}
		_ = cl.Flush(r.operations) // It fails only if the test has failed.
	}, kgo.ProducerLinger(0))
}

// runConsumer polls all topics with read_committed until ctx ends. At random times it starts again with a
// new client.
func (r *Workload) runConsumer(ctx context.Context, n int) {
	random := r.newRand(2, n)
	r.repeatWithNewClient(ctx, func(cl *kgo.Client, process int) {
		for r.sleepBetweenOperations(ctx) && (r.steady || random.IntN(300) != 0) {
			op := history.ClientOperation{Process: process, Begin: r.elapsed(), Outcome: history.Committed}
			fetches := cl.PollFetches(ctx)
			op.Polls, op.End = fetchesToHistory(fetches), r.elapsed()
			r.History.AddOperation(op)
			if r.hasLostPosition(cl, fetches) {
				return
			}
		}
	}, r.consumerOptions(r.readFrom, kgo.ReadCommitted())...)
}

// topics returns the input topic, followed by the output topic of each group.
func (r *Workload) topics() []string {
	topics := []string{historyIn}
	for _, g := range r.groups {
		topics = append(topics, g.out)
	}
	return topics
}

// consumerOptions returns the options that make a client consume all topics of the run.
func (r *Workload) consumerOptions(from kgo.Offset, level kgo.IsolationLevel) []kgo.Opt {
	return []kgo.Opt{kgo.ConsumeTopics(r.topics()...), kgo.ConsumeStartOffset(from), kgo.FetchIsolationLevel(level)}
}

// runProcessor runs member n of group g until ctx ends. The member writes one output record for each input
// record, in transactions that also commit the group's offsets. It aborts about one transaction in
// ten. At random times it leaves the group and joins again.
func (r *Workload) runProcessor(ctx context.Context, g processorGroup, n int) {
	random := r.newRand(3, n)
	var moved atomic.Bool
	move := func(context.Context, *kgo.Client, map[string][]int32) { moved.Store(true) }
	opts := append([]kgo.Opt{
		kgo.TransactionalID(fmt.Sprintf("%s-%d", g.name, n)), kgo.TransactionTimeout(r.transactionTimeout()),
		kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(historyIn), kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RequireStableFetchOffsets(),
		kgo.SessionTimeout(r.session), kgo.HeartbeatInterval(r.session / 4),
		kgo.OnPartitionsAssigned(move), kgo.OnPartitionsRevoked(move), kgo.OnPartitionsLost(move),
	}, g.options...)
	for ctx.Err() == nil {
		session, err := kgo.NewGroupTransactSession(r.ClientOptions(opts...)...)
		if err != nil { // The options are invalid, so a retry would fail too.
			r.t.Error(err)
			return
		}
		keep := context.AfterFunc(r.operations, session.Close)
		r.runProcessorSession(ctx, session, r.nextClientNumber(), g.out, random, &moved)
		if keep() {
			session.Close()
		}
	}
}

// runProcessorSession processes input records in one session, until an error occurs, ctx ends or the member
// randomly leaves. moved is true if the consumer's positions may have been reset since its previous
// operation, by a rebalance or an abort.
func (r *Workload) runProcessorSession(ctx context.Context, session *kgo.GroupTransactSession, process int, out string,
	random *rand.Rand, moved *atomic.Bool,
) {
	for r.sleepBetweenOperations(ctx) && (r.steady || random.IntN(200) != 0) {
		fetches := session.PollRecords(ctx, 1+random.IntN(r.maxPoll))
		if r.hasLostPosition(session.Client(), fetches) {
			return
		}
		if fetches.NumRecords() == 0 {
			continue
		}
		op := history.ClientOperation{Process: process, Begin: r.elapsed(), Outcome: history.Aborted}
		op.Moved, op.Polls = moved.Swap(false), fetchesToHistory(fetches)
		err := r.writeOutputRecords(session, &op, out, random.IntN(10) != 0)
		op.End = r.elapsed()
		r.recordOperation(out, op)
		if r.mustRestart(out, err) {
			return
		}
		if op.Outcome != history.Committed {
			moved.Store(true) // The session rewinds to the committed offsets.
		}
	}
}

// writeOutputRecords writes one record to the topic out for each record that op polled, in one transaction. It
// then commits or aborts the transaction and stores the result in op.
func (r *Workload) writeOutputRecords(session *kgo.GroupTransactSession, op *history.ClientOperation, out string, commit bool) error {
	ctx := r.operations
	if err := session.Begin(); err != nil {
		return err
	}
	var records []*kgo.Record
	for n, in := range op.Polls {
		records = append(records, &kgo.Record{
			Topic: out, Partition: int32(n % historyPartitions), Value: fmt.Append(nil, "d", r.Values.Add(1)),
			Headers: []kgo.RecordHeader{{Key: "of", Value: []byte(in.Value)}},
		})
	}
	results := session.ProduceSync(ctx, records...)
	op.Sends = producedToHistory(results)
	commit = commit && results.FirstErr() == nil
	committed, err := session.End(ctx, kgo.TransactionEndTry(commit))
	switch {
	case committed:
		op.Outcome = history.Committed
	case err != nil && commit:
		op.Outcome = history.Unknown
	}
	return err
}

// finalReader reads all topics from the beginning, to get their final contents.
type finalReader struct {
	*Workload
	cl   *kgo.Client
	adm  *kadm.Client
	seen map[history.Partition][]history.Record
	next map[history.Partition]int64 // The offset after the last record or marker that was read.

	withMarkers map[history.Partition][]history.Record
}

func (r *Workload) newFinalReader(level kgo.IsolationLevel) *finalReader {
	r.t.Helper()
	// Keep the transaction markers, because a marker can be the last record of a partition.
	cl, err := kgo.NewClient(r.ClientOptions(append(r.consumerOptions(kgo.NewOffset().AtStart(), level), kgo.KeepControlRecords())...)...)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(cl.Close)
	return &finalReader{
		Workload: r, cl: cl, adm: kadm.NewClient(cl), withMarkers: make(map[history.Partition][]history.Record),
		seen: make(map[history.Partition][]history.Record), next: make(map[history.Partition]int64),
	}
}

// readAll reads until it has reached the high watermark of every partition and done returns true. So
// a read_committed reader also waits for open transactions. After two minutes, which is far more than
// normal, it fails the test.
func (f *finalReader) readAll(done func() bool) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), 2*time.Minute)
	defer cancel()
	for !f.atEnd(ctx) || !done() {
		if ctx.Err() != nil {
			f.t.Errorf("after two minutes without writers there are open transactions or records to process")
			f.logDiagnostics()
			return
		}
		poll, stop := context.WithTimeout(ctx, time.Second)
		fetches := f.cl.PollFetches(poll)
		stop()
		fetches.EachRecord(f.addRecord)
		fetches.EachError(func(topic string, p int32, err error) {
			if !errors.Is(err, context.DeadlineExceeded) { // A timeout only means that no record arrived.
				f.t.Logf("the final reader, %s: %v", partitionOf(topic, p), err)
			}
		})
	}
}

func (f *finalReader) addRecord(rec *kgo.Record) {
	p := partitionOf(rec.Topic, rec.Partition)
	f.next[p] = rec.Offset + 1
	record := toHistoryRecord(rec)
	if rec.Attrs.IsControl() {
		record.Value = ""
	} else {
		f.seen[p] = append(f.seen[p], record)
	}
	f.withMarkers[p] = append(f.withMarkers[p], record)
}

// atEnd reports whether every partition was read up to its high watermark.
func (f *finalReader) atEnd(ctx context.Context) bool {
	high, err := f.adm.ListEndOffsets(ctx, f.topics()...)
	if err != nil || high.Error() != nil {
		return false
	}
	behind := 0
	high.Each(func(o kadm.ListedOffset) {
		if f.next[partitionOf(o.Topic, o.Partition)] != o.Offset {
			behind++
		}
	})
	return behind == 0
}

// isAllInputProcessed reports whether every group has written at least as many output records as there are
// input records.
func (f *finalReader) isAllInputProcessed() bool {
	count := func(topic string) (n int) {
		for _, p := range partitionsOf(topic) {
			n += len(f.seen[p])
		}
		return n
	}
	for _, g := range f.groups {
		if count(g.out) < count(historyIn) {
			return false
		}
	}
	return true
}

// logDiagnostics logs the groups, their offsets and the open transactions, to help find out why the clients
// make no progress.
func (f *finalReader) logDiagnostics() {
	ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Second)
	defer cancel()
	for _, g := range f.groups {
		described, err := f.adm.DescribeGroups(ctx, g.name)
		f.t.Logf("group %s: %+v, %v", g.name, described[g.name], err)
		for _, stable := range []bool{false, true} {
			req := &kmsg.OffsetFetchRequest{RequireStable: stable}
			rg := kmsg.NewOffsetFetchRequestGroup()
			rg.Group = g.name
			req.Groups = append(req.Groups, rg)
			resp, err := req.RequestWith(ctx, f.cl)
			f.t.Logf("offsets of %s, stable %v: %+v, %v", g.name, stable, resp, err)
		}
	}
	transactions, err := f.adm.DescribeTransactions(ctx)
	f.t.Logf("transactions: %+v, %v", transactions, err)
	var offsets kadm.TopicsSet
	offsets.Add("__consumer_offsets")
	producers, err := f.adm.DescribeProducers(ctx, offsets)
	for _, p := range producers.SortedPartitions() {
		for _, one := range p.ActiveProducers.Sorted() {
			if one.CurrentTxnStartOffset >= 0 {
				f.t.Logf("open in %s-%d: %+v", p.Topic, p.Partition, one)
			}
		}
	}
	f.t.Logf("producers: %v", err)
}
