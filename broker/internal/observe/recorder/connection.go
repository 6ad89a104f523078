package recorder

import (
	"container/list"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

const (
	// maxPastClients is how many clients the recorder remembers the ended connections of.
	maxPastClients = 4096
	// maxReportedClients limits a report to a few megabytes. It has the clients with the newest requests.
	maxReportedClients = 20_000
)

// Sender is who sends the requests of a connection. A Sender that Connection.Count has returned never changes.
type Sender struct {
	ClientID, Principal, Host string
	Software, Version         string
}

// identify returns the identity of a sender, with texts of a limited size.
func (r *Recorder) identify(s *Sender) activity.Identity {
	return activity.Identity{ClientID: shortenName(s.ClientID), Principal: shortenName(s.Principal), Host: s.Host, IsInternal: r.isInternal(s.ClientID)}
}

// Connection counts the requests of one connection. Only the connection's goroutine may call its methods.
type Connection struct {
	recorder *Recorder

	// No other connection takes this lock. It only keeps a report from reading the fields while they change.
	mu struct {
		sync.Mutex

		sender *Sender // The sender of the last request.
		last   time.Time
		counts []requestCount // A connection uses few APIs, so a search is faster than a map.
	}
}

type requestCount struct {
	key   int16
	count int64
}

// clientTable holds the open connections, and the sums of those that have ended.
type clientTable struct {
	mu struct {
		sync.Mutex

		open  map[*Connection]struct{}
		past  map[activity.Identity]*list.Element
		byAge list.List // Of *activity.Client. The front has disconnected first.
	}
}

// Open begins to count the requests of a connection from a host. The caller must call Close.
func (r *Recorder) Open(host string) *Connection {
	c := &Connection{recorder: r}
	c.mu.sender = &Sender{Host: host}
	if r == nil {
		return c
	}
	t := &r.clients
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.open == nil {
		t.mu.open, t.mu.past = map[*Connection]struct{}{}, map[activity.Identity]*list.Element{}
	}
	t.mu.open[c] = struct{}{}
	return c
}

// Sender returns the sender of the last request.
func (c *Connection) Sender() *Sender { return c.mu.sender } // Only the caller's goroutine writes the field.

// Count counts a request. It ignores from.Host. It allocates only for the first request of an API, and when the
// sender has changed, as it does after a login. All requests of the connection count for the last sender.
func (c *Connection) Count(key int16, received time.Time, from Sender) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.mu.sender; s.ClientID != from.ClientID || s.Principal != from.Principal || s.Software != from.Software || s.Version != from.Version {
		from.Host = s.Host
		c.mu.sender = new(from)
	}
	c.mu.last = received
	for i := range c.mu.counts {
		if c.mu.counts[i].key == key {
			c.mu.counts[i].count++
			return
		}
	}
	c.mu.counts = append(c.mu.counts, requestCount{key, 1})
}

// summary describes the connection as a client. ok is false if it has sent no request. Any goroutine may call it.
func (c *Connection) summary() (client activity.Client, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.mu.sender
	client = activity.Client{
		Identity: c.recorder.identify(s), Software: shortenName(s.Software), Version: shortenName(s.Version),
		LastRequest: c.mu.last, Requests: make(map[string]int64, len(c.mu.counts)),
	}
	for _, n := range c.mu.counts {
		client.Requests[kmsg.NameForKey(n.key)] += n.count
	}
	return client, len(c.mu.counts) > 0
}

// Close adds the counts of the connection to those of its client's earlier connections.
func (c *Connection) Close() {
	if c.recorder == nil {
		return
	}
	client, hasRequests := c.summary()
	t := &c.recorder.clients
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.mu.open, c)
	if !hasRequests {
		return
	}
	if known := t.mu.past[client.Identity]; known != nil {
		known.Value.(*activity.Client).Add(client)
		t.mu.byAge.MoveToBack(known)
		return
	}
	if len(t.mu.past) == maxPastClients {
		delete(t.mu.past, t.mu.byAge.Remove(t.mu.byAge.Front()).(*activity.Client).Identity)
	}
	t.mu.past[client.Identity] = t.mu.byAge.PushBack(&client)
}

// listClients returns the clients, the one with the newest request first.
func (r *Recorder) listClients() (clients []activity.Client, omitted int64) {
	sums := map[activity.Identity]activity.Client{}
	add := func(c activity.Client) {
		sum := sums[c.Identity]
		sum.Identity = c.Identity
		sum.Add(c)
		sums[c.Identity] = sum
	}
	t := &r.clients
	t.mu.Lock()
	open := slices.Collect(maps.Keys(t.mu.open))
	for _, past := range t.mu.past {
		add(*past.Value.(*activity.Client))
	}
	t.mu.Unlock()
	for _, c := range open {
		if client, ok := c.summary(); ok {
			client.Connections = 1
			add(client)
		}
	}
	clients = slices.SortedFunc(maps.Values(sums), func(a, b activity.Client) int { return b.LastRequest.Compare(a.LastRequest) })
	kept := min(len(clients), maxReportedClients)
	return clients[:kept], int64(len(clients) - kept)
}
