package slots

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
)

func TestOneClientGetsHalfOfTheSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, running := NewPool(4), map[string]int{}
		ctx, stop := context.WithCancel(t.Context())
		for _, client := range []string{"a", "a", "a", "a", "b", "c", "d"} {
			started := make(chan struct{}, 1)
			go p.Run(ctx, client, func() { started <- struct{}{}; <-ctx.Done() })
			synctest.Wait()
			running[client] += len(started)
		}
		if diff := cmp.Diff(map[string]int{"a": 2, "b": 1, "c": 1, "d": 0}, running); diff != "" {
			t.Errorf("running requests (-want +got):\n%s", diff)
		}
		stop()
		synctest.Wait()
		if len(p.all) > 0 || len(p.mu.shares) > 0 {
			t.Errorf("%d slots and %d clients remain", len(p.all), len(p.mu.shares))
		}
	})
}
