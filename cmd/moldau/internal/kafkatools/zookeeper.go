package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"net"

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
		fmt.Fprintln(e.Out, "USAGE: zookeeper-server-start [-daemon] zookeeper.properties")
		return &exitError{1}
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
