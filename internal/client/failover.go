package client

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// Cluster metadata keeps listing a failed broker for a few seconds, or forever if the
// controller quorum is down too. franz-go gives up after a few refused connections, so the
// functions in this file add further retries.

// sendToAnyBroker sends a request that any broker can answer. If the first broker is unreachable, it
// tries the other known brokers.
func sendToAnyBroker[R kmsg.Response](ctx context.Context, cl *Client, req kmsg.Request) (R, error) {
	if id := cl.preferred.Load(); id != nil {
		ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
		defer cancel()
		if answer, err := cl.Raw.Broker(int(*id)).RetriableRequest(ctx, req); err == nil {
			return answer.(R), nil
		}
		cl.preferred.Store(nil)
	}
	resp, err := sendPastSilence[R](ctx, cl, req)
	if !isNetworkError(err) {
		return resp, err
	}
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	for _, b := range append(cl.Raw.DiscoveredBrokers(), cl.Raw.SeedBrokers()...) {
		if answer, err := b.Request(ctx, req); err == nil {
			return answer.(R), nil
		}
		if ctx.Err() != nil {
			return resp, ctx.Err()
		}
	}
	return resp, err
}

// sendPastSilence is SendRequest, but repeats a question while no answer comes. franz-go takes the brokers
// in turn, also the bootstrap servers, and waits ten seconds for one that is frozen or cut off.
func sendPastSilence[R kmsg.Response](ctx context.Context, cl *Client, req kmsg.Request) (R, error) {
	if copyQuestion(req) == nil {
		return SendRequest[R](ctx, cl, req)
	}
	type result struct {
		resp R
		err  error
	}
	first := make(chan result, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for pause := time.Second; ; pause *= 2 {
		question := copyQuestion(req)
		go func() {
			resp, err := SendRequest[R](ctx, cl, question)
			select {
			case first <- result{resp, err}:
			default:
			}
		}()
		select {
		case r := <-first:
			return r.resp, r.err
		case <-time.After(pause):
		}
	}
}

// copyQuestion returns a copy of a request that is safe to send twice, and that each broker answers itself.
// It returns nil for other requests. Each attempt needs a copy, because franz-go sets its version.
func copyQuestion(req kmsg.Request) kmsg.Request {
	switch req := req.(type) {
	case *kmsg.MetadataRequest:
		return new(*req)
	case *kmsg.DescribeClusterRequest:
		return new(*req)
	case *kmsg.DescribeConfigsRequest:
		return new(*req)
	}
	return nil
}

func isNetworkError(err error) bool {
	_, ok := errors.AsType[*net.OpError](err)
	return ok
}

// isFailoverError reports whether err is a temporary error that goes away once a new leader or
// coordinator has taken over.
func (cl *Client) isFailoverError(err error) bool {
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok && len(shards.Errs) > 0 {
		err = shards.Errs[0].Err
	}
	return errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.OffsetNotAvailable) ||
		isNetworkError(err) && len(cl.Raw.DiscoveredBrokers()) > 1
}

// retryWhile calls f, and calls it again while it fails with a temporary error, for at most cl.Timeout.
func (cl *Client) retryWhile(ctx context.Context, temporary func(error) bool, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	const pause = 100 * time.Millisecond // Kafka's default retry.backoff.ms.
	return retry.Policy{Pause: retry.Every(pause), IsFinal: func(err error) bool { return !temporary(err) }}.Do(ctx, f)
}

func (cl *Client) listOffsetsWithRetry(ctx context.Context, list func() (kadm.ListedOffsets, error)) (found kadm.ListedOffsets, err error) {
	err = cl.retryWhile(ctx, cl.isFailoverError, func() (err error) {
		found, err = list()
		found.Each(func(o kadm.ListedOffset) {
			if err == nil && cl.isFailoverError(o.Err) {
				err = o.Err
			}
		})
		return err
	})
	return found, err
}

// ListStartOffsets wraps kadm.Client.ListStartOffsets and retries during leader changes.
func (cl *Client) ListStartOffsets(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
	return cl.listOffsetsWithRetry(ctx, func() (kadm.ListedOffsets, error) { return cl.Client.ListStartOffsets(ctx, topics...) })
}

// ListEndOffsets wraps kadm.Client.ListEndOffsets and retries during leader changes.
func (cl *Client) ListEndOffsets(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
	return cl.listOffsetsWithRetry(ctx, func() (kadm.ListedOffsets, error) { return cl.Client.ListEndOffsets(ctx, topics...) })
}

// ListCommittedOffsets wraps kadm.Client.ListCommittedOffsets and retries during leader
// changes.
func (cl *Client) ListCommittedOffsets(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
	return cl.listOffsetsWithRetry(ctx, func() (kadm.ListedOffsets, error) { return cl.Client.ListCommittedOffsets(ctx, topics...) })
}
