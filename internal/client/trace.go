package client

import (
	"context"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

const (
	traceInterval = 200 * time.Millisecond // The pause between two queries to a broker.
	// brokerSearchInterval is how often a trace checks for new brokers, and for those that have failed.
	brokerSearchInterval = 2 * time.Second
)

// TraceUpdate is news of a trace from one broker.
type TraceUpdate struct {
	Broker int32
	// HasStarted is set in the first update from a broker. The broker records the client's requests from then on.
	HasStarted bool
	Events     []activity.Event
	Missed     int64 // The number of events before Events that the broker no longer had.
	Err        error // The broker has stopped answering. The trace tries again.
}

// Trace passes the requests of a client id to report, until ctx ends. It never calls report twice at the same time.
// It returns an error if no broker starts the trace.
func (cl *Client) Trace(ctx context.Context, clientID string, report func(TraceUpdate)) error {
	startCtx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	if _, err := cl.ReadActivity(startCtx, activity.Query{Trace: &activity.Trace{ClientID: clientID}}); err != nil {
		return err
	}
	var reporting sync.Mutex
	var followers sync.WaitGroup
	defer followers.Wait()
	for followed := map[int32]bool{}; ; {
		if m, err := cl.ReadMetadata(ctx, AnyBroker, []string{}); err == nil { // The brokers that fail report it themselves.
			for _, id := range LiveBrokers(m) {
				if !followed[id] {
					followed[id] = true
					followers.Go(func() {
						cl.followTrace(ctx, id, clientID, func(u TraceUpdate) {
							reporting.Lock()
							defer reporting.Unlock()
							report(u)
						})
					})
				}
			}
		}
		if retry.Sleep(ctx, brokerSearchInterval) != nil {
			return nil
		}
	}
}

// followTrace polls one broker until ctx ends. It reports only the first of several errors in a row.
func (cl *Client) followTrace(ctx context.Context, broker int32, clientID string, report func(TraceUpdate)) {
	q, hasFailed := activity.Trace{ClientID: clientID}, false
	for pause := time.Duration(0); retry.Sleep(ctx, pause) == nil; {
		r, err := cl.askForActivity(ctx, broker, activity.Query{Trace: &q})
		switch {
		case err == nil:
			report(TraceUpdate{Broker: broker, HasStarted: q.After == nil, Events: r.Events, Missed: r.Omitted})
			q.After, hasFailed, pause = &r.Cursor, false, traceInterval
		case !hasFailed && ctx.Err() == nil:
			report(TraceUpdate{Broker: broker, Err: err})
			fallthrough
		default:
			hasFailed, pause = true, brokerSearchInterval
		}
	}
}
