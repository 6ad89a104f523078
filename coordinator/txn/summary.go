package txn

import "time"

// ShardStatsRequest asks a shard for statistics about its transactions, for use in metrics. The reply
// is a ShardStats.
type ShardStatsRequest struct{}

// ShardStats holds statistics about the transactions of one __transaction_state partition.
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
