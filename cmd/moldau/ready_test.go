package main

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker"
)

func TestSlowStartIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, err := broker.New(broker.Config{Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		done := make(chan error)
		time.AfterFunc(time.Minute, func() { close(done) })
		if ready, _ := awaitReady(b, done, slog.New(slog.NewTextHandler(&log, nil))); ready || strings.Count(log.String(), b.Waiting()) != 2 {
			t.Errorf("ready is %t after a minute, and the log has %q; want two lines with %q", ready, &log, b.Waiting())
		}
	})
}
