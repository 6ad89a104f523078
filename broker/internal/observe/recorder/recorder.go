// Package recorder keeps what the clients of a broker did: their requests, their recent errors with the reasons, and
// the causes of the rebalances of groups. It is always on, and keeps no records and no secrets. `moldau clients`,
// `moldau trace`, `moldau doctor`, the web console and the report of a failed test all read from it.
//
// A request without an error only increments a counter of its own connection (connection.go). Only if the request
// has an error, or its client is traced, does the handler build an Outcome (outcome.go), which Recorder.Record turns
// into events. Each list of events has a fixed size (history.go), and so has each text in an event.
//
// The package does not check ACLs. Package api filters the reports.
package recorder

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/observe/ratelog"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// These limits fix the memory of a Recorder. docs/reference/limits.md states them. The limits for one client and for
// one group keep a noisy one from pushing out the events of the others.
const (
	maxErrors, maxErrorsPerClient        = 4096, 16
	maxRebalances, maxRebalancesPerGroup = 4096, 32
	maxReasonBytes                       = 400
)

// rejectionLogInterval is the shortest time between two log lines about the same client, topic and error.
const rejectionLogInterval = time.Minute

// Options holds what a Recorder needs. All fields but Story are required.
type Options struct {
	NodeID int32
	Logger *slog.Logger
	// TopicName returns the name of a topic, or "" if there is no topic with this id.
	TopicName func(kafkaid.ID) string
	// IsBroker reports whether the cluster has a broker with this id.
	IsBroker func(id int32) bool
	// OwnClientIDs lists the client ids of the node's own services, such as the web console.
	OwnClientIDs []string
	// Story, if not nil, gets every request of every client. Only test clusters have one.
	Story *Story
}

// Recorder is the recorder of one node. Any goroutine may use it. A nil *Recorder records nothing.
type Recorder struct {
	opts    Options
	warner  *ratelog.Logger
	clients clientTable
	// traces holds the running traces by client id. The map is copied on every change, and is nil if it would be empty.
	traces atomic.Pointer[map[string]*trace]

	mu struct {
		sync.Mutex

		errors, rebalances history
		lastTraceID        int64
	}
}

// New returns an empty recorder.
func New(o Options) *Recorder {
	r := &Recorder{opts: o, warner: ratelog.New(o.Logger)}
	r.mu.errors = history{limit: maxErrors, limitPerOwner: maxErrorsPerClient}
	r.mu.rebalances = history{limit: maxRebalances, limitPerOwner: maxRebalancesPerGroup}
	return r
}

// isInternal reports whether a client id belongs to the cluster itself. A follower uses its broker's id.
func (r *Recorder) isInternal(clientID string) bool {
	if strings.HasPrefix(clientID, protocol.NodeClientPrefix) || slices.Contains(r.opts.OwnClientIDs, clientID) {
		return true
	}
	if clientID == "" || clientID[0] < '0' || clientID[0] > '9' { // A failed ParseInt would allocate.
		return false
	}
	id, err := strconv.ParseInt(clientID, 10, 32)
	return err == nil && r.opts.IsBroker(int32(id))
}

// IsTraced reports whether the handler must build an Outcome for each request of a client, even without an error.
func (r *Recorder) IsTraced(clientID string) bool {
	return r != nil && (r.findTrace(clientID) != nil || r.opts.Story != nil && !r.isInternal(clientID))
}

// Request describes a request for Recorder.Record.
type Request struct {
	Sender   *Sender
	Key      int16 // Negative if the connection has ended before a request was read.
	Received time.Time
	Notes    Notes
}

// Record stores the outcome of a request. The server calls it only if the outcome is not empty or the client is traced.
func (r *Recorder) Record(req Request, outcome Outcome) {
	if r == nil {
		return
	}
	now, identity := time.Now(), r.identify(req.Sender)
	for _, result := range outcome.withSubject(req.Notes.subject, r.opts.TopicName) {
		result.explainDenial(req.Notes.denials)
		e := activity.Event{
			Kind: activity.Request, First: now, Last: now, Count: 1, Node: r.opts.NodeID, Identity: identity,
			Topic: shortenName(result.Topic), Group: shortenName(result.Group), TransactionalID: shortenName(result.TransactionalID),
			Detail: result.Detail, Bytes: result.Bytes, PartitionsWithRecords: result.withRecords, TookMs: now.Sub(req.Received).Milliseconds(),
			Error: result.errorName(), Reason: shortenReason(result.reason()), IsInjected: result.IsInjected || req.Notes.isInjected,
		}
		if req.Key >= 0 {
			e.API = kmsg.NameForKey(req.Key)
		}
		if result.HasPartition && result.Code != 0 {
			e.Partition = new(result.Partition)
		}
		if e.IsFailure() || e.Detail == activity.AutoCreated {
			r.recordFailure(e)
		}
		if t := r.findTrace(req.Sender.ClientID); t != nil {
			t.add(e)
		}
		if !identity.IsInternal {
			r.opts.Story.add(e)
		}
	}
}

func (r *Recorder) recordFailure(e activity.Event) {
	r.mu.Lock()
	kept := r.mu.errors.addOrCount(e)
	mustLog := e.IsRejection() && e.Last.Sub(kept.logged) >= rejectionLogInterval
	if mustLog {
		kept.logged = e.Last
	}
	count := kept.Count
	r.mu.Unlock()
	if mustLog {
		r.warner.Warn(context.Background(), "records were rejected",
			slog.String("topic", e.Topic), slog.String("error", e.Error), slog.String("reason", e.Reason),
			slog.String("client_id", e.ClientID), slog.String("principal", e.Principal), slog.String("host", e.Host),
			slog.Int64("requests", count), runbook.RecordsRejected.Attr())
	}
}

// RecordRebalance stores the cause of a rebalance. It sets the time and the node of the event.
func (r *Recorder) RecordRebalance(e activity.Event) {
	if r == nil {
		return
	}
	now := time.Now()
	e.First, e.Last, e.Count, e.Node = now, now, 1, r.opts.NodeID
	e.Group, e.Member, e.ClientID, e.Reason = shortenName(e.Group), shortenName(e.Member), shortenName(e.ClientID), shortenReason(e.Reason)
	r.mu.Lock()
	r.mu.rebalances.add(e)
	r.mu.Unlock()
	r.opts.Story.add(e)
}

// Report answers a query, without regard to ACLs.
func (r *Recorder) Report(q activity.Query) activity.Report {
	report := activity.Report{Now: time.Now()}
	if q.Trace != nil {
		r.readTrace(*q.Trace, &report)
		return report
	}
	if q.Clients {
		report.Clients, report.Omitted = r.listClients()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if q.Errors {
		report.Events = r.mu.errors.events()
	}
	if q.Rebalances {
		report.Events = append(report.Events, r.mu.rebalances.events()...)
	} else if q.Group != nil {
		report.Events = append(report.Events, r.mu.rebalances.eventsOf(owner{group: shortenName(*q.Group)})...)
	}
	slices.SortStableFunc(report.Events, func(a, b activity.Event) int { return a.First.Compare(b.First) })
	return report
}

// shortenName limits a name that a client has chosen to 255 bytes of UTF-8. Different names stay different.
func shortenName(name string) string { return instrument.SanitizeLabelValue(name) }

func shortenReason(reason string) string {
	if len(reason) > maxReasonBytes {
		reason = reason[:maxReasonBytes] + "..."
	}
	return strings.ToValidUTF8(reason, "?")
}

// errorName returns Kafka's name for the error of a result, or "" if it has none.
func (r *Result) errorName() string {
	switch {
	case r.IsClosed:
		return activity.ConnectionClosed
	case r.Code == 0:
		return ""
	case r.Code == kerr.NotLeaderForPartition.Code: // Package kerr knows only the former name.
		return "NOT_LEADER_OR_FOLLOWER"
	}
	return kerr.TypedErrorForCode(r.Code).Message
}

// reason returns the explanation of a result's error. An error of package kerr only repeats the code.
func (r *Result) reason() string {
	if _, isOnlyCode := r.Err.(*kerr.Error); r.Err == nil || isOnlyCode { //nolint:errorlint // A wrapped error has more to say.
		return r.Message
	}
	return cmp.Or(r.Message, r.Err.Error())
}
