package brokertest_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestUsersAndCertificateSurviveReset(t *testing.T) {
	mb := brokertest.Start(t, brokertest.TLS(), brokertest.Users(map[string]string{"alice": "secret"}))
	client, err := kgo.NewClient(
		kgo.SeedBrokers(mb.Addrs()...),
		kgo.DialTLSConfig(mb.TLSConfig()),
		kgo.SASL(scram.Auth{User: "alice", Pass: "secret"}.AsSha512Mechanism()),
	)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	mb.Reset()
	if err := client.Ping(t.Context()); err != nil {
		t.Error(err)
	}
	if got := string(mb.CACertificate()); !strings.HasPrefix(got, "-----BEGIN CERTIFICATE") || strings.Contains(got, "PRIVATE KEY") {
		t.Errorf("CACertificate is %q, want only a PEM certificate", got)
	}
}

func TestSecurityAppliesOnlyToClients(t *testing.T) {
	for name, nodes := range map[string]int{"one node": 1, "three nodes": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Nodes(nodes), brokertest.Topic("orders", 1), brokertest.TLS(),
					brokertest.Users(map[string]string{"admin": "a", "bob": "b"}), brokertest.ACLs("admin"))
				logIn := func(user, password string) *kgo.Client {
					return client(t, mb, kgo.Dialer(mb.DialTLS), kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()))
				}
				logins := mb.On(kmsg.SASLAuthenticate).Observe(func(*brokertest.Request) {})
				mb.Produce("orders", brokertest.Record{Value: []byte("tea")})
				produce(t, logIn("admin", "a"), "orders", "milk")
				if got := topicValues(mb, "orders"); got != "tea milk" || logins.Count() == 0 {
					t.Errorf("the topic has %q and the hook saw %d logins, want tea milk and some logins", got, logins.Count())
				}

				req := kmsg.NewPtrMetadataRequest()
				req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("orders")}}
				for password, want := range map[string]error{"b": kerr.TopicAuthorizationFailed, "wrong": kerr.SaslAuthenticationFailed} {
					resp, err := req.RequestWith(t.Context(), logIn("bob", password).SeedBrokers()[0])
					if err == nil {
						err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
					}
					if !errors.Is(err, want) {
						t.Errorf("bob with the password %q got %v, want %v", password, err, want)
					}
				}
			})
		})
	}
}

func TestInvalidSecurityOptions(t *testing.T) {
	for want, option := range map[string]brokertest.Option{
		"needs the option Users":  brokertest.ACLs(),
		"needs at least one user": brokertest.Users(nil),
		"no comma":                brokertest.Users(map[string]string{"alice": "a,bob:b"}),
	} {
		if r := runWithFakeTB(t, func(tb testing.TB) { brokertest.Start(tb, option) }); !strings.Contains(r.output(), want) {
			t.Errorf("Start said %q, want %q in it", r.output(), want)
		}
	}
}
