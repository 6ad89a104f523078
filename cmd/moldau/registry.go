package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/zookeeper"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/listen"
	"github.com/moldau-broker/moldau/plugin/registry"
	"github.com/moldau-broker/moldau/protocol/config"
)

// serveRegistryAlone runs a schema registry without a broker, in place of the image confluentinc/cp-schema-registry.
func serveRegistryAlone(ctx context.Context, f serveFlags) error {
	cfg, err := environment.ReadRegistryConfig(os.Environ())
	if err != nil {
		return err
	}
	log, err := f.newLogger(os.Stdout, new(slog.LevelVar))
	if err != nil {
		return err
	}
	for _, w := range cfg.Warnings {
		log.Warn(w) //nolint:sloglint // Each warning is a whole sentence.
	}
	if len(cfg.Bootstrap) == 0 {
		cfg.Bootstrap, err = zookeeper.FindBrokers(ctx, cfg.ZooKeeper, strings.ToUpper(cmp.Or(cfg.Client["security.protocol"], "PLAINTEXT")), log)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%w; name the brokers in SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS", err)
		}
	}
	opts, err := client.SecurityOptions(cfg.Client, client.SetupTimeout)
	if err != nil {
		return err
	}
	// The registry retries by itself, because it must know whether an earlier try may have reached the broker.
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(cfg.Bootstrap...), kgo.ClientID("moldau-registry"), kgo.RequestRetries(0),
		kgo.DisableClientMetrics(), kgo.MetadataMinAge(100*time.Millisecond), kgo.ProduceRequestTimeout(3*time.Second))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	var bound net.Listener
	hostName, _ := os.Hostname() // Without it, that name is not served.
	_, stop, err := registry.Standalone{
		Settings: cfg.Settings, Logger: log, Metrics: prometheus.NewRegistry(), Replicas: cfg.Replicas, Hosts: append(cfg.Hosts, hostName),
		Request: func(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
			if to < 0 {
				return cl.Request(ctx, req)
			}
			return cl.Broker(int(to)).Request(ctx, req)
		},
		Listen: func(address string) (_ net.Listener, err error) {
			bound, err = listen.All("tcp", address)
			return bound, err
		},
	}.Start()
	if err != nil {
		return err
	}
	defer stop()
	log.Info("Server started, listening for requests...") // Test libraries wait for Confluent's line.
	f.announceReadiness(ctx, log, bound.Addr().String(), readyLine{RegistryURLs: []string{localURL(bound.Addr())}})
	<-ctx.Done()
	return nil
}

// pingRegistry returns nil if the registry of serveRegistryAlone answers, and has read its topic.
func pingRegistry(ctx context.Context) error {
	cfg, err := environment.ReadRegistryConfig(os.Environ())
	if err != nil {
		return err
	}
	host, port, _ := net.SplitHostPort(cfg.Settings[config.RegistryListener])
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "localhost"
	}
	cl, err := schemas.New(schemas.Options{URL: "http://" + net.JoinHostPort(host, port)})
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if _, err := cl.Mode(ctx, ""); err != nil {
		return fmt.Errorf("the schema registry is not ready: %w", err)
	}
	return nil
}
