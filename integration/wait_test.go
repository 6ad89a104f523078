package integration

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestPoll(t *testing.T) {
	for name, tc := range map[string]struct {
		passesAfter time.Duration
		want        error
	}{
		"the check passes at once":         {0, nil},
		"the check passes at the limit":    {time.Minute, nil},
		"the check passes after the limit": {time.Minute + 2*time.Second, io.EOF},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				err := Poll(time.Minute, Often, func() error {
					if time.Since(began) < tc.passesAfter {
						return io.EOF
					}
					return nil
				})
				if !errors.Is(err, tc.want) {
					t.Errorf("got %v, want %v", err, tc.want)
				}
			})
		})
	}
}
