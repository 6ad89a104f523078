package explain

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

func request(api, topic, detail, errorName string, count int64) activity.Event {
	return activity.Event{
		Kind: activity.Request, ClientID: "app", Principal: "User:ann", Host: "10.0.0.1", API: api, Topic: topic, Detail: detail, Error: errorName, Count: count,
	}
}

// membership returns the events of a script such as "+a -a", in which the member a joins and is removed.
func membership(script string) (events []activity.Event) {
	for step := range strings.FieldsSeq(script) {
		kind := map[byte]activity.Kind{'+': activity.MemberJoined, '-': activity.MemberRemoved}[step[0]]
		events = append(events, activity.Event{Kind: kind, ClientID: "app", Host: "10.0.0.1", Group: "g", Member: step[1:], Reason: "a member left"})
	}
	return events
}

func TestHints(t *testing.T) {
	const app, unknown = `client "app" at 10.0.0.1`, "UNKNOWN_TOPIC_OR_PARTITION"
	injected, other := request("Produce", "orders", "", "MESSAGE_TOO_LARGE", 1), request("Produce", "orders", "", "MESSAGE_TOO_LARGE", 2)
	injected.IsInjected, other.ClientID = true, "other"
	fetch := request("Fetch", "orders", "", "", 1)
	fetch.Bytes = 1
	events := func(e ...activity.Event) []activity.Event { return e }
	refusedCommit := request("OffsetCommit", "orders", "", "UNKNOWN_MEMBER_ID", 1)
	refusedCommit.Group = "g"
	leaves := func(reason string, at int64) activity.Event {
		e := membership("-a")[0]
		e.Reason, e.Last = reason, e.Last.Add(time.Duration(at))
		return e
	}
	lostCommit := func(reason string) []string {
		return []string{app + ` dropped out of group "g" before it had committed its work (` + reason + `), so the group gets those records again`}
	}
	const pollTimeout = "a member left; client: consumer poll timeout has expired."
	for name, tc := range map[string]struct {
		events []activity.Event
		want   []string
	}{
		"clients with the same rejection share a hint": {
			events(other, request("Produce", "orders", "", "MESSAGE_TOO_LARGE", 3)),
			[]string{`topic "orders" rejected the records of 5 requests from ` + app + ` and client "other" at 10.0.0.1: MESSAGE_TOO_LARGE`},
		},
		"an injected error is no mistake":   {events(injected), nil},
		"a retried error is no mistake":     {events(request("Produce", "orders", "", "NOT_LEADER_OR_FOLLOWER", 9)), nil},
		"a topic that exists by now":        {events(request("Metadata", "orders", "", unknown, 9)), nil},
		"one check for a topic":             {events(request("Metadata", "invoices", "", unknown, 2)), nil},
		"a topic that is missed repeatedly": {events(request("Metadata", "invoices", "", unknown, 3)), []string{app + ` asked for topic "invoices", which does not exist`}},
		"a misspelt subscription": {
			events(request("Metadata", "order", "", unknown, 1), request("JoinGroup", "order", "", "", 1)),
			[]string{app + ` subscribed to topic "order", which does not exist; there is "orders"`},
		},
		"a typo has created an empty topic": {
			events(request("Metadata", "payment", activity.AutoCreated, "", 1), request("Metadata", "payments", activity.AutoCreated, "", 1)),
			[]string{app + ` asked for topic "payment", which was then created automatically; there is also "payments", and one of the two has no records`},
		},
		"two similar topics with records": {events(request("Metadata", "borders", activity.AutoCreated, "", 1)), nil},
		"a typo has created a topic with records": {
			events(request("Metadata", "paymnets", activity.AutoCreated, "", 1)),
			[]string{app + ` asked for topic "paymnets", which was then created automatically; there is also "payments"`},
		},
		"a denial": {
			events(request("Fetch", "orders", "", "TOPIC_AUTHORIZATION_FAILED", 1)),
			[]string{`User:ann, with ` + app + `, was denied Fetch topic "orders": TOPIC_AUTHORIZATION_FAILED`},
		},
		"a fenced producer": {events(request("EndTxn", "", "", "PRODUCER_FENCED", 1)), []string{app + " failed 1 time: EndTxn: PRODUCER_FENCED"}},
		"a consumer has begun after the records": {
			events(request("ListOffsets", "orders", activity.Latest, "", 1), request("Fetch", "orders", "", "", 5)),
			[]string{app + ` asked for the end of topic "orders", and has fetched none of its records`},
		},
		"a consumer at the end has got records": {events(request("ListOffsets", "orders", activity.Latest, "", 1), fetch), nil},
		"a flapping member": {
			membership("+a -a +b -b +c -c"),
			[]string{`group "g" rebalances again and again, because ` + app + ` has joined and dropped out 3 times (last: a member left)`},
		},
		"a commit after a leave":           {events(leaves("a member left", 0), refusedCommit), lostCommit("a member left")},
		"a commit after the session":       {events(leaves("a member's session expired", 0), refusedCommit), lostCommit("a member's session expired")},
		"Java's consumer polls too late":   {events(leaves(pollTimeout, 0)), lostCommit(pollTimeout)},
		"a commit after a stated reason":   {events(leaves("a member left; client: member was removed by an admin", 0), refusedCommit), nil},
		"a leave after a refused commit":   {events(refusedCommit, leaves("a member left", 1)), nil},
		"a refused commit of no member":    {events(refusedCommit), nil},
		"two flaps":                        {membership("+a -a +b -b +c"), nil},
		"a rolling restart":                {membership("-a +d -b +e -c +f -g +h"), nil},
		"a short run of several consumers": {membership("+a +b +c -a -b -c"), nil},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, h := range Hints(Facts{
				Events: tc.events, Topics: []string{"borders", "orders", "payment", "payments", "paymnets"},
				IsEmpty: func(topic string) (bool, bool) { return topic == "payment", true },
			}) {
				got = append(got, h.Problem)
			}
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("hints (-want +got):\n%s", diff)
			}
		})
	}
}

func TestFindSimilarName(t *testing.T) {
	names := []string{"orders", "orders-1", "orders-eu", "customer.events", "log", "qa-stock"}
	for name, want := range map[string]string{
		"order": "orders", "Orders": "orders", "odrers": "orders", "ordres-eu": "orders-eu", "customer_events": "customer.events", "costumer-events": "customer.events",
		"orders": "", "ord": "", "offers": "", "orders-2": "", "orders-es": "", "lag": "", "LOG": "log",
		"dev.orders": "orders", "orders_PROD": "orders", "stock": "qa-stock", "prod-stock": "", "orders.dlt": "", "new-orders": "", "devorders": "",
	} {
		if got := findSimilarName(name, names); got != want {
			t.Errorf("%q is similar to %q, want %q", name, got, want)
		}
	}
}

func TestStory(t *testing.T) {
	start := time.Unix(100, 0)
	events := []activity.Event{
		request("ApiVersions", "", "", "", 1), request("InitProducerID", "", "", "", 1), request("Produce", "a", activity.NoAcks, "INVALID_RECORD", 3),
		request("Metadata", "a", "", "", 1), request("Metadata", "b", "", "", 1), membership("+m")[0],
	}
	for i := range events {
		events[i].First, events[i].Last = start.Add(time.Duration(min(i, 3))*time.Second), start.Add(5*time.Second)
	}
	events[2].Reason, events[2].Partition, events[5].ClientID = "no \"key\"\n\x1b[2J\u202e", new(int32(1)), "\x1b"
	want := `What the clients did, in order (without 1 other line):
  2.000s  app   Produce topic "a", partition 1, acks=0: INVALID_RECORD: no "key"\n\x1b[2J\u202e (3 times, until 5.000s)
  3.000s  app   Metadata topic "a" "b"
  3.000s  \x1b  rebalance of group "g": a member left
Hint: something failed. Fix it.`
	if diff := cmp.Diff(want, Story(events, 0, nil, []Hint{{Problem: "something failed", Advice: "Fix it."}}, 3)); diff != "" {
		t.Errorf("story (-want +got):\n%s", diff)
	}
	if got := Story(slices.Clip(events[:1]), 0, nil, nil, 3); !strings.Contains(got, "ApiVersions") {
		t.Errorf("a client that has only connected is missing: %s", got)
	}
}
