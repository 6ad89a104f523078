package shards

import (
	"context"
	"errors"
	"testing"
)

// TestProducerIDRanges checks that producer ids come from one block until it is used up, and that a
// caller can cancel its wait for the next block.
func TestProducerIDRanges(t *testing.T) {
	next, fail := int64(100), error(nil)
	ids := newProducerIDs(func(context.Context) (int64, int32, error) {
		next += 10
		return next - 10, 10, fail
	})
	for _, tc := range []struct {
		count int32
		first int64
		n     int32
	}{{4, 100, 4}, {6, 104, 6}, {11, 110, 10}, {9, 120, 9}, {9, 129, 1}, {1, 130, 1}} {
		first, n, err := ids.nextRange(t.Context(), tc.count)
		if err != nil || first != tc.first || n != tc.n {
			t.Errorf("%d ids: %d from %d, %v; want %d from %d", tc.count, n, first, err, tc.n, tc.first)
		}
	}
	if id, err := ids.NextID(t.Context()); id != 131 || err != nil {
		t.Errorf("next is %d, %v", id, err)
	}
	if _, _, err := ids.nextRange(t.Context(), 8); err != nil {
		t.Error(err)
	}
	fail = errors.New("no controller")
	if first, n, err := ids.nextRange(t.Context(), 1); !errors.Is(err, fail) || first != -1 || n != 0 {
		t.Errorf("%d from %d: %v", n, first, err)
	}
	fail = nil
	if _, err := ids.NextID(t.Context()); err != nil {
		t.Errorf("after a failure: %v", err)
	}
	taken := <-ids.block
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := ids.NextID(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("while another asks: %v", err)
	}
	ids.block <- taken
}
