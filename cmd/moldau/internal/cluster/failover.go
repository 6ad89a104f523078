package cluster

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The metadata names a lost broker for some seconds, and for ever if the quorum is lost, too.
// franz-go gives up after a few refused connections. The functions in this file go on.

// askAny is like Ask for a request that every broker can answer. It tries all brokers.
func askAny[R kmsg.Response](ctx context.Context, cl *Client, req kmsg.Request) (R, error) {
	resp, err := Ask[R](ctx, cl, req)
	if !unreachable(err) {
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

func unreachable(err error) bool {
	_, ok := errors.AsType[*net.OpError](err)
	return ok
}

// moving reports whether an error ends when a new leader or coordinator has taken over.
func (cl *Client) moving(err error) bool {
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok && len(shards.Errs) > 0 {
		err = shards.Errs[0].Err
	}
	return errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.OffsetNotAvailable) ||
		unreachable(err) && len(cl.Raw.DiscoveredBrokers()) > 1
}

// whenLed calls f again while it fails because a leader changes, at most for Timeout.
func (cl *Client) whenLed(ctx context.Context, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	for {
		err := f()
		if !cl.moving(err) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond): // retry.backoff.ms
		}
	}
}

func (cl *Client) listWhenLed(ctx context.Context, list func() (kadm.ListedOffsets, error)) (found kadm.ListedOffsets, err error) {
	err = cl.whenLed(ctx, func() (err error) {
		found, err = list()
		found.Each(func(o kadm.ListedOffset) {
			if err == nil && cl.moving(o.Err) {
				err = o.Err
			}
		})
		return err
	})
	return found, err
}

// ListStartOffsets is like kadm's method, but waits for new leaders.
func (cl *Client) ListStartOffsets(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
	return cl.listWhenLed(ctx, func() (kadm.ListedOffsets, error) { return cl.Client.ListStartOffsets(ctx, topics...) })
}

// ListEndOffsets is like kadm's method, but waits for new leaders.
func (cl *Client) ListEndOffsets(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
	return cl.listWhenLed(ctx, func() (kadm.ListedOffsets, error) { return cl.Client.ListEndOffsets(ctx, topics...) })
}

// ListCommittedOffsets is like kadm's method, but waits for new leaders.
func (cl *Client) ListCommittedOffsets(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
	return cl.listWhenLed(ctx, func() (kadm.ListedOffsets, error) { return cl.Client.ListCommittedOffsets(ctx, topics...) })
}

// ListOffsetsAfterMilli is like kadm's method, but waits for new leaders.
func (cl *Client) ListOffsetsAfterMilli(ctx context.Context, milli int64, topics ...string) (kadm.ListedOffsets, error) {
	return cl.listWhenLed(ctx, func() (kadm.ListedOffsets, error) { return cl.Client.ListOffsetsAfterMilli(ctx, milli, topics...) })
}
