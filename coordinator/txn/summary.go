package txn

import "time"

// SummaryRequest asks a shard to describe its transactions for metrics. The reply is a Summary.
type SummaryRequest struct{}

// Summary describes the transactions of a shard.
type Summary struct {
	TransactionalIDs, Open int
	OldestOpenAge          time.Duration // 0 if no transaction is open.
}

func (s *Shard) summarizeTransactions() Summary {
	summary := Summary{TransactionalIDs: len(s.ids), Open: len(s.ongoing)}
	for id := range s.ongoing {
		summary.OldestOpenAge = max(summary.OldestOpenAge, s.now.Sub(time.UnixMilli(s.ids[id].startMs)))
	}
	return summary
}
