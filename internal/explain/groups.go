package explain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/internal/units"
)

// Position is the committed offset of a group in one partition.
type Position struct {
	Topic     string
	Partition int32
	Offset    int64
}

// minFlaps is how often a client must join a group and drop out of it to count as flapping.
const minFlaps = 3

// flappingMembers finds the clients that join a group and drop out of it, one time after the other. A restart of many
// consumers does not count, because their old members have not joined recently. Neither does a short run of many
// consumers at the same time, because none of them joins after another has dropped out.
func (f Facts) flappingMembers([]activity.Event) (hints []Hint) {
	type client struct{ group, id, host string }
	type record struct {
		joined map[string]time.Time // When each member has joined, of those since the last counted flap.
		starts []time.Time          // When the member of each flap has joined.
		last   activity.Event
	}
	records, flapping := map[client]*record{}, []*record{}
	for _, e := range f.Events {
		key := client{e.Group, e.ClientID, e.Host}
		switch r := records[key]; {
		case e.Kind == activity.MemberJoined && r == nil:
			records[key] = &record{joined: map[string]time.Time{e.Member: e.Last}}
		case e.Kind == activity.MemberJoined:
			r.joined[e.Member] = e.Last
		case e.Kind == activity.MemberRemoved && r != nil:
			if start, ok := r.joined[e.Member]; ok {
				clear(r.joined)
				if r.starts, r.last = append(r.starts, start), e; len(r.starts) == minFlaps {
					flapping = append(flapping, r)
				}
			}
		}
	}
	for _, r := range flapping[:min(len(flapping), maxHintsOfAKind)] {
		hint := Hint{
			Problem: fmt.Sprintf("group %q rebalances again and again, because %s has joined and dropped out %d times (last: %s)",
				r.last.Group, nameClient(r.last.Identity), len(r.starts), Escape(r.last.Reason)),
			Advice:  "Check whether the application restarts, creates a consumer for each task, or takes longer than max.poll.interval.ms between two polls.",
			Runbook: runbook.RepeatedRebalances.URL(), Last: r.last.Last,
		}
		if strings.Contains(r.last.Reason, "session expired") {
			hint.Advice = "Check whether its process crashes, pauses or loses its network."
		}
		if f.FindUnfinished != nil {
			hint.addUnfinishedRecords(f.FindUnfinished(r.last.Group, r.starts[len(r.starts)-minFlaps]))
		}
		hints = append(hints, hint)
	}
	return hints
}

// addUnfinishedRecords adds the records that a flapping group has not got past.
func (h *Hint) addUnfinishedRecords(positions []Position) {
	if len(positions) == 0 {
		return
	}
	var places []string
	for _, p := range positions {
		places = append(places, fmt.Sprintf("offset %d of %s-%d", p.Offset, Escape(p.Topic), p.Partition))
	}
	h.Problem += fmt.Sprintf("; it has not got past %s, which was there for the last %d attempts", units.Abridge(places), minFlaps)
	h.Advice = "If that offset stays the same, the application probably fails on a record there (a poison pill): fix the application, or skip the record. Otherwise: " + h.Advice
}

// adviceForDropping returns why a consumer may have lost its membership for the given reason while it still worked. It
// returns "" for a reason that a client or an administrator has stated, such as a shutdown.
func adviceForDropping(reason string) string {
	switch {
	case reason == "a member left", strings.Contains(reason, "poll timeout"), strings.Contains(reason, "rebalance timeout"):
		// librdkafka leaves without a reason when max.poll.interval.ms has passed.
		return "A consumer drops out if it takes longer than max.poll.interval.ms between two polls. Process less in each poll, or raise that setting."
	case strings.Contains(reason, "session expired"):
		return "A consumer drops out if it sends no heartbeat for session.timeout.ms. Check whether slow processing, a pause or the network holds up its heartbeats."
	}
	return ""
}

// lostCommits finds the consumers that have dropped out of their group before they could commit their work. Most of
// them still try to commit, and get UNKNOWN_MEMBER_ID. Java's consumer does not try, but says why it leaves.
func (f Facts) lostCommits([]activity.Event) (hints []Hint) {
	type client struct{ group, id string }
	lastRefusal := map[client]time.Time{}
	for _, e := range f.Events {
		if strings.HasSuffix(e.API, "OffsetCommit") && e.Error == "UNKNOWN_MEMBER_ID" && !e.IsInjected {
			lastRefusal[client{e.Group, e.ClientID}] = e.Last
		}
	}
	dropped := slices.DeleteFunc(slices.Clone(f.Events), func(e activity.Event) bool {
		refusal, isRefused := lastRefusal[client{e.Group, e.ClientID}]
		isLost := isRefused && !refusal.Before(e.Last) || strings.Contains(e.Reason, "poll timeout")
		isCausedByTest := f.HasSkippedTime && strings.Contains(e.Reason, "session expired")
		return e.Kind != activity.MemberRemoved || !isLost || isCausedByTest || adviceForDropping(e.Reason) == ""
	})
	for _, p := range groupEvents(dropped, func(e activity.Event) string { return keyIf(true, e.Group) }) {
		hints = append(hints, Hint{
			Problem: fmt.Sprintf("%s dropped out of group %q before it had committed its work (%s), so the group gets those records again",
				p.who(), p.Group, Escape(p.Reason)),
			Advice: adviceForDropping(p.Reason), Runbook: runbook.RepeatedRebalances.URL(), Last: p.Last,
		})
	}
	return hints
}
