package clients

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

const (
	txnTopic      = "transactions"
	txnPartitions = 6
	txnRecords    = 8 // Records per transaction, spread over the partitions.
	txnWriters    = 4
	txnKills      = 5
)

// TestTransactionsAcrossKill checks that transactions stay atomic while the broker is killed
// repeatedly. Several producers write transactions and abort every fifth. A read_committed consumer
// must then get all records of each acknowledged commit exactly once, and no aborted record. If the
// outcome of a transaction is unknown, it must get all of its records or none.
func TestTransactionsAcrossKill(t *testing.T) {
	b := integration.NewBroker(t)
	b.Start(t)
	integration.CreateTopic(t, integration.NewAdminClient(t, b.Addr()), txnTopic, txnPartitions)
	h := newTxnOutcomes()
	var stop atomic.Bool
	var writers sync.WaitGroup
	for w := range txnWriters {
		writers.Go(func() { h.writeTransactions(t, b.Addr(), w, &stop) })
	}
	for kill := range txnKills {
		seen, what := h.ended.Load(), fmt.Sprint("more transactions after ", kill, " kills")
		integration.WaitUntil(t, time.Minute, what, func() bool { return h.ended.Load() >= seen+200 })
		b.Kill(t)
		b.Start(t)
	}
	stop.Store(true)
	writers.Wait()
	h.checkConsumed(t, readCommitted(t, b.Addr()))
	b.Stop(t)
	integration.VerifyWithDumpLogTool(t, b.Dir())
}

// txnOutcome is the result of a transaction, as far as its producer knows it.
type txnOutcome int8

const (
	unknown   txnOutcome = iota // The commit was requested but not confirmed.
	committed                   // The commit was confirmed.
	aborted                     // The producer never requested a commit.
)

// txnOutcomes records the result of every transaction, by the name of the transaction.
type txnOutcomes struct {
	ended atomic.Int64
	mu    struct {
		sync.Mutex
		byName map[string]txnOutcome
	}
}

func newTxnOutcomes() *txnOutcomes {
	h := new(txnOutcomes)
	h.mu.byName = make(map[string]txnOutcome)
	return h
}

func (h *txnOutcomes) record(name string, o txnOutcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.byName[name] = o
	h.ended.Add(1)
}

// writeTransactions writes transactions until stop is set. After an error it creates a new client with the same
// transactional id, as a restarted application would.
func (h *txnOutcomes) writeTransactions(t *testing.T, addr string, w int, stop *atomic.Bool) {
	var cl *kgo.Client
	for i := 0; !stop.Load(); i++ {
		if cl == nil {
			var err error
			cl, err = kgo.NewClient(kgo.SeedBrokers(addr), kgo.AlwaysRetryEOF(), kgo.DefaultProduceTopic(txnTopic),
				kgo.TransactionalID(fmt.Sprint("writer-", w)), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
				kgo.RetryTimeout(20*time.Second))
			if err != nil {
				t.Error(err)
				return
			}
		}
		name := fmt.Sprintf("%d-%d", w, i)
		o, err := writeTransaction(t.Context(), cl, name, i%5 != 4)
		h.record(name, o)
		if err != nil {
			cl.Close()
			cl = nil
		}
	}
	if cl != nil {
		cl.Close()
	}
}

// WriteTransaction writes one transaction. After an error, the caller must replace the client.
func writeTransaction(ctx context.Context, cl *kgo.Client, name string, commit bool) (txnOutcome, error) {
	if err := cl.BeginTransaction(); err != nil {
		return aborted, err
	}
	var failed atomic.Bool
	for k := range txnRecords {
		cl.Produce(ctx, kgo.StringRecord(fmt.Sprintf("%s/%d", name, k)), func(_ *kgo.Record, err error) {
			if err != nil {
				failed.Store(true)
			}
		})
	}
	if err := cl.Flush(ctx); err != nil {
		return aborted, err
	}
	if failed.Load() || !commit {
		return aborted, cl.EndTransaction(ctx, kgo.TryAbort)
	}
	if err := cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return unknown, err
	}
	return committed, nil
}

// readCommitted reads the topic with read_committed. It returns how often it got each record, by
// transaction name and record number.
func readCommitted(t *testing.T, addr string) map[string]map[string]int {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.AlwaysRetryEOF(), kgo.ConsumeTopics(txnTopic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	seen := make(map[string]map[string]int)
	for {
		// The newest transactions may still have to time out. If a poll returns nothing for five
		// seconds, assume that all records have been read.
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		fs := cl.PollFetches(ctx)
		done := ctx.Err() != nil
		cancel()
		fs.EachRecord(func(r *kgo.Record) {
			name, k, _ := strings.Cut(string(r.Value), "/")
			if seen[name] == nil {
				seen[name] = make(map[string]int)
			}
			seen[name][k]++
		})
		if done {
			return seen
		}
	}
}

// checkConsumed checks that the consumed records in seen match the transaction results that the producers
// recorded.
func (h *txnOutcomes) checkConsumed(t *testing.T, seen map[string]map[string]int) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	var count [3]int
	for name, o := range h.mu.byName {
		count[o]++
		there := seen[name]
		switch {
		case o == committed && len(there) != txnRecords:
			t.Errorf("transaction %s is committed, and has %d records of %d", name, len(there), txnRecords)
		case o == aborted && len(there) != 0:
			t.Errorf("transaction %s was never asked to commit, and has %d records", name, len(there))
		case o == unknown && len(there) != 0 && len(there) != txnRecords:
			t.Errorf("transaction %s is torn: %d records of %d", name, len(there), txnRecords)
		}
		for k, n := range there {
			if n != 1 {
				t.Errorf("record %s/%s is there %d times", name, k, n)
			}
		}
	}
	for name := range seen {
		if _, ok := h.mu.byName[name]; !ok {
			t.Errorf("transaction %s was never written", name)
		}
	}
	t.Logf("%d committed, %d aborted, %d unknown", count[committed], count[aborted], count[unknown])
}
