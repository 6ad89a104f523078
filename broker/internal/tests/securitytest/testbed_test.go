package securitytest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/internal/security/certs"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// These are the listener addresses of a node that uses singleNodeConfig.
const (
	saslAddress       = "127.0.0.1:9092"
	controllerAddress = "127.0.0.1:9093"
	saslTLSAddress    = "127.0.0.1:9094"
	tlsAddress        = "127.0.0.1:9095"
)

const (
	topic              = "orders" // It has one partition.
	tokenSecret        = "secret-of-tokens"
	standardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
)

// settings are broker settings by name.
type settings = map[string]string

// aclSettings enable the authorizer. They allow everything to the user admin, and nothing to other
// users.
var aclSettings = settings{"authorizer.class.name": standardAuthorizer, "super.users": "User:admin"}

// testbed holds the network, the certificate authority and the log that the nodes and clients of one
// test share. Only the test's goroutine may use it.
type testbed struct {
	t      testing.TB
	listen func(network, address string) (net.Listener, error)
	dial   func(ctx context.Context, network, address string) (net.Conn, error)
	ca     *certs.Authority
	dir    string // For keystores, which the broker reads from the real file system.
	log    testkit.LogBuffer
}

func newTestbed(t testing.TB) *testbed {
	network := memnet.New()
	bed := &testbed{t: t, listen: network.Listen, dial: network.Dial, ca: newAuthority(t), dir: t.TempDir()}
	t.Cleanup(func() {
		if t.Failed() {
			lines := regexp.MustCompile(`.* level=(WARN|ERROR) .*`).FindAllString(bed.log.String(), 40)
			t.Logf("the first warnings and errors of the nodes:\n%s", strings.Join(lines, "\n"))
		}
	})
	return bed
}

// startSingleNode returns a testbed with one running node, which is configured by singleNodeConfig.
func startSingleNode(t *testing.T, extra settings) *testbed {
	t.Helper()
	bed := newTestbed(t)
	bed.start(bed.singleNodeConfig(extra))
	return bed
}

func requireNoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func checkEqual[V any](t testing.TB, what string, got, want V) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func checkError(t testing.TB, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: the error is %v, want %v", what, got, want)
	}
}

// newConfig returns the configuration of a node with an empty data directory.
func (bed *testbed) newConfig(s settings) broker.Config {
	return broker.Config{
		Dir: "/data", FS: vfs.NewMemFS(), ListenFunc: bed.listen, DialFunc: bed.dial, Settings: s,
		Logger: slog.New(slog.NewTextHandler(&bed.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
}

// singleNodeConfig returns the config of a node that has each kind of secured listener, the test
// topic and three users. The extra settings override the others.
func (bed *testbed) singleNodeConfig(extra settings) broker.Config {
	cfg := bed.newConfig(settings{
		"listeners":                            fmt.Sprintf("SASL_PLAINTEXT://%s,SASL_SSL://%s,SSL://%s,CONTROLLER://%s", saslAddress, saslTLSAddress, tlsAddress, controllerAddress),
		"listener.security.protocol.map":       "SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,CONTROLLER:SASL_PLAINTEXT",
		"ssl.keystore.location":                bed.writeKeystore("node.pem", bed.issueCertificate("127.0.0.1")),
		"ssl.truststore.location":              bed.writeFile("ca.pem", bed.ca.CertificatePEM()),
		"moldau.users":                         formatUsers("admin", "alice", "bob"),
		"delegation.token.secret.key":          tokenSecret,
		"offsets.topic.num.partitions":         "1",
		"transaction.state.log.num.partitions": "1",
		"group.initial.rebalance.delay.ms":     "0",
	})
	maps.Copy(cfg.Settings, extra)
	cfg.Topics = []broker.Topic{{Name: topic}}
	return cfg
}

// node is a broker or controller that runs until the end of the test, or until stop is called.
type node struct {
	*testcluster.Broker
	stop func()
}

// startAsync starts a node and does not wait until it is ready.
func (bed *testbed) startAsync(cfg broker.Config) *node {
	bed.t.Helper()
	b, err := testcluster.StartBroker(cfg)
	requireNoError(bed.t, err)
	n := &node{b, func() { checkError(bed.t, "Run", b.Stop(nil), nil) }}
	bed.t.Cleanup(n.stop)
	return n
}

func (bed *testbed) awaitReady(n *node) {
	bed.t.Helper()
	requireNoError(bed.t, n.AwaitReady(time.Minute))
}

func (bed *testbed) start(cfg broker.Config) *node {
	bed.t.Helper()
	n := bed.startAsync(cfg)
	bed.awaitReady(n)
	return n
}

// writeFile creates or replaces a file, and returns its path.
func (bed *testbed) writeFile(name string, content []byte) string {
	path := filepath.Join(bed.dir, name)
	requireNoError(bed.t, os.WriteFile(path, content, 0o600))
	return path
}

// checkLogged checks how often the nodes have logged a text.
func (bed *testbed) checkLogged(text string, times int) {
	bed.t.Helper()
	synctest.Wait()
	if got := strings.Count(bed.log.String(), text); got != times {
		bed.t.Errorf("the log has %q %d times, want %d", text, got, times)
	}
}
