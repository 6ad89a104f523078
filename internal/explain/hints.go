package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/internal/units"
)

// Facts is what Hints draws its conclusions from.
type Facts struct {
	// Events has the recent events, oldest first. With only failures and rebalances, some hints are not found.
	Events []activity.Event
	// Topics lists the existing topics. It is nil if they are not known.
	Topics []string
	// IsEmpty reports whether no record was ever written to an existing topic. ok is false if that is not known.
	IsEmpty func(topic string) (isEmpty, ok bool)
	// Transactions lists the transactions that have been open for too long.
	Transactions []Transaction
	// HasSkippedTime means that a test has advanced the brokers' clock, which expires the members of healthy consumers.
	HasSkippedTime bool
	// FindUnfinished, if not nil, returns the committed offsets of a group that point to a record from before a time.
	FindUnfinished func(group string, before time.Time) []Position
}

// Hint is a likely mistake of an application.
type Hint struct {
	Problem string    `json:"problem"` // A clause that says what has happened.
	Advice  string    `json:"advice"`  // Sentences that say what to do.
	Runbook string    `json:"runbook,omitzero"`
	Last    time.Time `json:"last,omitzero"` // When it last happened. It is zero for a state that still lasts.
}

// String returns the problem and the advice as one text.
func (h Hint) String() string {
	if strings.HasSuffix(h.Problem, ".") || strings.HasSuffix(h.Problem, "?") { // A reason may be a whole sentence.
		return h.Problem + " " + h.Advice
	}
	return h.Problem + ". " + h.Advice
}

// maxHintsOfAKind limits the work and the text if many topics or groups have the same problem.
const maxHintsOfAKind = 10

// Hints names the likely mistakes, those that lose or block records first.
func Hints(f Facts) []Hint {
	requests := slices.DeleteFunc(slices.Clone(f.Events), func(e activity.Event) bool { return e.IsRebalance() || e.IsInjected || e.IsInternal })
	var all []Hint
	for _, find := range []func([]activity.Event) []Hint{
		rejectedRecords, deniedRequests, f.misspeltTopics, f.openTransactions, f.flappingMembers, f.lostCommits, lastingErrors, f.skippedRecords,
	} {
		hints := find(requests)
		all = append(all, hints[:min(len(hints), maxHintsOfAKind)]...)
	}
	return all
}

// problem sums up the events that one hint is about.
type problem struct {
	activity.Event // The last event, with the count of all.

	clients map[activity.Identity]bool
}

// groupEvents sums up the events that have the same key. It ignores those whose key is empty.
func groupEvents(events []activity.Event, keyOf func(activity.Event) string) (problems []*problem) {
	byKey := map[string]*problem{}
	for _, e := range events {
		key := keyOf(e)
		if key == "" {
			continue
		}
		p := byKey[key]
		if p == nil {
			p = &problem{clients: map[activity.Identity]bool{}}
			byKey[key], problems = p, append(problems, p)
		}
		count := p.Count + e.Count
		if !e.Last.Before(p.Last) {
			p.Event = e
		}
		p.Count, p.clients[e.Identity] = count, true
	}
	return problems
}

// who names the clients that have a problem. It names both of two clients, because they may disturb each other.
func (p *problem) who() string {
	text := nameClient(p.Identity)
	if len(p.clients) > 2 {
		return text + " and " + units.Count(len(p.clients)-1, "other client")
	}
	for other := range p.clients {
		if name := nameClient(other); name != text {
			return text + " and " + name
		}
	}
	return text
}

func nameClient(c activity.Identity) string {
	if c.ClientID == "" {
		return "a client at " + Escape(c.Host)
	}
	return fmt.Sprintf("client %q at %s", c.ClientID, Escape(c.Host))
}

// keyIf returns a key for groupEvents that consists of the given parts, or "" if the event is not wanted.
func keyIf(isWanted bool, parts ...string) string {
	if !isWanted {
		return ""
	}
	return fmt.Sprintf("%q", parts)
}

var adviceForRejections = map[string]string{
	"MESSAGE_TOO_LARGE": "Send smaller records or batches, or raise the topic's max.message.bytes.",
	"INVALID_TIMESTAMP": "Check the producer's clock, and that its timestamps are in milliseconds.",
}

func rejectedRecords(events []activity.Event) (hints []Hint) {
	for _, p := range groupEvents(events, func(e activity.Event) string { return keyIf(e.IsRejection(), e.Topic, e.Error) }) {
		advice := cmp.Or(adviceForRejections[p.Error], "Remove the cause, and send the records again.")
		if p.Detail == activity.NoAcks {
			advice += " The producer was not told, because it uses acks=0."
		}
		hints = append(hints, Hint{
			Problem: fmt.Sprintf("topic %q rejected the records of %s from %s: %s", p.Topic, units.Count(p.Count, "request"), p.who(), errorWithReason(p.Event)),
			Advice:  advice, Runbook: runbook.RecordsRejected.URL(), Last: p.Last,
		})
	}
	return hints
}

func deniedRequests(events []activity.Event) (hints []Hint) {
	for _, p := range groupEvents(events, func(e activity.Event) string {
		return keyIf(strings.HasSuffix(e.Error, "_AUTHORIZATION_FAILED"), e.Principal, e.Error, e.Topic, e.Group, e.TransactionalID, e.Reason)
	}) {
		p.Partition, p.Bytes = nil, 0
		advice := "Add an ACL that allows it, or give the client another login."
		if p.Error == "GROUP_AUTHORIZATION_FAILED" { // A consumer is first denied only DESCRIBE, which would not suffice.
			advice += " A consumer needs READ on its group, as well as on its topics."
		}
		hints = append(hints, Hint{
			Problem: fmt.Sprintf("%s, with %s, was denied %s", Escape(p.Principal), p.who(), Describe(p.Event)),
			Advice:  advice, Last: p.Last,
		})
	}
	return hints
}

// adviceForErrors has the errors that come from the settings of a client or a topic, so that they do not heal.
var adviceForErrors = map[string]string{
	activity.ConnectionClosed:     "Check the client's security.protocol, its version, and the size of its requests.",
	"SASL_AUTHENTICATION_FAILED":  "Check the client's user name, password and sasl.mechanism.",
	"INCONSISTENT_GROUP_PROTOCOL": "All members of a group need an assignor in common. Check partition.assignment.strategy, and that no other application uses this group.id.",
	"INVALID_SESSION_TIMEOUT":     "Set session.timeout.ms between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms.",
	"INVALID_TRANSACTION_TIMEOUT": "Set transaction.timeout.ms to at most the broker's transaction.max.timeout.ms.",
	"INVALID_REPLICATION_FACTOR":  "Ask for at most as many replicas as the cluster has brokers.",
	"FENCED_INSTANCE_ID":          "Give each consumer its own group.instance.id.",
	"UNRELEASED_INSTANCE_ID":      "Give each consumer its own group.instance.id.",
	"PRODUCER_FENCED":             "Give each producer its own transactional.id, and end each transaction within transaction.timeout.ms.",
	"INVALID_PRODUCER_EPOCH":      "Give each producer its own transactional.id, and end each transaction within transaction.timeout.ms.",
}

func lastingErrors(events []activity.Event) (hints []Hint) {
	for _, p := range groupEvents(events, func(e activity.Event) string {
		return keyIf(adviceForErrors[e.Error] != "", e.Error, e.Topic, e.Group, e.TransactionalID)
	}) {
		advice := adviceForErrors[p.Error]
		if strings.Contains(p.Reason, "security.protocol") {
			advice = "Set the client's security.protocol to that of the listener, and add the SASL or TLS settings that it needs."
		}
		hints = append(hints, Hint{
			Problem: fmt.Sprintf("%s failed %s: %s", p.who(), units.Count(p.Count, "time"), Describe(p.Event)), Advice: advice, Last: p.Last,
		})
	}
	return hints
}

func (f Facts) openTransactions([]activity.Event) (hints []Hint) {
	for _, t := range f.Transactions {
		hints = append(hints, Hint{
			Problem: fmt.Sprintf("the transaction of %q has been open for %v, and blocks the consumers of %s that use read_committed",
				t.ID, t.Age.Round(100*time.Millisecond), Escape(units.Abridge(t.Topics))),
			Advice: "Its producer must commit or abort it.", Runbook: runbook.OpenTransaction.URL(),
		})
	}
	return hints
}

// skippedRecords finds the consumers that have begun at the end of a topic with records, and have got none.
func (f Facts) skippedRecords(events []activity.Event) (hints []Hint) {
	type reader struct{ client, topic string }
	fetched, hasRewound := map[reader]int64{}, map[reader]bool{}
	for _, e := range events {
		if key := (reader{e.ClientID, e.Topic}); e.API == "Fetch" && e.Error == "" {
			fetched[key] += e.Bytes
		} else if e.Detail == activity.Earliest {
			hasRewound[key] = true
		}
	}
	for _, p := range groupEvents(events, func(e activity.Event) string {
		bytes, hasFetched := fetched[reader{e.ClientID, e.Topic}]
		return keyIf(e.Detail == activity.Latest && hasFetched && bytes == 0 && !hasRewound[reader{e.ClientID, e.Topic}], e.Topic)
	}) {
		if isEmpty, ok := f.IsEmpty(p.Topic); ok && !isEmpty {
			hints = append(hints, Hint{
				Problem: fmt.Sprintf("%s asked for the end of topic %q, and has fetched none of its records", p.who(), p.Topic),
				Advice:  "To read the records that were written before the consumer started, set auto.offset.reset=earliest.", Last: p.Last,
			})
		}
	}
	return hints
}
