package rpc

import "context"

// Replica is a log that syncs in the background.
type Replica interface {
	// WaitUntilDurable waits until the records below the offset end are synced.
	WaitUntilDurable(ctx context.Context, end int64) error
}

// UnsyncedWrites has the writes of one connection that consumers cannot read before a sync. Kafka handles the requests of
// a connection in order, so a client that writes with acks=0 finds its records with its next request. Only the
// connection's goroutine may use it. The zero value is empty.
type UnsyncedWrites struct{ ends map[Replica]int64 }

// Add notes a write that ends before the offset end.
func (u *UnsyncedWrites) Add(r Replica, end int64) {
	if u.ends == nil {
		u.ends = map[Replica]int64{}
	}
	u.ends[r] = end
}

// Wait waits until all writes are synced or have failed, and forgets them.
func (u *UnsyncedWrites) Wait(ctx context.Context) {
	if u.ends == nil {
		return
	}
	for r, end := range u.ends {
		_ = r.WaitUntilDurable(ctx, end) // With acks=0, the client learns of no failure.
	}
	u.ends = nil
}
