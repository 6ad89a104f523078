package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/testapi"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/protocol/config"
)

// testAPIFlags holds the flags of `moldau serve` that belong to the test API.
type testAPIFlags struct {
	enabled bool
	testapi.Config

	environmentErr error // Says which environment variable is invalid.
}

// defineFlags returns the flags of the test API. It initializes each flag from an environment
// variable, for example --test-api from MOLDAU_TEST_API. The variables exist because the start
// scripts of Testcontainers pass no flags.
func (t *testAPIFlags) defineFlags() *flag.FlagSet {
	flags := new(flag.FlagSet)
	flags.BoolVar(&t.enabled, "test-api", false, "let tests control the broker over HTTP, and keep all data in memory; see "+cli.DocsURL+"docs/reference/test-api.md")
	flags.BoolVar(&t.AllowRemote, "test-api-allow-remote", false, "allow --test-api even if other machines can reach a listener")
	flags.IntVar(&t.Nodes, "test-nodes", 0, "with --test-api: run a cluster with this `number` of nodes")
	flags.BoolVar(&t.KeepData, "test-keep-data", false, "with --test-api: use the data directory; reset, snapshots and crash are then rejected")
	flags.Uint64Var(&t.Seed, "test-seed", 0, "with --test-api: derive the cluster id, topic ids and member ids from this `number`")
	flags.VisitAll(func(f *flag.Flag) {
		variable := "MOLDAU_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		if value := os.Getenv(variable); value != "" && f.Value.Set(value) != nil {
			t.environmentErr = fmt.Errorf("%s cannot be %q; give a value as for --%s, whose default is %s", variable, value, f.Name, f.DefValue)
		}
	})
	t.InContainer = os.Getenv("MOLDAU_IN_CONTAINER") == "true" // The image sets it.
	t.Token = os.Getenv(testapi.TokenVariable)                 // It has no flag, because other accounts can read a command line.
	return flags
}

func (t *testAPIFlags) validate() error {
	if t.environmentErr == nil && !t.enabled && (t.AllowRemote || t.KeepData || t.Nodes != 0 || t.Seed != 0) {
		return &cli.UsageError{Err: errors.New("the --test- flags and MOLDAU_TEST_ variables need --test-api or MOLDAU_TEST_API=true")}
	}
	return t.environmentErr
}

// serveWithTestAPI runs a cluster that tests can control through the HTTP test API. It is used
// instead of a normal broker if --test-api is set.
func serveWithTestAPI(ctx context.Context, f serveFlags, cfg broker.Config) error {
	f.testAPI.Broker = cfg
	server, err := testapi.Start(f.testAPI.Config)
	if err != nil {
		return err
	}
	admin := localURL(server.Addr())
	line := readyLine{
		BootstrapServers: server.BootstrapServers(), TestAPIURL: admin + testapi.BasePath,
		RegistryURLs: server.RegistryURLs(),
	}
	if cfg.Settings[config.ConsoleMode] != "off" {
		line.ConsoleURL = admin + "/console"
	}
	f.announceReadiness(ctx, cfg.Logger, server.BrokerAddrs()[0], line)
	return server.Serve(ctx)
}
