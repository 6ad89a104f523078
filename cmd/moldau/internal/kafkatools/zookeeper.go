package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/zookeeper"
	"github.com/moldau-broker/moldau/internal/listen"
)

const noZooKeeper = "moldau works without ZooKeeper, so no ZooKeeper was started or stopped"

// runZooKeeperStartStub is a stub for zookeeper-server-start. Scripts written for Kafka 3 or older
// start ZooKeeper and may wait until its port is open. The stub therefore listens on that port. It
// tells one broker to run alone, and closes other connections without an answer.
func runZooKeeperStartStub(ctx context.Context, e *Env, args []string) error {
	if len(args) > 0 && args[0] == "-daemon" {
		return startDaemon("zookeeper-server-start", "zookeeper.out", args[1:])
	}
	if len(args) == 0 {
		return e.exitWithOutput("USAGE: zookeeper-server-start [-daemon] zookeeper.properties")
	}
	settings, err := loadProperties(args[0])
	if err != nil {
		return exitWithMessage(e, "zookeeper-server-start: %v", err)
	}
	addr := net.JoinHostPort(settings["clientPortAddress"], cmp.Or(settings["clientPort"], "2181"))
	l, err := listen.All("tcp", addr)
	if err != nil {
		return exitWithMessage(e, "zookeeper-server-start: clientPort of %s: %v", args[0], err)
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	fmt.Fprintln(e.Out, noZooKeeper)
	var standIn zookeeper.StandIn
	for {
		c, err := l.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return exitWithMessage(e, "zookeeper-server-start: %v", err)
		}
		go standIn.Serve(c)
	}
}

// runZooKeeperStopStub is a stub for zookeeper-server-stop. It only prints a notice that Moldau works
// without ZooKeeper.
func runZooKeeperStopStub(_ context.Context, e *Env, _ []string) error {
	_, err := fmt.Fprintln(e.Out, noZooKeeper)
	return err
}

// zooKeeperOptions has the option with which a tool of Kafka 2 was told ZooKeeper's address, and what precedes
// the address in the option's value.
var zooKeeperOptions = map[string]struct{ name, before string }{
	"kafka-acls":                {"--authorizer-properties", "zookeeper.connect="},
	"kafka-configs":             {name: "--zookeeper"},
	"kafka-console-consumer":    {name: "--zookeeper"},
	"kafka-reassign-partitions": {name: "--zookeeper"},
	"kafka-topics":              {name: "--zookeeper"},
}

// replaceZooKeeperOption renames a tool's option for ZooKeeper to --bootstrap-server. parseBootstrapServers then
// asks ZooKeeper where the brokers are.
func (e *Env) replaceZooKeeperOption(tool string, args []string) []string {
	indexOf := func(option string) int {
		return slices.IndexFunc(args, func(arg string) bool { name, _, _ := strings.Cut(arg, "="); return name == option })
	}
	option, hadOne := zooKeeperOptions[tool]
	at := indexOf(option.name)
	if !hadOne || at < 0 || indexOf("--bootstrap-server") >= 0 {
		return args
	}
	_, value, isJoined := strings.Cut(args[at], "=")
	end := at + 1
	if !isJoined && end < len(args) {
		value, end = args[end], end+1
	}
	address, ok := strings.CutPrefix(value, option.before)
	if !ok || address == "" {
		return args
	}
	e.viaZooKeeper = true
	return slices.Concat(args[:at], []string{"--bootstrap-server", address}, args[end:])
}

// findBrokersOfZooKeeper returns the PLAINTEXT listeners of the brokers that meet in a ZooKeeper. A script that
// knows only ZooKeeper has no login and no certificate for the others.
func (e *Env) findBrokersOfZooKeeper(ctx context.Context, connect string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	brokers, err := zookeeper.FindBrokers(ctx, connect, "PLAINTEXT", slog.New(slog.NewTextHandler(e.Err, nil)))
	if errors.Is(err, zookeeper.ErrStandIn) {
		if own := environment.OwnPlaintextAddress(); own != "" {
			return []string{own}, nil
		}
	}
	if err != nil {
		fmt.Fprintf(e.Err, "No broker was found through ZooKeeper at %s: %v. Name a broker with --bootstrap-server.\n", connect, err)
	}
	return brokers, err
}
