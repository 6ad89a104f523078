package differential

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// warmNames is the number of group IDs, and of transactional IDs, that waitForCoordinators queries.
// It is large enough that the IDs map to all partitions of the coordinators' internal topics.
const warmNames = 64

// waitForCoordinators waits until the broker's group and transaction coordinators are
// available. Their internal topics are created only on first use.
func (s *brokerClient) waitForCoordinators(ctx context.Context) error {
	var names []string
	for i := range warmNames {
		names = append(names, s.view.addTestCasePrefix(fmt.Sprint("warm", i)))
	}
	find := func(kind int8) kmsg.Request {
		return &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorType: kind, CoordinatorKeys: []string{s.view.addTestCasePrefix("warm")}}
	}
	for _, req := range []kmsg.Request{
		find(0), &kmsg.DescribeGroupsRequest{Version: 5, Groups: names},
		find(1), &kmsg.DescribeTransactionsRequest{TransactionalIDs: names},
	} {
		for until := time.Now().Add(time.Minute); ; {
			a := s.roundTrip(ctx, req, false).awaitPendingResponse(ctx, time.Minute)
			if a.late != nil {
				return fmt.Errorf("no response to %s within a minute", kmsg.NameForKey(req.Key()))
			}
			if a.err != nil {
				return a.err
			}
			if !passing.MatchString(s.view.normaliseMessage(a.response).String()) {
				break
			}
			if time.Now().After(until) {
				return fmt.Errorf("the coordinators do not serve: %s", s.view.normaliseMessage(a.response))
			}
			if err := sleepContext(ctx, retryEvery); err != nil {
				return err
			}
		}
	}
	return nil
}

// waitForCoordinators waits for the coordinators of both brokers.
func (f Fuzzer) waitForCoordinators(ctx context.Context) error {
	w := newTestCaseRun(f.Here, f.There, "fz-", 0, 0, nil)
	defer w.close()
	for _, s := range w.sides {
		if err := s.waitForCoordinators(ctx); err != nil {
			return fmt.Errorf("%s: %w", s.addr, err)
		}
	}
	return nil
}
