package soak

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration/cluster"
)

// The topics that outlive all rounds. Retention limits the first, and compaction the second.
const retained, compacted = "retained", "compacted"

// churn lets things come and go. Each round uses a name that no other round has.
type churn struct {
	*cluster.Cluster

	t *testing.T
}

func newChurn(t *testing.T, c *cluster.Cluster) churn {
	for topic, policy := range map[string]string{retained: "delete", compacted: "compact"} {
		cluster.Retry(t, "the topic "+topic, func(ctx context.Context) error {
			_, err := c.Admin.CreateTopic(ctx, 1, 2, map[string]*string{"cleanup.policy": &policy}, topic)
			return unless(err, kerr.TopicAlreadyExists)
		})
	}
	return churn{c, t}
}

func unless(err, harmless error) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}

func (c churn) runWave(wave int) {
	const atOnce = 8 // Most of a round is waiting.
	var workers sync.WaitGroup
	for worker := range atOnce {
		workers.Go(func() {
			for round := worker; round < *rounds && !c.t.Failed(); round += atOnce {
				name := fmt.Sprintf("w%d-r%d", wave, round)
				ctx, cancel := context.WithTimeout(c.t.Context(), cluster.HealIn)
				if err := c.runRound(ctx, name, round); err != nil {
					c.t.Errorf("%s: %v", name, err)
				}
				cancel()
			}
		})
	}
	if workers.Wait(); c.t.Failed() {
		c.t.FailNow()
	}
}

func (c churn) runRound(ctx context.Context, name string, round int) error {
	if _, err := c.Admin.CreateTopic(ctx, 2, 2, map[string]*string{"retention.ms": new("600000")}, name); err != nil {
		return fmt.Errorf("creating the topic: %w", err)
	}
	if err := c.write(ctx, name, round); err != nil {
		return fmt.Errorf("writing: %w", err)
	}
	if err := c.read(ctx, name, round); err != nil {
		return fmt.Errorf("reading: %w", err)
	}
	for _, addr := range slices.Concat(c.Addrs(), cluster.Without(c.Controllers, "")) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		_, err = conn.Write([]byte{0, 0, 1, 0, 0, 18}) // The beginning of a request.
		if err := errors.Join(err, conn.Close()); err != nil {
			return err
		}
	}
	_, err := c.Admin.DeleteTopic(ctx, name)
	return err
}

func (c churn) newClient(name string, opts ...kgo.Opt) (*kgo.Client, error) {
	// A broker remembers the last 16,384 clients of its telemetry, which is more than a soak has.
	return kgo.NewClient(append(opts, kgo.DisableClientMetrics(), kgo.SeedBrokers(c.Addrs()...), kgo.ClientID(name), kgo.SoftwareNameAndVersion(name, "1"),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1), kgo.FetchMaxWait(200*time.Millisecond))...)
}

// write commits a transaction, and then aborts another or leaves it open.
func (c churn) write(ctx context.Context, name string, round int) error {
	cl, err := c.newClient(name, kgo.TransactionalID(name), kgo.TransactionTimeout(20*time.Second), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()
	value, key := make([]byte, 500), []byte(name)
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(ctx, &kgo.Record{Topic: name, Value: value}, &kgo.Record{Topic: retained, Value: value},
			&kgo.Record{Topic: compacted, Key: key, Value: value}, &kgo.Record{Topic: compacted, Key: key}).FirstErr())
		if err != nil || end == kgo.TryAbort && round%10 == 0 {
			return err
		}
		if err := cl.EndTransaction(ctx, end); err != nil {
			return err
		}
	}
	return nil
}

// read reads a record in a classic group, a consumer group or a share group. The first two are left to expire.
func (c churn) read(ctx context.Context, name string, round int) error {
	opts := [][]kgo.Opt{
		{kgo.ConsumerGroup(name), kgo.ConsumeTopics(name, retained)},
		{kgo.ConsumerGroup(name), kgo.ConsumeTopics(name, retained), kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer())},
		{kgo.ShareGroup(name), kgo.ConsumeTopics(name, retained)},
	}[round%3]
	isShared := round%3 == 2
	cl, err := c.newClient(name, opts...)
	if err != nil {
		return err
	}
	for got := 0; got == 0 && ctx.Err() == nil; {
		if isShared { // It begins at the end.
			c.Client.Produce(ctx, &kgo.Record{Topic: retained, Value: []byte(name)}, nil)
		}
		poll, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		got = cl.PollFetches(poll).NumRecords()
		cancel()
	}
	if !isShared {
		err = unless(cl.CommitUncommittedOffsets(ctx), kerr.RebalanceInProgress)
	}
	cl.Close()
	if isShared { // As in Kafka, a share group never expires.
		_, err = c.Admin.DeleteGroup(ctx, name)
	}
	return errors.Join(err, ctx.Err())
}

// awaitExpiry waits until the cluster knows no topic, group or transactional id of a round.
func (c churn) awaitExpiry() {
	for _, list := range []func(context.Context) ([]string, error){
		func(ctx context.Context) ([]string, error) {
			l, err := c.Admin.ListTopics(ctx)
			return l.Names(), err
		},
		func(ctx context.Context) ([]string, error) {
			l, err := c.Admin.ListTransactions(ctx, nil, nil)
			return l.TransactionalIDs(), err
		},
		func(ctx context.Context) ([]string, error) {
			l, err := c.Admin.ListGroups(ctx)
			return l.Groups(), err
		},
	} {
		cluster.Retry(c.t, "the end of all that the rounds have made", func(ctx context.Context) error {
			names, err := list(ctx)
			if i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, "w") }); i >= 0 {
				<-time.After(time.Second)
				return fmt.Errorf("%s is left, among %d", names[i], len(names))
			}
			return err
		})
	}
}
