package httpserver_test

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/httpserver"
)

func TestGuessesInParallel(t *testing.T) {
	for name, tc := range map[string]struct {
		guesser func(i int) (address, user string)
		checks  int32
		takes   time.Duration
	}{
		"one user is blocked after ten": {func(int) (string, string) { return "10.0.0.1:1", "alice" }, 10, 2 * time.Second},
		"one address tries five a second": {
			func(i int) (string, string) { return fmt.Sprint("10.0.0.1:", i), fmt.Sprint("user", i) }, 100, 20 * time.Second,
		},
		"all addresses try ten a second": {func(i int) (string, string) { return fmt.Sprintf("10.0.0.%d:1", i), "alice" }, 100, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				logins, began := httpserver.NewLogins("test", slog.New(slog.DiscardHandler)), time.Now()
				var checks atomic.Int32
				var guessers sync.WaitGroup
				for i := range 100 {
					address, user := tc.guesser(i)
					guessers.Go(func() {
						logins.Try(t.Context(), address, user, func() error { checks.Add(1); return errors.New("wrong") })
					})
				}
				guessers.Wait()
				if took := time.Since(began); checks.Load() != tc.checks || took != tc.takes {
					t.Errorf("%d passwords were checked in %v, want %d in %v", checks.Load(), took, tc.checks, tc.takes)
				}
			})
		})
	}
}

func TestGuesserDelaysNoOtherAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logins, began := httpserver.NewLogins("test", slog.New(slog.DiscardHandler)), time.Now()
		var guessers sync.WaitGroup
		for range 100 {
			guessers.Go(func() { logins.Try(t.Context(), "10.0.0.1:1", "alice", func() error { return errors.New("wrong") }) })
		}
		synctest.Wait()
		if err := logins.Try(t.Context(), "10.0.0.2:1", "alice", func() error { return nil }); err != nil || time.Since(began) > 0 {
			t.Errorf("the login has ended with %v after %v", err, time.Since(began))
		}
		guessers.Wait()
	})
}
