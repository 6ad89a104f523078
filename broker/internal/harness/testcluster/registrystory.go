package testcluster

import (
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// The limits of a registryStory. A request that is new when the list is full replaces the oldest one.
const maxRegistryEvents, maxRegistryPathBytes = 100, 200

// registryStory keeps the requests to the schema registry for the story, with repeats counted. Any goroutine may use it.
type registryStory struct {
	mu struct {
		sync.Mutex

		events []activity.Event
	}
}

// begin returns the writer for the response to a request.
func (s *registryStory) begin(w http.ResponseWriter, req *http.Request) *recordedResponse {
	path := req.URL.Path[:min(len(req.URL.Path), maxRegistryPathBytes)]
	return &recordedResponse{ResponseWriter: w, story: s, event: activity.Event{
		Kind: activity.Request, ClientID: "(schema registry)", API: req.Method + " " + path, First: time.Now(), Count: 1,
	}}
}

func (s *registryStory) add(e activity.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, old := range slices.Backward(s.mu.events) {
		if old.API == e.API && old.Error == e.Error && old.IsInjected == e.IsInjected {
			s.mu.events[i].Last, s.mu.events[i].Count = e.Last, old.Count+1
			return
		} else if old.API == e.API {
			break
		}
	}
	s.mu.events = append(s.mu.events[max(0, len(s.mu.events)+1-maxRegistryEvents):], e)
}

// mergeInto returns the events of Kafka's clients with those of the registry between them, in the order of time.
func (s *registryStory) mergeInto(events []activity.Event) (merged []activity.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, own := range s.mu.events {
		for len(events) > 0 && !events[0].First.After(own.First) {
			merged, events = append(merged, events[0]), events[1:]
		}
		merged = append(merged, own)
	}
	return append(merged, events...)
}

func (s *registryStory) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.events = nil
}

// recordedResponse adds its request to a story when the response begins. So a client that has the response also finds
// its request in the story.
type recordedResponse struct {
	http.ResponseWriter

	story      *registryStory
	event      activity.Event
	isRecorded bool
}

// WriteHeader implements http.ResponseWriter.
func (r *recordedResponse) WriteHeader(status int) {
	if status >= http.StatusBadRequest {
		r.record(nameStatus(status))
	}
	r.record("")
	r.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (r *recordedResponse) Write(b []byte) (int, error) {
	r.record("")
	return r.ResponseWriter.Write(b)
}

// Unwrap lets an http.ResponseController reach the connection.
func (r *recordedResponse) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// record adds the request with an error, which may be empty. Only the first call counts.
func (r *recordedResponse) record(errorName string) {
	if !r.isRecorded {
		r.isRecorded, r.event.Error, r.event.Last = true, errorName, time.Now()
		r.story.add(r.event)
	}
}

func nameStatus(status int) string {
	return "HTTP " + strconv.Itoa(status) + " " + http.StatusText(status)
}

// recordInjectedError records an error that a fault causes, if w is the response to the client.
func recordInjectedError(w http.ResponseWriter, errorName string) {
	if r, ok := w.(*recordedResponse); ok {
		r.event.IsInjected = true
		r.record(errorName)
	}
}
