package recorder

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

var ordersID = kafkaid.ID{7}

func newRecorder(story *Story) (*Recorder, *testkit.LogBuffer) {
	log := new(testkit.LogBuffer)
	return New(Options{
		NodeID: 1, Logger: slog.New(slog.NewTextHandler(log, nil)), Story: story, OwnClientIDs: []string{"console"},
		TopicName: func(id kafkaid.ID) string { return map[kafkaid.ID]string{ordersID: "orders"}[id] },
		IsBroker:  func(id int32) bool { return id == 2 },
	}), log
}

func (r *Recorder) record(clientID string, key kmsg.Key, results ...Result) {
	r.Record(Request{Sender: &Sender{ClientID: clientID, Host: "10.0.0.1"}, Key: key.Int16(), Received: time.Now()}, results)
}

// summarize returns one short line for each event.
func summarize(events []activity.Event) (lines []string) {
	for _, e := range events {
		line := fmt.Sprintln(e.ClientID, e.API, e.Topic, e.Group, e.TransactionalID, e.Detail, e.Error, e.Reason, fmt.Sprint("x", e.Count))
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	return lines
}

func wantEvents(t *testing.T, got []activity.Event, want ...string) {
	t.Helper()
	if diff := cmp.Diff(want, summarize(got)); diff != "" {
		t.Errorf("events (-want +got):\n%s", diff)
	}
}

func TestEventsOfResponses(t *testing.T) {
	denied, unknown := kerr.TopicAuthorizationFailed.Code, kerr.UnknownTopicOrPartition.Code
	for name, tc := range map[string]struct {
		req  kmsg.Request
		resp kmsg.Response
		note func(*Notes)
		want []string
	}{
		"partitions with the same error share an event, and a topic id gets its name": {
			req: &kmsg.OffsetCommitRequest{Group: "g"},
			resp: &kmsg.OffsetCommitResponse{Topics: []kmsg.OffsetCommitResponseTopic{
				{TopicID: ordersID, Partitions: []kmsg.OffsetCommitResponseTopicPartition{{}, {Partition: 1, ErrorCode: unknown}, {Partition: 2, ErrorCode: unknown}}},
				{Topic: "fine", Partitions: []kmsg.OffsetCommitResponseTopicPartition{{}}},
			}},
			want: []string{"app OffsetCommit orders g UNKNOWN_TOPIC_OR_PARTITION x1", "app OffsetCommit fine g x1"},
		},
		"an error of the whole request applies to its subscription": {
			req:  &kmsg.ConsumerGroupHeartbeatRequest{Group: "g", SubscribedTopicNames: []string{"order"}},
			resp: &kmsg.ConsumerGroupHeartbeatResponse{ErrorCode: kerr.UnsupportedAssignor.Code, ErrorMessage: new("no such assignor")},
			want: []string{"app ConsumerGroupHeartbeat order g UNSUPPORTED_ASSIGNOR no such assignor x1"},
		},
		"Metadata for all topics does not list them": {
			req:  &kmsg.MetadataRequest{},
			resp: &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{Topic: new("a")}, {Topic: new("b")}}},
			want: []string{"app Metadata x1"},
		},
		"a denial names its operation, and an automatic creation is no error": {
			req:  &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("a")}, {Topic: new("b")}}},
			resp: &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{Topic: new("a"), ErrorCode: denied}, {Topic: new("b"), ErrorCode: unknown}}},
			note: func(n *Notes) {
				n.AddDenial(kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "other")
				n.AddDenial(kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic, "a")
				n.AddCreatedTopic("b")
			},
			want: []string{"app Metadata a TOPIC_AUTHORIZATION_FAILED the ACLs do not allow CREATE on the topic x1", "app Metadata b created automatically x1"},
		},
		"the message about a broker's setting may repeat a secret": {
			req: &kmsg.IncrementalAlterConfigsRequest{},
			resp: &kmsg.IncrementalAlterConfigsResponse{Resources: []kmsg.IncrementalAlterConfigsResponseResource{
				{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1", ErrorCode: kerr.InvalidConfig.Code, ErrorMessage: new("bad value hunter2")},
				{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "a", ErrorCode: kerr.InvalidConfig.Code, ErrorMessage: new("bad retention")},
			}},
			want: []string{"app IncrementalAlterConfigs INVALID_CONFIG x1", "app IncrementalAlterConfigs a INVALID_CONFIG bad retention x1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			story := new(Story)
			r, _ := newRecorder(story)
			var notes Notes
			notes.Reset(true)
			if notes.AddRequest(tc.req); tc.note != nil {
				tc.note(&notes)
			}
			r.Record(Request{Sender: &Sender{ClientID: "app"}, Key: tc.req.Key(), Notes: notes}, notes.OutcomeOf(tc.resp))
			events, _ := story.Events()
			wantEvents(t, events, tc.want...)
		})
	}
}

// TestEveryResponseCanBeRead puts one entry into each list of each response, and an error into each code.
func TestEveryResponseCanBeRead(t *testing.T) {
	var fill func(v reflect.Value) (hasCode bool)
	fill = func(v reflect.Value) (hasCode bool) {
		for field, value := range v.Fields() {
			if field.Name == "ErrorCode" {
				value.SetInt(int64(kerr.InvalidRequest.Code))
				hasCode = true
			} else if value.Kind() == reflect.Slice && field.Type.Elem().Kind() == reflect.Struct {
				value.Set(reflect.MakeSlice(field.Type, 1, 1))
				hasCode = fill(value.Index(0)) || hasCode
			}
		}
		return hasCode
	}
	for key := range int16(kmsg.MaxKey + 1) {
		if resp := kmsg.ResponseForKey(key); resp != nil && fill(reflect.ValueOf(resp).Elem()) {
			if got := new(Notes).OutcomeOf(resp); len(got) == 0 || got[0].Code != kerr.InvalidRequest.Code {
				t.Errorf("%s has the outcome %+v", kmsg.NameForKey(key), got)
			}
		}
	}
}

func TestAnErrorHasRoomInAFullOutcome(t *testing.T) {
	var o Outcome
	for i := range 2 * maxResults {
		o = o.Add(Result{Topic: fmt.Sprint(i)})
	}
	if o = o.Add(Result{Topic: "last", Code: 1}); len(o) != maxResults || o[0].Topic != "last" {
		t.Errorf("got %+v", o)
	}
}

func TestStoryKeepsTheOrderAndCountsRepeats(t *testing.T) {
	story := new(Story)
	r, _ := newRecorder(story)
	for _, code := range []int16{0, 0, kerr.NotLeaderForPartition.Code, 0} {
		r.record("app", kmsg.Produce, Result{Topic: "orders", Code: code})
		r.record("app", kmsg.Heartbeat)
		for _, internal := range []string{"console", "2", "__moldau-1"} {
			r.record(internal, kmsg.Fetch)
		}
	}
	r.record("3", kmsg.JoinGroup, Result{Code: kerr.MemberIDRequired.Code})
	events, _ := story.Events()
	wantEvents(t, events, "app Produce orders x2", "app Heartbeat x4", "app Produce orders NOT_LEADER_OR_FOLLOWER x1", "app Produce orders x1",
		"3 JoinGroup MEMBER_ID_REQUIRED x1")
	wantEvents(t, r.Report(activity.Query{Errors: true}).Events, "app Produce orders NOT_LEADER_OR_FOLLOWER x1")
}

func TestANoisyClientOrGroupPushesOutOnlyItsOwnEvents(t *testing.T) {
	r, _ := newRecorder(nil)
	r.record("quiet", kmsg.Fetch, Result{Topic: "orders", Code: kerr.OffsetOutOfRange.Code})
	r.RecordRebalance(activity.Event{Kind: activity.MemberJoined, Group: "quiet"})
	for i := range 2 * maxErrors {
		r.record("noisy", kmsg.Fetch, Result{Topic: fmt.Sprint(i), Code: kerr.OffsetOutOfRange.Code})
		r.RecordRebalance(activity.Event{Kind: activity.MemberJoined, Group: "noisy"})
	}
	if got := r.Report(activity.Query{Errors: true}).Events; len(got) != 1+maxErrorsPerClient || got[0].ClientID != "quiet" {
		t.Errorf("errors: %q", summarize(got))
	}
	for group, want := range map[string]int{"quiet": 1, "noisy": maxRebalancesPerGroup} {
		if got := r.Report(activity.Query{Group: &group}).Events; len(got) != want {
			t.Errorf("group %s has %d rebalances, want %d", group, len(got), want)
		}
	}
}

func heapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// TestMemoryIsFixed fills every list with invented names that are longer than the recorder keeps them.
func TestMemoryIsFixed(t *testing.T) {
	slow.Test(t)
	r, _ := newRecorder(nil)
	before := heapBytes()
	for i := range maxTraces * maxTraceEvents {
		long := func() string { return fmt.Sprint(i) + strings.Repeat("x", 600) }
		traced := &Sender{ClientID: fmt.Sprint("traced", i%maxTraces), Principal: long()}
		r.Report(activity.Query{Trace: &activity.Trace{ClientID: traced.ClientID}})
		c, from := r.Open("10.0.0.1"), Sender{ClientID: long(), Principal: long(), Software: long(), Version: long()}
		for key := range int16(kmsg.MaxKey + 1) {
			c.Count(key, time.Time{}, from)
		}
		for _, sender := range []*Sender{traced, c.Sender()} {
			r.Record(Request{Sender: sender}, Outcome{{Topic: long(), Group: long(), TransactionalID: long(), Code: 1, Message: long()}})
		}
		r.RecordRebalance(activity.Event{Kind: activity.MemberJoined, Group: long(), Member: long(), ClientID: long(), Reason: long()})
		c.Close()
	}
	used := heapBytes() - before
	report := r.Report(activity.Query{Clients: true, Errors: true, Rebalances: true})
	t.Logf("%d clients and %d events take %d bytes", len(report.Clients), len(report.Events), used)
	if len(report.Clients) != maxPastClients || len(report.Events) != maxErrors+maxRebalances || used > 64<<20 {
		t.Error("want full lists in at most 64 MiB")
	}
}

func TestConnectionsOfAClientAreSummedUp(t *testing.T) {
	r, _ := newRecorder(nil)
	at, alice := time.Unix(100, 0), Sender{ClientID: "app", Principal: "User:alice", Software: "kgo", Version: "1.2"}
	for i := range 3 {
		c := r.Open("10.0.0.1")
		c.Count(kmsg.ApiVersions.Int16(), at, Sender{ClientID: "app"}) // Before the login.
		if c.Count(kmsg.Produce.Int16(), at, alice); i == 0 {
			c.Close()
		}
	}
	r.Open("10.0.0.2").Close() // A probe of the port sends no request.
	want := []activity.Client{{
		ClientID: "app", Principal: "User:alice", Host: "10.0.0.1", Software: "kgo", Version: "1.2",
		Connections: 2, LastRequest: at, Requests: map[string]int64{"ApiVersions": 3, "Produce": 3},
	}}
	if diff := cmp.Diff(want, r.Report(activity.Query{Clients: true}).Clients); diff != "" {
		t.Errorf("clients (-want +got):\n%s", diff)
	}
}

func TestRejectionsAreLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, log := newRecorder(nil)
		for range 61 {
			r.record("app", kmsg.Produce, Result{Topic: "small", Code: kerr.MessageTooLarge.Code, Err: errors.New("too many bytes")})
			r.record("app", kmsg.Produce, Result{Topic: "retried", Code: kerr.NotLeaderForPartition.Code})
			r.record("app", kmsg.Produce, Result{Topic: "lost", Code: kerr.NotLeaderForPartition.Code, Detail: activity.NoAcks})
			time.Sleep(time.Second)
		}
		for text, want := range map[string]int{`topic=small error=MESSAGE_TOO_LARGE reason="too many bytes" client_id=app`: 2, "topic=lost": 2, "topic=retried": 0} {
			if got := strings.Count(log.String(), text); got != want {
				t.Errorf("%d lines with %s, want %d:\n%s", got, text, want, log)
			}
		}
	})
}

func TestTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := newRecorder(nil)
		read := func(id string, after *activity.Cursor) activity.Report {
			return r.Report(activity.Query{Trace: &activity.Trace{ClientID: id, After: after}})
		}
		start := read("app", nil).Cursor
		if !r.IsTraced("app") || r.IsTraced("other") {
			t.Error("the trace must cover only its client id")
		}
		r.record("app", kmsg.Heartbeat)
		r.record("app", kmsg.Heartbeat)
		r.record("other", kmsg.Heartbeat, Result{Code: 1})
		time.Sleep(activity.TraceLease - 1)
		first := read("app", &start)
		wantEvents(t, first.Events, "app Heartbeat x1", "app Heartbeat x1")
		wantEvents(t, read("app", nil).Events) // A second reader begins at the end.

		time.Sleep(activity.TraceLease - 1)
		for range maxTraceEvents + 3 {
			r.record("app", kmsg.Fetch)
		}
		last := read("app", &first.Cursor)
		if len(last.Events) != maxTraceEvents || last.Omitted != 3 {
			t.Errorf("a slow reader got %d events and missed %d", len(last.Events), last.Omitted)
		}
		for i := range maxTraces {
			if got := read(fmt.Sprint("id", i), nil).Refusal; (got != "") != (i == maxTraces-1) {
				t.Errorf("trace %d: refusal %q", i+2, got)
			}
		}
		time.Sleep(activity.TraceLease + 1)
		if r.traces.Load() != nil {
			t.Error("the traces outlast their leases")
		}
		read("app", nil)
		r.record("app", kmsg.Metadata)
		wantEvents(t, read("app", &last.Cursor).Events, "app Metadata x1")
	})
}

var ordinaryResponse = new(kmsg.HeartbeatResponse)

// serveOrdinaryRequest does all that the server and a handler do for the recorder if a request has no error.
func serveOrdinaryRequest(r *Recorder, c *Connection, notes *Notes, req kmsg.Request, from Sender, now time.Time) {
	notes.Reset(r.IsTraced(from.ClientID))
	notes.AddRequest(req)
	(*instrument.RequestMetrics)(nil).CountResponseErrors(ordinaryResponse) // Produce and Fetch do not need this search.
	c.Count(kmsg.Heartbeat.Int16(), now, from)
}

func TestAnOrdinaryRequestNeedsNoMemoryAndNoSharedLock(t *testing.T) {
	r, _ := newRecorder(nil)
	r.Report(activity.Query{Trace: &activity.Trace{ClientID: "other"}})
	c, notes, req := r.Open("10.0.0.1"), new(Notes), &kmsg.HeartbeatRequest{Group: "g"}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clients.mu.Lock()
	defer r.clients.mu.Unlock()
	if n := testing.AllocsPerRun(100, func() { serveOrdinaryRequest(r, c, notes, req, Sender{ClientID: "app"}, time.Time{}) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkRequest measures what the recorder adds to a request, and its memory for each connected client.
func BenchmarkRequest(b *testing.B) {
	for _, clients := range []int{10, 10_000} {
		for _, kind := range []string{"ordinary", "failed"} {
			b.Run(fmt.Sprintf("%s/clients=%d", kind, clients), func(b *testing.B) {
				r, _ := newRecorder(nil)
				type connection struct {
					counts *Connection
					notes  Notes
					from   Sender
				}
				before, all := heapBytes(), make([]connection, clients)
				req, now := &kmsg.HeartbeatRequest{Group: "g"}, time.Now()
				resp := &kmsg.HeartbeatResponse{ErrorCode: kerr.UnknownMemberID.Code}
				serve := func(c *connection) {
					if serveOrdinaryRequest(r, c.counts, &c.notes, req, c.from, now); kind == "failed" {
						r.Record(Request{Sender: c.counts.Sender(), Key: req.Key(), Received: now, Notes: c.notes}, c.notes.OutcomeOf(resp))
					}
				}
				for i := range all {
					all[i] = connection{counts: r.Open("10.0.0.1"), from: Sender{ClientID: fmt.Sprint("app-", i), Principal: "User:alice", Software: "kgo", Version: "1.2"}}
					serve(&all[i])
				}
				used, next := heapBytes()-before, 0
				b.ReportAllocs()
				for b.Loop() {
					serve(&all[next])
					if next++; next == clients {
						next = 0
					}
				}
				b.ReportMetric(float64(used)/float64(clients), "heap-B/client")
			})
		}
	}
}
