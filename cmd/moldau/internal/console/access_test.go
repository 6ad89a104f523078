package console

import (
	"maps"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

const otherMachine = "192.0.2.1:1234"

func TestOnlyLocalRequestsWithoutCredentials(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		for name, tc := range map[string]struct {
			client string
			header http.Header
			want   int
		}{
			"IPv6 loopback":   {"[::1]:1", http.Header{"Host": {"[::1]:9464"}}, http.StatusOK},
			"another machine": {otherMachine, nil, http.StatusForbidden},
			"DNS rebinding":   {"127.0.0.1:1", http.Header{"Host": {"localhost.example.com:9464"}}, http.StatusForbidden},
			"a local proxy":   {"127.0.0.1:1", http.Header{"X-Forwarded-For": {"192.0.2.1"}}, http.StatusForbidden},
		} {
			b := openConsole(t, c, "moldau.console.remote=true") // Without SASL, this setting opens nothing.
			b.remoteAddr = tc.client
			maps.Copy(b.header, tc.header)
			if got := b.get("topics").Code; got != tc.want {
				t.Errorf("%s: status %d, want %d", name, got, tc.want)
			}
		}
	})
}

func TestEveryActionIsProtected(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		readOnly, locked, otherSite := openConsole(t, c), openConsole(t, c, readWrite, "moldau.console.password=p"), openConsole(t, c, readWrite)
		otherSite.header.Set("Origin", "http://localhost:8080")
		for name := range actionsByName() {
			readOnly.post("actions/"+name, "topic=t").expect(http.StatusForbidden, "is read-only")
			locked.post("actions/"+name, "topic=t").expect(http.StatusUnauthorized)
			otherSite.post("actions/"+name, "topic=t").expect(http.StatusForbidden, "cross-origin")
			otherSite.get("actions/" + name + "?topic=t").expect(http.StatusNotFound)
		}
		readOnly.get("topics").shows("No topics found", "!Create topic")
	})
}

func TestHiddenRecords(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		b := openConsole(t, c, "moldau.console.records=false")
		b.get("topics/orders").shows("Records are hidden", "!order-")
		for _, view := range []string{"record", "download", "export"} {
			b.get("topics/orders/"+view+"?partition=0&offset=0").expect(http.StatusForbidden, "!order-")
		}
	}, ordersTopic)
}

func TestPasswordLogin(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		b := openConsole(t, c, "moldau.console.password=secret")
		b.remoteAddr = otherMachine
		b.post("login", "password=wrong").expect(http.StatusUnauthorized, "not correct")
		b.get("topics").expect(http.StatusUnauthorized)
		for next, want := range map[string]string{"/console/topics?a=b": "/console/topics?a=b", "//example.com": "/console/", `/console/../\example.com`: "/console/"} {
			if got := b.post("login", "password=secret&next="+url.QueryEscape(next)).Header().Get("Location"); got != want {
				t.Errorf("the login for %s leads to %q", next, got)
			}
		}
		b.get("topics").shows("Log out")
		cookie := b.header.Get("Cookie")
		b.post("logout", "")
		b.header.Set("Cookie", cookie)
		b.get("topics").expect(http.StatusUnauthorized)
		(&http.Request{Header: b.header}).SetBasicAuth("", "secret")
		b.get("topics").shows()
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

func TestUsersHaveOnlyTheirOwnRights(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		produceOrders(c)
		admin := openConsole(t, c, readWrite)
		admin.console.(*server).node.SASLMechanisms = []string{"SCRAM-SHA-256"}
		bob := newBrowser(t, admin.console)
		admin.post("login", "user=admin&password=a").expect(http.StatusSeeOther)
		admin.act("set-user", "user=bob&password=b").shows("bob SCRAM-SHA-256")
		bob.post("login", "user=bob&password=a").expect(http.StatusUnauthorized, "not correct")
		bob.post("login", "user=bob&password=b").expect(http.StatusSeeOther)
		bob.get("").shows("Topics 0", "!Throughput", "!quorum")

		const acl = "principal=User:bob&permission=allow&type=topic&name=orders&pattern=literal&host=*&operation="
		admin.act("create-acl", acl+"describe").shows("User:bob allow describe topic orders")
		bob.get("topics").shows("orders in sync 2 1 120 –")
		for _, path := range []string{"topics/orders", "topics/orders/export", "topics/orders/configuration", "acls", "users"} {
			bob.get(path).expect(http.StatusForbidden, "Your ACLs", "!order-")
		}
		bob.post("actions/create-acl", acl+"read").expect(http.StatusForbidden)
		bob.post("actions/produce", "topic=orders").expect(http.StatusForbidden)
		admin.act("create-acl", acl+"read")
		bob.get("topics/orders").shows("order-119")
		admin.act("delete-acl", acl+"read").shows("!allow read", "allow describe")

		admin.act("delete-user", "user=bob").shows("!bob")
		expireIdleClients()
		bob.get("topics").expect(http.StatusUnauthorized)
	}, ordersTopic, brokertest.Users(map[string]string{"admin": "a"}), brokertest.ACLs("admin"))
}

// The broker has an open inter-broker listener, and advertises an address that it cannot reach, as in a container.
func TestBrokerConnectsItsConsoleToTheProtectedListener(t *testing.T) {
	b := newBrowser(t, startBroker(t, readWrite, "moldau.users=admin:a", "moldau.tls=true",
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0", "advertised.listeners=SASL_SSL://unreachable.invalid:1",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT"))
	b.get("topics").expect(http.StatusUnauthorized)
	(&http.Request{Header: b.header}).SetBasicAuth("admin", "a")
	b.act("produce", "topic=orders&value=hello").shows("null hello")
	b.remoteAddr = otherMachine
	b.get("topics").expect(http.StatusForbidden, "moldau.console.remote=true")
}
