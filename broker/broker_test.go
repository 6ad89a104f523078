package broker_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestBrokersShareOneRegisterer(t *testing.T) {
	registry, log := prometheus.NewRegistry(), new(testkit.LogBuffer)
	cfg := broker.Config{Dir: "/data", Listen: "127.0.0.1:0", Metrics: registry, Logger: slog.New(slog.NewTextHandler(log, nil))}
	start := func() (stop func()) {
		cfg.FS = vfs.NewMemFS()
		b, err := broker.New(cfg)
		if err := errors.Join(err, broker.CheckConfig(t.Context(), cfg)); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- b.Run(ctx) }()
		select {
		case <-b.Ready():
		case err := <-done:
			t.Fatal(err)
		}
		return func() { cancel(); <-done }
	}
	const warning = "a metric is not exported"

	start()()
	defer start()()
	if families, err := registry.Gather(); len(families) == 0 || err != nil || strings.Contains(log.String(), warning) {
		t.Errorf("the successor of a stopped broker has %d metrics: %v\n%s", len(families), err, log)
	}
	if start()(); !strings.Contains(log.String(), warning) {
		t.Error("a second running broker does not warn")
	}
}

func TestInvalidValueIsASettingError(t *testing.T) {
	for name, value := range map[string]string{"num.partitions": "x", "compression.type": "zip", "moldau.remote.url": "ftp://x"} {
		_, err := broker.New(broker.Config{Dir: "/data", Settings: map[string]string{name: value}})
		if e, ok := errors.AsType[*broker.SettingError](err); !ok || e.Name != name {
			t.Errorf("%s=%s gives %v", name, value, err)
		}
	}
}
