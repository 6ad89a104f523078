package server

import "sync"

// spareMemory is memory for read buffers beyond the budget of the frames, of which each client gets only a
// share. That budget cannot have shares, because one request may need all of it. So if one client fills it
// with unfinished requests, the others go on with this memory. It is safe for concurrent use.
type spareMemory struct {
	total int64

	mu struct {
		sync.Mutex

		used int64
		held map[string]int64 // By rpc.Conn.ClientKey; only clients that hold some.
	}
}

// spareShares is how many clients it takes to use up the spare memory.
const spareShares = 4

// tryAcquire reserves n bytes for a client, if they are free and within its share.
func (m *spareMemory) tryAcquire(client string, n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.used+n > m.total || m.mu.held[client]+n > m.total/spareShares {
		return false
	}
	if m.mu.held == nil {
		m.mu.held = map[string]int64{}
	}
	m.mu.used += n
	m.mu.held[client] += n
	return true
}

func (m *spareMemory) release(client string, n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.used -= n
	if m.mu.held[client] -= n; m.mu.held[client] == 0 {
		delete(m.mu.held, client)
	}
}
