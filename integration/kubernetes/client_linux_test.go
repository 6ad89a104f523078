package kubernetes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"golang.org/x/sys/unix"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// dialInside gives up early, because packets to the old address of a pod get no answer.
var dialInside dialFunc = (&net.Dialer{Timeout: time.Second}).DialContext

// dialOutside connects from the bed's host "outside", which has no route to pods. It takes no names.
func dialOutside(ctx context.Context, network, address string) (conn net.Conn, err error) {
	outside, err := os.Open("/run/netns/outside")
	if err != nil {
		return nil, err
	}
	defer outside.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // The thread ends with this goroutine, so no other runs in that network.
		if err = unix.Setns(int(outside.Fd()), unix.CLONE_NEWNET); err == nil {
			conn, err = dialInside(ctx, network, address)
		}
	}()
	<-done
	return conn, err
}

// access is what an application knows of a cluster. It does not follow later changes of the Secrets.
type access []kgo.Opt

// accessTo uses the password of user1 and the authority of a release, if it has them.
func (n *namespace) accessTo(release string, dial dialFunc, seeds ...string) access {
	// Java's and librdkafka's clients ask for new leaders as soon as this.
	options := access{kgo.SeedBrokers(seeds...), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(100 * time.Millisecond), kgo.Dialer(dial)}
	if password := n.secret(release+"-user-passwords", "client-passwords"); password != "" {
		options = append(options, kgo.SASL(scram.Auth{User: "user1", Pass: password}.AsSha512Mechanism()))
	}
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
	return options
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
