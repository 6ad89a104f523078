package console

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

const otherMachine = "192.0.2.1:1234"

func TestOnlyLocalRequestsWithoutCredentials(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, "moldau.console.remote=true") // Without SASL, this setting has no effect.
		b.get("topics").expectText()
		b.remoteAddr = otherMachine
		b.get("topics").expect(http.StatusForbidden, "moldau.console.password")
	})
}

func TestEveryActionIsProtected(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		readOnly, locked, otherSite := openConsole(t, c), openConsole(t, c, readWrite, "moldau.console.password=p"), openConsole(t, c, readWrite)
		otherSite.header.Set("Origin", "http://localhost:8080")
		for name := range formActionsByName() {
			readOnly.post("actions/"+name, "topic=t").expect(http.StatusForbidden, "is read-only")
			locked.post("actions/"+name, "topic=t").expect(http.StatusUnauthorized)
			otherSite.post("actions/"+name, "topic=t").expect(http.StatusForbidden, "cross-origin")
			otherSite.get("actions/" + name + "?topic=t").expect(http.StatusNotFound)
		}
		readOnly.get("topics").expectText("No topics found", "!Create topic")
	})
}

func TestHiddenRecords(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		b := openConsole(t, c, "moldau.console.records=false")
		b.get("topics/orders").expectText("Records are hidden", "!order-")
		for _, view := range []string{"record", "download", "export"} {
			b.get("topics/orders/"+view+"?partition=0&offset=0").expect(http.StatusForbidden, "!order-")
		}
	}, ordersTopic)
}

func TestPasswordLogin(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, "moldau.console.password=secret")
		b.remoteAddr = otherMachine
		var log strings.Builder
		b.console.(*server).logins = httpserver.NewLogins("console", slog.New(slog.NewTextHandler(&log, nil)))
		b.post("login", "user=wrong&password=wrong").expect(http.StatusUnauthorized, "is incorrect")
		if got := log.String(); !strings.Contains(got, otherMachine) || strings.Contains(got, "wrong") {
			t.Errorf("the log must have the client's address, but nothing that was typed: %q", got)
		}
		b.get("topics").expect(http.StatusUnauthorized)
		for next, want := range map[string]string{"/console/topics?a=b": "/console/topics?a=b", "//example.com": "/console/", `/console/../\example.com`: "/console/"} {
			if got := b.post("login", "password=secret&next="+url.QueryEscape(next)).Header().Get("Location"); got != want {
				t.Errorf("the login for %s leads to %q", next, got)
			}
		}
		b.get("topics").expectText("Log out")
		cookie := b.header.Get("Cookie")
		b.post("logout", "")
		b.header.Set("Cookie", cookie)
		b.get("topics").expect(http.StatusUnauthorized)
		(&http.Request{Header: b.header}).SetBasicAuth("", "secret")
		b.get("topics").expectText()
		for i := range 9 { // With the failure above, these are ten.
			b.post("login", "password=wrong&user="+strings.Repeat("x", i)).expect(http.StatusUnauthorized)
		}
		b.post("login", "password=secret").expect(http.StatusTooManyRequests)
	})
}

func TestSessionsAreBounded(t *testing.T) {
	var store sessionStore
	start := time.Unix(0, 0)
	oldest, now := store.add(&session{}, start), start.Add(time.Second)
	var newest string
	for range maxSessions {
		newest = store.add(&session{}, now)
	}
	if store.find(oldest, now) != nil || store.find(newest, now) == nil || store.find(newest, now.Add(sessionLifetime)) != nil {
		t.Error("the oldest session must be gone, and the newest must last until it expires")
	}
}

func TestOneUserCannotEvictOtherUsers(t *testing.T) {
	var store sessionStore
	start := time.Unix(0, 0)
	alice, now := store.add(&session{name: "alice"}, start), start.Add(time.Second)
	for range maxSessions {
		store.add(&session{name: "bob"}, now)
	}
	if store.find(alice, now) == nil {
		t.Error("bob's logins ended alice's session")
	}
}

func TestUsersHaveOnlyTheirOwnRights(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		admin := openConsole(t, c, readWrite)
		admin.console.(*server).mechanisms = []string{"SCRAM-SHA-256"}
		bob := newBrowser(t, admin.console)
		admin.post("login", "user=admin&password=a").expect(http.StatusSeeOther)
		admin.submitAction("set-user", "user=bob&password=b").expectText("bob SCRAM-SHA-256")
		bob.post("login", "user=bob&password=a").expect(http.StatusUnauthorized, "is incorrect")
		bob.post("login", "user=bob&password=b").expect(http.StatusSeeOther)
		bob.get("").expectText("Topics 0", "!Throughput", "!quorum")

		const acl = "principal=User:bob&permission=allow&type=topic&name=orders&pattern=literal&host=*&operation="
		admin.submitAction("create-acl", acl+"describe").expectText("User:bob allow describe topic orders")
		bob.get("topics").expectText("orders in sync 2 1 120 –")
		for _, path := range []string{"topics/orders", "topics/orders/export", "topics/orders/configuration", "acls", "users"} {
			bob.get(path).expect(http.StatusForbidden, "Your ACLs", "!order-")
		}
		bob.post("actions/create-acl", acl+"read").expect(http.StatusForbidden)
		bob.post("actions/produce", "topic=orders&value=tea").expect(http.StatusForbidden)
		admin.submitAction("create-acl", acl+"read")
		bob.get("topics/orders").expectText("order-119")
		admin.submitAction("delete-acl", acl+"read").expectText("!allow read", "allow describe")

		admin.submitAction("delete-user", "user=bob").expectText("!bob")
		expireIdleClients()
		bob.get("topics").expect(http.StatusUnauthorized)
	}, ordersTopic, brokertest.Users(map[string]string{"admin": "a"}), brokertest.ACLs("admin"))
}

// TestBrokerConnectsItsConsoleToTheProtectedListener checks that the console uses the SASL listener,
// although the broker also has an inter-broker listener without authentication. The broker advertises
// an address that it cannot reach itself, as in a container.
func TestBrokerConnectsItsConsoleToTheProtectedListener(t *testing.T) {
	b := newBrowser(t, startBroker(t, readWrite, "moldau.users=admin:a", "moldau.tls=true",
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0", "advertised.listeners=SASL_SSL://unreachable.invalid:1",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT"))
	b.get("topics").expect(http.StatusUnauthorized)
	(&http.Request{Header: b.header}).SetBasicAuth("admin", "a")
	b.submitAction("produce", "topic=orders&value=hello").expectText("null hello")
	b.remoteAddr = otherMachine
	b.get("topics").expect(http.StatusForbidden, "moldau.console.remote=true")
}

func TestSessionEndsAtOnceWithItsPassword(t *testing.T) {
	console := startBroker(t, readWrite, "moldau.users=admin:a,bob:b,cy:c", "listeners=PLAINTEXT://127.0.0.1:0")
	admin := newBrowser(t, console)
	admin.post("login", "user=admin&password=a").expect(http.StatusSeeOther)
	for action, form := range map[string]string{"delete-user": "user=bob&password=b", "set-user": "user=cy&password=c"} {
		user := newBrowser(t, console)
		user.post("login", form).expect(http.StatusSeeOther)
		user.get("topics").expectText("orders")
		admin.submitAction(action, form+"2")
		admin.submitAction("set-user", form) // The old password does not bring the session back.
		user.get("topics").expect(http.StatusUnauthorized)
	}
}

func TestUserChangesBothOfItsOwnPasswords(t *testing.T) {
	slow.Test(t)
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"} {
		b := newBrowser(t, startBroker(t, readWrite, "moldau.users=admin:a", "listeners=PLAINTEXT://127.0.0.1:0"))
		console := b.console.(*server)
		console.mechanisms = []string{mechanism}
		b.post("login", "user=admin&password=a").expect(http.StatusSeeOther)
		b.post("actions/set-user", "user=admin&password=new").expect(http.StatusSeeOther)
		console.mechanisms = []string{"SCRAM-SHA-256", "SCRAM-SHA-512"}
		b.post("login", "user=admin&password=a").expect(http.StatusUnauthorized)
	}
}

// TestConsoleDoesNotBypassClientCertificates checks that the console shows no data if the broker
// requires client certificates. The console must use neither the broker's own certificate nor the
// plaintext listener.
func TestConsoleDoesNotBypassClientCertificates(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "broker"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	certificateDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificateDER}))
	b := newBrowser(t, startBroker(t, "ssl.keystore.key="+string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})),
		"ssl.keystore.type=PEM", "ssl.keystore.certificate.chain="+certificate, "ssl.truststore.type=PEM", "ssl.truststore.certificates="+certificate,
		"ssl.client.auth=required", "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"))
	b.get("topics").expect(http.StatusServiceUnavailable, "!orders")
}
