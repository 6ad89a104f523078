package registry_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

var threeUsers = brokertest.Users(map[string]string{"admin": "pw", "app": "pw", "other": "pw"})

// openRaw connects to the registry of node 1, and sends a text.
func openRaw(t *testing.T, c *brokertest.Cluster, text string) net.Conn {
	conn, err := c.Dial(t.Context(), "tcp", strings.TrimPrefix(c.RegistryURL(), "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	io.WriteString(conn, text)
	return conn
}

func TestIdleConnectionsCloseNoRegistry(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		first := openRaw(t, c, "")
		for range 4200 {
			openRaw(t, c, "")
			synctest.Wait()
		}
		connect(t, c, 1).want("GET /subjects", "", 200)
		first.SetReadDeadline(time.Now().Add(time.Millisecond))
		if _, err := first.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error("the oldest idle connection is still open")
		}
	})
}

func TestForeignHostNames(t *testing.T) {
	asHost := func(a api, host string) api {
		send := a.send
		a.send = func(req *http.Request) (*http.Response, error) {
			req.Host = host
			return send(req)
		}
		return a
	}
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		for host, code := range map[string]int{"evil.example:8081": 403, "schemas.example.com": 200, "registry:8081": 200, "10.0.0.1": 200} {
			asHost(connect(t, c, 1), host).want("GET /subjects", "", code)
		}
	}, brokertest.Config("moldau.admin.hosts=*.example.com"))
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) { // A web page has no password.
		a := asHost(connect(t, c, 1), "evil.example")
		a.want("GET /subjects", "", 401)
		a.as("app", "pw").want("GET /subjects", "", 200)
	}, threeUsers)
}

func TestStalledUserHoldsOnlyItsShare(t *testing.T) {
	const login = " HTTP/1.1\r\nHost: a\r\nAuthorization: Basic YXBwOnB3\r\n" // app:pw
	for name, request := range map[string]string{
		"the answers are not read": "GET /schemas/ids/1" + login + "\r\n",
		"the bodies never arrive":  "POST /subjects/s" + login + "Content-Length: 1000000\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
				a := connect(t, c, 1)
				a.as("app", "pw").register("s", bodyOf(fmt.Sprintf(`{"type":"int","x":"%s"}`, strings.Repeat("x", 400_000))), 1)
				for range 200 {
					openRaw(t, c, request)
				}
				synctest.Wait()
				began := time.Now()
				if a.as("other", "pw").register("t", bodyOf(`"int"`), 2); time.Since(began) > time.Second {
					t.Errorf("another user has waited %v", time.Since(began))
				}
				began = time.Now()
				if a.as("app", "pw").do("POST /", "{}"); time.Since(began) < time.Second {
					t.Error("the stalled user has more than its share")
				}
			}, threeUsers)
		})
	}
}
