package securitytest

import (
	"context"
	"crypto/tls"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
)

// newClient returns a franz-go client that produces to the test topic. The caller must close it.
func (bed *testbed) newClient(address string, config *tls.Config, opts ...kgo.Opt) *kgo.Client {
	bed.t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(address), kgo.Dialer(bed.dialer(config)), kgo.DefaultProduceTopic(topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	}, opts...)...)
	requireNoError(bed.t, err)
	return client
}

// timeoutContext returns a context with a timeout. Without the timeout, a client in a failing test
// would retry forever.
func timeoutContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

func produce(t testing.TB, client *kgo.Client, value string) {
	t.Helper()
	requireNoError(t, client.ProduceSync(timeoutContext(t), kgo.StringRecord(value)).FirstErr())
}

// checkConsumed checks that the next records that the client consumes have the values in want.
func checkConsumed(t testing.TB, client *kgo.Client, want ...string) {
	t.Helper()
	var got []string
	for ctx := timeoutContext(t); len(got) < len(want); {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", len(got), len(want), err)
		}
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	checkEqual(t, "records", got, want)
}

// runWorkload produces to the test topic with and without transactions, and consumes the records in a
// group. The topic must be empty. The group id and the transactional id begin with "app".
func (bed *testbed) runWorkload(address string, config *tls.Config, logins ...sasl.Mechanism) {
	t, login := bed.t, kgo.SASL(logins...)
	producer := bed.newClient(address, config, login)
	defer producer.Close()
	produce(t, producer, "no transaction")

	transactional := bed.newClient(address, config, login, kgo.TransactionalID("app-producer"))
	defer transactional.Close()
	for _, value := range []string{"aborted", "committed"} {
		requireNoError(t, transactional.BeginTransaction())
		produce(t, transactional, value)
		requireNoError(t, transactional.EndTransaction(timeoutContext(t), kgo.TransactionEndTry(value == "committed")))
	}

	// Automatic commits are off, because they can wait for a mutex, which would stop the fake clock
	// of synctest.
	member := bed.newClient(address, config, login, kgo.ConsumeTopics(topic), kgo.ConsumerGroup("app-group"), kgo.DisableAutoCommit())
	defer member.Close()
	checkConsumed(t, member, "no transaction", "committed")
	requireNoError(t, member.CommitUncommittedOffsets(timeoutContext(t)))
}
