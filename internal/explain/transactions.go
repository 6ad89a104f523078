package explain

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Transaction is an open transaction.
type Transaction struct {
	ID     string
	Topics []string
	Age    time.Duration
}

// OpenTransactions returns the transactions that one broker coordinates, and that have been open for at least minAge.
// send sends a request to that broker.
func OpenTransactions(minAge time.Duration, now time.Time, send func(kmsg.Request) (kmsg.Response, error)) (open []Transaction, _ error) {
	list := kmsg.NewPtrListTransactionsRequest()
	list.StateFilters = []string{"Ongoing"}
	resp, err := send(list)
	if err != nil {
		return nil, err
	}
	listed, describe := resp.(*kmsg.ListTransactionsResponse), kmsg.NewPtrDescribeTransactionsRequest()
	for _, t := range listed.TransactionStates {
		describe.TransactionalIDs = append(describe.TransactionalIDs, t.TransactionalID)
	}
	if len(describe.TransactionalIDs) == 0 {
		return nil, kerr.ErrorForCode(listed.ErrorCode)
	}
	if resp, err = send(describe); err != nil {
		return nil, err
	}
	for _, t := range resp.(*kmsg.DescribeTransactionsResponse).TransactionStates {
		age := max(0, now.Sub(time.UnixMilli(t.StartTimestamp)))
		if t.ErrorCode != 0 || t.State != "Ongoing" || age < minAge || len(t.Topics) == 0 {
			continue
		}
		found := Transaction{ID: t.TransactionalID, Age: age}
		for _, topic := range t.Topics {
			found.Topics = append(found.Topics, topic.Topic)
		}
		slices.Sort(found.Topics)
		open = append(open, found)
	}
	return open, nil
}
