package kafkatools

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/zookeeper"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestZooKeeperPort checks that zookeeper-server-start accepts connections on its client port until
// it is stopped. Scripts that wait for ZooKeeper's port need this.
func TestZooKeeperPort(t *testing.T) {
	slow.Test(t)
	file := filepath.Join(t.TempDir(), "zookeeper.properties")
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := free.Addr().String()
	_, port, _ := net.SplitHostPort(addr)
	if err := os.WriteFile(file, fmt.Appendf(nil, "clientPort=%s\nclientPortAddress=127.0.0.1\n", port), 0o644); err != nil {
		t.Fatal(err)
	}

	var errs bytes.Buffer
	if code := Run(t.Context(), &Env{Out: io.Discard, Err: &errs}, "zookeeper-server-start", []string{file}); code != 1 ||
		!strings.Contains(errs.String(), "clientPort of "+file) {
		t.Errorf("with the port taken: exit code %d, %q", code, errs.String())
	}

	free.Close()
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	code := make(chan int, 1)
	go func() {
		code <- Run(ctx, &Env{Out: w, Err: io.Discard}, "zookeeper-server-start", []string{file})
		w.Close()
	}()
	line := make([]byte, len(noZooKeeper))
	if _, err := io.ReadFull(r, line); err != nil || string(line) != noZooKeeper {
		t.Fatalf("printed %q (%v)", line, err)
	}
	go io.Copy(io.Discard, r)
	for range 2 {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(c); err != nil || len(got) > 0 {
			t.Errorf("read %q (%v), want the end", got, err)
		}
		c.Close()
	}
	cancel()
	if got := <-code; got != 0 {
		t.Errorf("exit code %d after it was ended, want 0", got)
	}
}

// TestZooKeeperOption runs the tools of Kafka 2 with the variables of a broker, as `docker exec` does, beside the stand-in.
// integration/zookeeper has the test with a real ZooKeeper.
func TestZooKeeperOption(t *testing.T) {
	slow.Test(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		var standIn zookeeper.StandIn
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go standIn.Serve(c)
		}
	}()
	run := func(line, want string) {
		t.Helper()
		tool, args, _ := parseSessionLine(t, line, l.Addr().String(), "")
		var out strings.Builder
		code := Run(t.Context(), &Env{Out: &out, Err: &out}, tool, args)
		if got := fmt.Sprint(out.String(), "exit ", code); !strings.Contains(got, want) {
			t.Errorf("%s printed\n%s\nwant %q", line, got, want)
		}
	}
	run("kafka-topics --zookeeper $B --list", "Name a broker with --bootstrap-server")
	t.Setenv("KAFKA_ZOOKEEPER_CONNECT", l.Addr().String())
	t.Setenv("KAFKA_LISTENERS", "SSL://:1,PLAINTEXT://"+brokertest.Start(t).Addr())
	run("cub zk-ready $B 10", "exit 0")
	run("kafka-topics --create --topic orders --zookeeper $B", "Created topic orders.\nexit 0")
	run("kafka-run-class kafka.admin.TopicCommand --zookeeper=$B --list", "orders\nexit 0")
	run("kafka-configs --zookeeper $B --alter --user alice --add-config SCRAM-SHA-256=[password=a],SCRAM-SHA-512=[password=b]", "exit 0")
	run("kafka-configs --zookeeper $B --describe --user alice", "SCRAM-SHA-256=iterations=4096, SCRAM-SHA-512=iterations=4096")
	run("kafka-acls --authorizer-properties zookeeper.connect=$B --list", "SecurityDisabledException")
}
