package replication

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
)

// reportsPerRequest keeps a request below 2 MiB.
const reportsPerRequest = 2000

// LogReporter tells the controller about this broker's logs of partitions that have no leader, and about
// the records that they have given up. It also asks for the restarts of mirrors. It is safe for concurrent use.
type LogReporter struct {
	node        int32
	brokerEpoch func() int64
	ask         func(context.Context, kmsg.Request) (kmsg.Response, error)
	news        chan struct{}
}

// NewLogReporter returns the LogReporter of a broker. ask sends a request to the active controller.
func NewLogReporter(node int32, brokerEpoch func() int64, ask func(context.Context, kmsg.Request) (kmsg.Response, error)) *LogReporter {
	return &LogReporter{node: node, brokerEpoch: brokerEpoch, ask: ask, news: make(chan struct{}, 1)}
}

// Notify says that there is something new to report. It does not block.
func (r *LogReporter) Notify() {
	select {
	case r.news <- struct{}{}:
	default:
	}
}

// LogNews is the part of maintenance.Replicas that a LogReporter asks.
type LogNews interface {
	LogReports() (reports []logreport.Report, isNeeded bool)
	UnstoredLosses() []logreport.PartitionLoss
	UnstoredRestarts() []logreport.RestartRequest
}

// Run sends the reports until ctx ends. It repeats them while they are needed, because the controller keeps them
// only in memory. It repeats the losses and the restarts until there are none.
func (r *LogReporter) Run(ctx context.Context, from LogNews) {
	var again <-chan time.Time
	for {
		select {
		case <-r.news:
		case <-again:
		case <-ctx.Done():
			return
		}
		reports, isNeeded := from.LogReports()
		sendReports(ctx, r, logreport.Reports, reports)
		lost, restarts := from.UnstoredLosses(), from.UnstoredRestarts()
		sendReports(ctx, r, logreport.Losses, lost)
		sendReports(ctx, r, logreport.Restarts, restarts)
		if again = nil; isNeeded {
			again = time.After(max(500*time.Millisecond, time.Duration(len(reports))*100*time.Microsecond))
		} else if len(lost)+len(restarts) > 0 {
			again = time.After(2 * time.Second)
		}
	}
}

func sendReports[T any](ctx context.Context, r *LogReporter, field tagged.Field[[]T], reports []T) {
	for some := range slices.Chunk(reports, reportsPerRequest) {
		req := &kmsg.AssignReplicasToDirsRequest{BrokerID: r.node, BrokerEpoch: r.brokerEpoch()}
		field.Put(&req.UnknownTags, some)
		_, _ = r.ask(ctx, req) // The next round repeats it in any case. Apache Kafka ignores the reports.
	}
}
