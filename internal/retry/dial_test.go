package retry

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestRedial(t *testing.T) {
	refused := errors.New("refused")
	for name, tc := range map[string]struct {
		address string
		silent  time.Duration // For so long, the name has an address at which nothing answers.
		result  error
		took    time.Duration
	}{
		"the name gets a new address":      {"a:1", 2500 * time.Millisecond, nil, 3 * time.Second},
		"a refusal is not repeated":        {"a:1", 0, refused, 0},
		"the name keeps its old address":   {"a:1", time.Hour, context.DeadlineExceeded, 10 * time.Second},
		"an IP address is tried only once": {"10.0.0.1:1", time.Second, context.DeadlineExceeded, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				_, err := Redial(func(ctx context.Context, _, _ string) (net.Conn, error) {
					if time.Since(start) < tc.silent {
						<-ctx.Done()
						return nil, ctx.Err()
					}
					conn, _ := net.Pipe()
					return conn, tc.result
				})(ctx, "tcp", tc.address)
				if !errors.Is(err, tc.result) || time.Since(start) != tc.took {
					t.Errorf("got %v after %v, want %v after %v", err, time.Since(start), tc.result, tc.took)
				}
			})
		})
	}
}
