package server

func (b *memoryBudget) usedBytes() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.used
}

// ConnectionCount returns the number of open connections.
func (s *Server) ConnectionCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.conns)
}

func (u *responseMemoryLimiter) usedBytes() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.mu.used
}
