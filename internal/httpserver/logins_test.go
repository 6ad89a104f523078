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
			func(i int) (string, string) { return fmt.Sprint("10.0.0.1:", i), fmt.Sprint("user", i) }, 20, 4 * time.Second,
		},
		"all addresses try ten a second": {func(i int) (string, string) { return fmt.Sprintf("10.0.0.%d:1", i), "alice" }, 20, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				logins, began := httpserver.NewLogins("test", slog.New(slog.DiscardHandler)), time.Now()
				var checks atomic.Int32
				var guessers sync.WaitGroup
				for i := range 20 {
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

// flood starts wrong logins that wait in the queue. It returns how many of them have not ended yet.
func flood(t *testing.T, logins *httpserver.Logins, count int, address func(i int) string) *atomic.Int32 {
	var pending atomic.Int32
	var guessers sync.WaitGroup
	t.Cleanup(guessers.Wait)
	for i := range count {
		pending.Add(1)
		guessers.Go(func() {
			logins.Try(t.Context(), address(i), fmt.Sprint("user", i), func() error { return errors.New("wrong") })
			pending.Add(-1)
		})
	}
	synctest.Wait()
	return &pending
}

func TestQueueOfLoginsIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pending := flood(t, httpserver.NewLogins("test", slog.New(slog.DiscardHandler)), 1000, func(int) string { return "10.0.0.1:1" })
		if n := pending.Load(); n != 257 {
			t.Errorf("%d logins are pending, want 256 and the one that is being checked", n)
		}
		time.Sleep(5500 * time.Millisecond)
		if n := pending.Load(); n != 0 {
			t.Errorf("%d logins are pending after five seconds", n)
		}
	})
}

func TestUserGetsPastAFlood(t *testing.T) {
	const user = "10.0.0.1:1"
	many := func(i int) string { return fmt.Sprintf("10.0.1.%d:1", i%20) }
	for name, tc := range map[string]struct {
		address func(i int) string
		later   int // How many wrong logins arrive after the user's.
	}{
		"of the user's own address":   {func(int) string { return user }, 0},
		"of many addresses, unending": {many, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				logins := httpserver.NewLogins("test", slog.New(slog.DiscardHandler))
				flood(t, logins, 250, tc.address)
				time.Sleep(2500 * time.Millisecond) // Each address has failed once.
				began, result := time.Now(), make(chan error, 1)
				go func() { result <- logins.Try(t.Context(), user, "alice", func() error { return nil }) }()
				synctest.Wait()
				flood(t, logins, tc.later, tc.address)
				if err := <-result; err != nil || time.Since(began) > 200*time.Millisecond {
					t.Errorf("the login has ended with %v after %v", err, time.Since(began))
				}
			})
		})
	}
}
