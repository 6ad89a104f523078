package recorder

import (
	"cmp"
	"container/list"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// history is a list of events with a fixed size. When it is full, it drops the event that has not occurred for the
// longest time. The caller must hold a lock.
type history struct {
	limit, limitPerOwner int

	byAge   list.List          // Of *entry. The front has not occurred for the longest time.
	byOwner map[owner][]*entry // In the order of first occurrence.
	added   int64
}

// owner is the client of a request, or the group of a rebalance.
type owner struct {
	client activity.Identity
	group  string
}

func ownerOf(e *activity.Event) owner {
	if e.IsRebalance() {
		return owner{group: e.Group}
	}
	return owner{client: e.Identity}
}

type entry struct {
	activity.Event

	number int64     // The order of first occurrence. Times cannot give it, because they may be equal.
	logged time.Time // When the log last had a line about the event.
	age    *list.Element
}

// addOrCount counts e as a repeat if the owner's last event of the same API and subject had the same error. Otherwise
// it adds e. So heartbeats between fetches become two events, while success, error and success stay three.
func (h *history) addOrCount(e activity.Event) *entry {
	for _, old := range slices.Backward(h.byOwner[ownerOf(&e)]) {
		if old.API != e.API || old.Topic != e.Topic || old.Group != e.Group || old.TransactionalID != e.TransactionalID || old.Detail != e.Detail {
			continue
		}
		if old.Error != e.Error || old.IsInjected != e.IsInjected {
			break
		}
		e.First, e.Count, e.Bytes = old.First, old.Count+1, old.Bytes+e.Bytes
		e.PartitionsWithRecords |= old.PartitionsWithRecords
		old.Event = e
		h.byAge.MoveToBack(old.age)
		return old
	}
	return h.add(e)
}

func (h *history) add(e activity.Event) *entry {
	key := ownerOf(&e)
	if own := h.byOwner[key]; len(own) == h.limitPerOwner {
		h.remove(slices.MinFunc(own, func(a, b *entry) int { return a.Last.Compare(b.Last) }))
	} else if h.byAge.Len() == h.limit {
		h.remove(h.byAge.Front().Value.(*entry))
	}
	if h.byOwner == nil {
		h.byOwner = map[owner][]*entry{}
	}
	h.added++
	added := &entry{Event: e, number: h.added}
	added.age = h.byAge.PushBack(added)
	h.byOwner[key] = append(h.byOwner[key], added)
	return added
}

func (h *history) remove(old *entry) {
	h.byAge.Remove(old.age)
	key := ownerOf(&old.Event)
	if h.byOwner[key] = slices.DeleteFunc(h.byOwner[key], func(e *entry) bool { return e == old }); len(h.byOwner[key]) == 0 {
		delete(h.byOwner, key)
	}
}

// events returns all events in the order of their first occurrence.
func (h *history) events() []activity.Event {
	all := make([]*entry, 0, h.byAge.Len())
	for _, own := range h.byOwner {
		all = append(all, own...)
	}
	slices.SortFunc(all, func(a, b *entry) int { return cmp.Compare(a.number, b.number) })
	return eventsOfEntries(all)
}

func (h *history) eventsOf(key owner) []activity.Event { return eventsOfEntries(h.byOwner[key]) }

func eventsOfEntries(entries []*entry) []activity.Event {
	events := make([]activity.Event, len(entries))
	for i, e := range entries {
		events[i] = e.Event
	}
	return events
}

// The limits of a Story.
const maxStoryEvents, maxStoryEventsPerClient = 2000, 250

// Story holds the requests of all clients and the rebalances of a test cluster, with repeats counted. All nodes share
// it, so that it has one order and outlasts their restarts. Any goroutine may use it. The zero value is empty.
type Story struct {
	mu struct {
		sync.Mutex

		history history
	}
}

// add does nothing if s is nil.
func (s *Story) add(e activity.Event) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h := &s.mu.history
	h.limit, h.limitPerOwner = maxStoryEvents, maxStoryEventsPerClient
	if e.IsRebalance() {
		h.add(e)
	} else {
		h.addOrCount(e)
	}
}

// Events returns the events in the order of their first occurrence, and the number of events that were dropped.
func (s *Story) Events() (events []activity.Event, dropped int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	events = s.mu.history.events()
	return events, s.mu.history.added - int64(len(events))
}

// Clear drops all events.
func (s *Story) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.history = history{}
}
