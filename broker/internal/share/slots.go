package share

import "sync"

// sessionSlots counts the share sessions of a broker. Any goroutine may use it.
type sessionSlots struct {
	mu struct {
		sync.Mutex

		total    int
		byClient map[string]int
	}
}

// tryTake counts a new session, or returns false if there is no room. A tenth of the slots is out of reach
// for any one client. The share is large, because all clients behind a proxy may look like one.
func (s *sessionSlots) tryTake(client string, limit int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.total >= limit || s.mu.byClient[client] >= limit-limit/10 {
		return false
	}
	if s.mu.byClient == nil {
		s.mu.byClient = map[string]int{}
	}
	s.mu.total++
	s.mu.byClient[client]++
	return true
}

func (s *sessionSlots) release(client string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.total--
	if s.mu.byClient[client]--; s.mu.byClient[client] == 0 {
		delete(s.mu.byClient, client)
	}
}

func (s *sessionSlots) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.total
}
