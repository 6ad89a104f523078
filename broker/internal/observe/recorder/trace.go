package recorder

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// maxTraces is how many client ids can be traced at the same time. Each trace keeps its last maxTraceEvents events.
const maxTraces, maxTraceEvents = 8, 1024

// trace holds the last requests of one client id, each as events of its own. Any number of readers can follow it.
type trace struct {
	id    int64
	lease *time.Timer // Ends the trace.

	mu struct {
		sync.Mutex

		ring  [maxTraceEvents]activity.Event
		added int64
	}
}

func (t *trace) add(e activity.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.ring[t.mu.added%maxTraceEvents] = e
	t.mu.added++
}

func (r *Recorder) findTrace(clientID string) *trace {
	if traces := r.traces.Load(); traces != nil {
		return (*traces)[clientID]
	}
	return nil
}

// readTrace starts or prolongs a trace, and puts its new events into the report.
func (r *Recorder) readTrace(q activity.Trace, report *activity.Report) {
	t := r.startOrProlongTrace(q.ClientID)
	if t == nil {
		report.ErrorCode = kerr.PolicyViolation.Code
		report.Refusal = fmt.Sprintf("the broker already traces %d client ids; end one of those traces, and wait %v", maxTraces, activity.TraceLease)
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	end := t.mu.added
	report.Cursor = activity.Cursor{Trace: t.id, Events: end}
	if q.After == nil {
		return
	}
	var from int64 // The cursor of an earlier trace has seen nothing of this one.
	if q.After.Trace == t.id {
		from = min(max(q.After.Events, 0), end)
	}
	report.Omitted = max(0, end-maxTraceEvents-from)
	for i := from + report.Omitted; i < end; i++ {
		report.Events = append(report.Events, t.mu.ring[i%maxTraceEvents])
	}
}

// startOrProlongTrace returns the trace of a client id, or nil if there are too many traces.
func (r *Recorder) startOrProlongTrace(clientID string) *trace {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.findTrace(clientID); t != nil && t.lease.Stop() {
		t.lease.Reset(activity.TraceLease)
		return t
	}
	traces := r.copyOtherTracesLocked(clientID)
	if len(traces) == maxTraces {
		return nil
	}
	// The id comes from the clock, so that it also differs from the ids before a restart of the broker.
	r.mu.lastTraceID = max(r.mu.lastTraceID+1, time.Now().UnixMicro())
	t := &trace{id: r.mu.lastTraceID}
	t.lease = time.AfterFunc(activity.TraceLease, func() { r.endTrace(clientID, t) })
	traces[clientID] = t
	r.traces.Store(&traces)
	return t
}

func (r *Recorder) endTrace(clientID string, t *trace) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.findTrace(clientID) != t { // A new trace has replaced it.
		return
	}
	if traces := r.copyOtherTracesLocked(clientID); len(traces) > 0 {
		r.traces.Store(&traces)
	} else {
		r.traces.Store(nil)
	}
}

// copyOtherTracesLocked returns a copy of the running traces that lacks the trace of one client id.
func (r *Recorder) copyOtherTracesLocked(clientID string) map[string]*trace {
	traces := map[string]*trace{}
	if running := r.traces.Load(); running != nil {
		maps.Copy(traces, *running)
	}
	delete(traces, clientID)
	return traces
}
