package txn

import "time"

// ShardStatsRequest asks a shard to describe its transactions for metrics. The reply is a Summary.
type ShardStatsRequest struct{}

// ShardStats describes the transactions of a shard.
type ShardStats struct {
	TransactionalIDs, Open int
	OldestOpenAge          time.Duration // 0 if no transaction is open.
}

func (s *Shard) computeStats() ShardStats {
	summary := ShardStats{TransactionalIDs: len(s.ids), Open: len(s.ongoing)}
	for id := range s.ongoing {
		summary.OldestOpenAge = max(summary.OldestOpenAge, s.now.Sub(time.UnixMilli(s.ids[id].startMs)))
	}
	return summary
}
