package admin

import (
	"bytes"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/slots"
)

const (
	// maxConcurrentScrapes is how many pages of metrics are built at the same time. It limits memory
	// use, because each scrape holds a copy of all time series.
	maxConcurrentScrapes = 4
	// maxUnreadBytes limits the pages that clients have not read yet. One larger page is still served.
	maxUnreadBytes = 64 << 20
)

// scrapeLimiter limits the CPU time and memory of scrapes. A scrape builds its page in memory and
// frees its slot before it writes, so a client that does not read holds no slot. Any goroutine may use it.
type scrapeLimiter struct {
	building *slots.Pool

	mu struct {
		sync.Mutex

		unread []*bufferedPage // The oldest first.
	}
}

// bufferedPage is an http.ResponseWriter that keeps the status and the body in memory.
type bufferedPage struct {
	http.ResponseWriter
	client string
	status int
	body   [][]byte // A single buffer would allocate three times as much while it grows.
	size   int
}

func (p *bufferedPage) WriteHeader(status int) { p.status = status }

func (p *bufferedPage) Write(b []byte) (int, error) {
	p.body, p.size = append(p.body, bytes.Clone(b)), p.size+len(b)
	return len(b), nil
}

func newScrapeLimiter() *scrapeLimiter {
	return &scrapeLimiter{building: slots.NewPool(maxConcurrentScrapes)}
}

func (l *scrapeLimiter) limit(h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		page := &bufferedPage{ResponseWriter: w, client: slots.ClientOf(r.RemoteAddr), status: http.StatusOK}
		if !l.building.Run(r.Context(), page.client, func() { h.ServeHTTP(page, r) }) {
			writeTextResponse(w, http.StatusServiceUnavailable, "too many scrapes run at the same time; try again")
			return
		}
		l.addUnread(page)
		defer l.removeUnread(page)
		w.WriteHeader(page.status)
		for _, piece := range page.body {
			_, _ = w.Write(piece) // An error means that the client is gone.
		}
	}
}

// addUnread counts a page as unread. While the pages take too much memory, it ends the oldest
// response of the client that has the most unread bytes.
func (l *scrapeLimiter) addUnread(page *bufferedPage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.mu.unread) > 0 {
		byClient, most, total := map[string]int{}, 0, page.size
		for _, p := range l.mu.unread {
			byClient[p.client] += p.size
			most, total = max(most, byClient[p.client]), total+p.size
		}
		if total <= maxUnreadBytes {
			break
		}
		i := slices.IndexFunc(l.mu.unread, func(p *bufferedPage) bool { return byClient[p.client] == most })
		// The lock ensures that the handler of that page has not returned. An error means that its client is gone.
		_ = http.NewResponseController(l.mu.unread[i].ResponseWriter).SetWriteDeadline(time.Now())
		l.mu.unread = slices.Delete(l.mu.unread, i, i+1)
	}
	l.mu.unread = append(l.mu.unread, page)
}

func (l *scrapeLimiter) removeUnread(page *bufferedPage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.unread = slices.DeleteFunc(l.mu.unread, func(p *bufferedPage) bool { return p == page })
}
