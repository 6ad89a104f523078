// Package explain turns the events that brokers have recorded into text for people. hints.go names the common
// mistakes of applications, and records.go tells where the records of a test have gone.
// The report of a failed test, `moldau doctor` and the web console all show the same hints.
//
// Names and reasons come from clients. Every function here escapes them, so that its result is safe in a terminal.
package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/internal/units"
)

// Escape makes untrusted text safe for one line of a terminal. For example, a line feed becomes \n.
func Escape(text string) string {
	quoted := strconv.Quote(text)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

// Describe says what has happened in an event, without its time, its client and its count. An example is
// `Produce topic "orders", partition 0: MESSAGE_TOO_LARGE: the batch is too large`.
func Describe(e activity.Event) string {
	if e.IsRebalance() {
		return fmt.Sprintf("rebalance of group %q: %s", e.Group, Escape(e.Reason))
	}
	return describeRequest(e, quote(e.Topic))
}

// describeRequest is Describe for a request with the given topics, which are already quoted.
func describeRequest(e activity.Event, topics string) string {
	var parts []string
	add := func(label, value string) {
		if value != "" {
			parts = append(parts, label+value)
		}
	}
	add("group ", quote(e.Group))
	add("topic ", topics)
	if e.Partition != nil {
		add("partition ", strconv.Itoa(int(*e.Partition)))
	}
	add("transactional id ", quote(e.TransactionalID))
	add("", Escape(e.Detail))
	if e.Bytes > 0 {
		add("", units.FormatBytes(e.Bytes))
	}
	text := strings.TrimSpace(Escape(e.API) + " " + strings.Join(parts, ", "))
	if e.Error == "" {
		return text
	}
	return strings.TrimPrefix(text+": "+errorWithReason(e), ": ")
}

func errorWithReason(e activity.Event) string {
	switch {
	case e.IsInjected:
		return Escape(e.Error) + " (injected by the test)"
	case e.Reason == "":
		return Escape(e.Error)
	}
	return Escape(e.Error + ": " + e.Reason)
}

// quote returns a name in quotes, or "" if the name is empty.
func quote(name string) string {
	if name == "" {
		return ""
	}
	return strconv.Quote(name)
}

// storyLine is one line of a story. It stands for one event, or for one request's success with several topics.
type storyLine struct {
	activity.Event

	topics []string
}

// Story lists events in at most maxLines lines, then the topics, and then the hints. If the lines do not suffice, it
// leaves out the oldest successful requests first. dropped is the number of events that the caller no longer has.
func Story(events []activity.Event, dropped int64, topics []Topic, hints []Hint, maxLines int) string {
	if len(events) == 0 {
		return "No client has sent a request. Check that the application has started, and that it uses this broker's address."
	}
	if dropped > 0 { // What the clients have sent and received is then not known.
		topics = nil
	}
	lines := storyLines(events)
	excess := len(lines) - maxLines
	dropped += int64(max(excess, 0))
	lines = slices.DeleteFunc(lines, func(l storyLine) bool {
		isDropped := excess > 0 && !l.IsFailure() && !l.IsRebalance()
		if isDropped {
			excess--
		}
		return isDropped
	})
	var b strings.Builder
	b.WriteString("What the clients did, in order")
	if dropped > 0 {
		fmt.Fprintf(&b, " (without %s)", units.Count(dropped, "other line"))
	}
	b.WriteString(":\n")
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, l := range lines[max(excess, 0):] {
		text := Describe(l.Event)
		if len(l.topics) > 1 {
			text = describeRequest(l.Event, strings.Join(l.topics, " "))
		}
		if l.Count > 1 {
			text += fmt.Sprintf(" (%d times, until %.3fs)", l.Count, l.Last.Sub(events[0].First).Seconds())
		}
		fmt.Fprintf(w, "  %.3fs\t%s\t%s\n", l.First.Sub(events[0].First).Seconds(), cmp.Or(Escape(l.ClientID), "-"), text)
	}
	_ = w.Flush() // A strings.Builder takes every write.
	b.WriteString(describeTopics(topics, events))
	for _, h := range hints {
		fmt.Fprintf(&b, "Hint: %s\n", h)
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// storyLines leaves out the requests with which every client begins, unless a client has sent nothing else.
func storyLines(events []activity.Event) (lines []storyLine) {
	isGreeting := func(e activity.Event) bool {
		return !e.IsFailure() && slices.Contains([]string{"ApiVersions", "SASLHandshake", "GetTelemetrySubscriptions", "PushTelemetry"}, e.API)
	}
	hasMore := map[string]bool{}
	for _, e := range events {
		hasMore[e.ClientID] = hasMore[e.ClientID] || !isGreeting(e)
	}
	for _, e := range events {
		if isGreeting(e) && hasMore[e.ClientID] {
			continue
		}
		if n := len(lines); n > 0 && e.Error == "" && e.Bytes == 0 && e.Topic != "" && lines[n-1].Topic != "" {
			other, last := e, &lines[n-1]
			if other.Topic = last.Topic; other == last.Event {
				last.topics = append(last.topics, quote(e.Topic))
				continue
			}
		}
		lines = append(lines, storyLine{e, []string{quote(e.Topic)}})
	}
	return lines
}
