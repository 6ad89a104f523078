package txn

import (
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/pattern"
)

// describeTransactions handles DescribeTransactions (65), version 0, for the transactional ids that
// belong to this __transaction_state partition.
func (s *Shard) describeTransactions(t coordinator.RequestID, req *kmsg.DescribeTransactionsRequest) {
	resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	for _, id := range req.TransactionalIDs {
		st := kmsg.NewDescribeTransactionsResponseTransactionState()
		st.TransactionalID = id
		e := s.lookupTxnState(id)
		switch {
		case id == "":
			st.ErrorCode = kerr.InvalidRequest.Code
		case e == nil:
			st.ErrorCode = kerr.TransactionalIDNotFound.Code
		default:
			st.State, st.TimeoutMillis = e.status.String(), e.timeoutMs
			st.StartTimestamp, st.ProducerID, st.ProducerEpoch = e.startMs, e.producerID, e.epoch
			for _, topic := range e.topics {
				rt := kmsg.NewDescribeTransactionsResponseTransactionStateTopic()
				rt.Topic, rt.Partitions = topic.Name, topic.Partitions
				st.Topics = append(st.Topics, rt)
			}
		}
		resp.TransactionStates = append(resp.TransactionStates, st)
	}
	s.reply(t, resp)
}

// ListTransactionsRequest asks the shard for the transactional ids that match a filter. The reply is a
// []kmsg.ListTransactionsResponseTransactionState, sorted by id.
type ListTransactionsRequest struct {
	Filter ListFilter
}

func (s *Shard) listTransactions(t coordinator.RequestID, f ListFilter) {
	var found []kmsg.ListTransactionsResponseTransactionState
	for id, e := range s.ids {
		if f.matches(e, s.nowMs()) {
			st := kmsg.NewListTransactionsResponseTransactionState()
			st.TransactionalID, st.ProducerID, st.TransactionState = id, e.producerID, e.status.String()
			found = append(found, st)
		}
	}
	slices.SortFunc(found, func(a, b kmsg.ListTransactionsResponseTransactionState) int {
		return strings.Compare(a.TransactionalID, b.TransactionalID)
	})
	s.reply(t, found)
}

// ListFilter holds the filters of a ListTransactions request (66), versions 0 to 2.
type ListFilter struct {
	producerIDs map[int64]bool  // Empty matches all producer ids.
	states      map[string]bool // Empty matches all states.
	longerMs    int64           // Matches transactions open for longer; negative matches all.
	pattern     *regexp.Regexp
}

// NewListFilter parses a request's filters. unknown lists the names in the state filter that are
// not valid transaction states. The pattern must match the whole transactional id and uses RE2
// syntax. Kafka uses Java's syntax, which is the same for the patterns that clients use.
func NewListFilter(req *kmsg.ListTransactionsRequest) (f ListFilter, unknown []string, errorCode int16) {
	f = ListFilter{producerIDs: map[int64]bool{}, states: map[string]bool{}, longerMs: req.DurationFilterMillis}
	if req.Version < 1 {
		f.longerMs = -1
	}
	for _, id := range req.ProducerIDFilters {
		f.producerIDs[id] = true
	}
	known := kmsg.TransactionStateStrings()
	for _, name := range req.StateFilters {
		if !f.states[name] && !slices.Contains(known, name) {
			unknown = append(unknown, name)
		}
		f.states[name] = true
	}
	if p := req.TransactionalIDPattern; p != nil && *p != "" {
		var err error
		if f.pattern, err = pattern.CompileFullMatchRegexp(*p); err != nil {
			return f, nil, kerr.InvalidRegularExpression.Code
		}
	}
	return f, unknown, 0
}

func (f ListFilter) matches(e *transactionalIDState, nowMs int64) bool {
	switch {
	case len(f.producerIDs) > 0 && !f.producerIDs[e.producerID]:
		return false
	case len(f.states) > 0 && !f.states[e.status.String()]:
		return false
	case f.longerMs >= 0 && nowMs-e.startMs <= f.longerMs:
		return false
	}
	return f.pattern == nil || f.pattern.MatchString(e.id)
}
