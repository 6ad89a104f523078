package drawn

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// The topic of a Load.
const (
	Topic      = "t"
	Partitions = 2
)

// Load has three producers: "plain" has no transactions, "new" has those of KIP-890, and "old" has one epoch for all its
// transactions. A value is NAME-NUMBER-commit or NAME-NUMBER-abort, and no two are equal. Every second record has its
// value as its key, so that compaction leaves it.
type Load struct {
	// NewClient returns a client with a manual partitioner. The Load calls it again after each error.
	NewClient func(...kgo.Opt) *kgo.Client
	Dial      func(ctx context.Context, network, address string) (net.Conn, error)
	// Acknowledged has the values of plain writes and of commits that have succeeded, and whether compaction may replace each.
	Acknowledged sync.Map
}

// Start starts the producers. The result stops them, and may be called again.
func (l *Load) Start(ctx context.Context, random *rand.Rand) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var producers sync.WaitGroup
	for _, name := range []string{"plain", "new", "old"} {
		r := rand.New(rand.NewPCG(random.Uint64(), 0))
		producers.Go(func() { l.produceUntil(ctx, name, r) })
	}
	return func() {
		cancel()
		producers.Wait()
	}
}

// pass advances the clock of the bubble.
func pass(d time.Duration) { time.Sleep(d) } //nolint:forbidigo // In a bubble, a sleep is exact.

func (l *Load) produceUntil(ctx context.Context, name string, r *rand.Rand) {
	// franz-go repeats AddPartitionsToTxn at once after a refused connection, so the clock of the bubble would stand still.
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := l.Dial(ctx, network, address)
		if err != nil {
			pass(100 * time.Millisecond)
		}
		return conn, err
	}
	opts := []kgo.Opt{kgo.RecordDeliveryTimeout(15 * time.Second), kgo.ProducerLinger(0), kgo.Dialer(dial)}
	if name != "plain" {
		opts = append(opts, kgo.TransactionalID(name), kgo.TransactionTimeout(40*time.Second))
	}
	if name == "old" {
		opts = append(opts, kgo.MaxVersions(kversion.V3_9_0()))
	}
	for n := 0; ctx.Err() == nil; pass(time.Second) {
		cl := l.NewClient(opts...)
		abandon := context.AfterFunc(ctx, cl.Close)
		// Otherwise two of its goroutines may ask for the id. One would wait for a mutex, which stops the clock, too.
		for _, _, err := cl.ProducerID(ctx); err == nil && ctx.Err() == nil; {
			commits := name == "plain" || r.IntN(3) > 0
			values := map[string]bool{}
			if name != "plain" {
				err = cl.BeginTransaction()
			}
			for i := r.IntN(4); i >= 0 && err == nil; i-- {
				n++
				value := fmt.Appendf(nil, "%s-%d-%s", name, n, map[bool]string{true: "commit", false: "abort"}[commits])
				key := map[bool][]byte{true: value, false: []byte("k")}[n%2 == 0]
				err = cl.ProduceSync(ctx, &kgo.Record{Topic: Topic, Partition: r.Int32N(Partitions), Key: key, Value: value}).FirstErr()
				values[string(value)] = n%2 == 1
				pass(time.Duration(r.IntN(1<<(8+r.IntN(5)))) * time.Millisecond)
			}
			if err == nil && name != "plain" {
				err = cl.EndTransaction(ctx, kgo.TransactionEndTry(commits))
			}
			for value, isReplaceable := range values {
				if err == nil && commits {
					l.Acknowledged.Store(value, isReplaceable)
				}
			}
		}
		if abandon() {
			cl.Close()
		}
	}
}
