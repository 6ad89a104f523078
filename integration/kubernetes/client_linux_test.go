package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/integration"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// dialInside gives up early, because packets to the old address of a pod get no answer.
var dialInside dialFunc = (&net.Dialer{Timeout: time.Second}).DialContext

// dialOutside connects through a relay on the bed's host "outside", which has no route to pods.
func dialOutside(_ context.Context, _, address string) (net.Conn, error) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	near, far := os.NewFile(uintptr(pair[0]), "near"), os.NewFile(uintptr(pair[1]), "far")
	defer near.Close()
	defer far.Close()
	host, port, _ := net.SplitHostPort(address)
	relay := exec.Command("ip", "netns", "exec", "outside", integration.RepoPath("bin/image/busybox"), "nc", "-w", "1", host, port)
	relay.Stdin, relay.Stdout = far, far
	if err := relay.Start(); err != nil {
		return nil, err
	}
	go func() { _ = relay.Wait() }() // The relay ends with the connection, and the client sees that.
	return net.FileConn(near)
}

// access is what an application knows of a cluster. It does not follow later changes of the Secrets.
type access []kgo.Opt

// accessTo uses the password of user1 and the authority of a release, if it has them.
func (n *namespace) accessTo(release string, dial dialFunc, seeds ...string) access {
	// Java's and librdkafka's clients ask for new leaders as soon as this.
	options := access{kgo.SeedBrokers(seeds...), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(100 * time.Millisecond), kgo.Dialer(dial)}
	trusted := x509.NewCertPool()
	if trusted.AppendCertsFromPEM([]byte(n.secret(release+"-tls", "ca.crt"))) {
		options = append(options, kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			host, _, _ := net.SplitHostPort(address)
			return tls.Client(conn, &tls.Config{RootCAs: trusted, ServerName: host}), nil
		}))
	}
	if password := n.secret(release+"-user-passwords", "client-passwords"); password != "" {
		options = append(options, login("user1", password))
	}
	return options
}

// as replaces the login, which is the last option.
func (a access) as(user, password string) access {
	return append(slices.Clone(a[:len(a)-1]), login(user, password))
}

func login(user, password string) kgo.Opt {
	return kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism())
}

// insideAccessTo is accessTo by the Service of the release.
func (n *namespace) insideAccessTo(release string) access {
	return n.accessTo(release, dialInside, release+"."+n.name+".svc.cluster.local:9092")
}

func (n *namespace) newClient(a access, more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(slices.Concat(a, more)...)
	n.must(err)
	n.t.Cleanup(client.Close)
	return client
}
