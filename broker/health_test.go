package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/protocol/config"
)

func TestHealthChecksFollowTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNodes(t)
		launch := func(id int) {
			n.extra[config.AdminListener] = fmt.Sprintf("node-%d:9464", id)
			n.launch(id, "broker,controller")
		}
		web := &http.Client{Transport: &http.Transport{DialContext: n.net.Dial, DisableKeepAlives: true}}
		expect := func(path string, status int, text string) {
			t.Helper()
			resp, err := web.Get("http://node-1:9464" + path)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if body, _ := io.ReadAll(resp.Body); resp.StatusCode != status || !strings.Contains(string(body), text) {
				t.Fatalf("%s: %d %q, want %d and %q", path, resp.StatusCode, body, status, text)
			}
		}

		launch(1)
		time.Sleep(time.Second)
		expect("/livez", 200, "ok")
		expect("/readyz", 503, "the metadata log")
		expect("/metrics", 503, "starting")
		expect("/v1/broker-state", 200, `{"brokerState":1}`)

		launch(2)
		launch(3)
		n.await(1, 2, 3)
		expect("/v1/ready/", 204, "")
		expect("/v1/broker-state", 200, `{"brokerState":3}`)
		expect("/metrics", 200, "moldau_")

		if _, err := n.admin(2).CreateTopic(t.Context(), 2, 3, nil, "orders"); err != nil {
			t.Fatal(err)
		}
		n.end(1)
		var mayReplicate atomic.Bool
		n.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			if strings.HasSuffix(address, ":9092") && !mayReplicate.Load() {
				return nil, errors.New("unreachable")
			}
			return n.net.Dial(ctx, network, address)
		}
		launch(1)
		n.await(1)
		expect("/readyz", 503, "2 replicas of this broker are not in sync")
		mayReplicate.Store(true)
		time.Sleep(20 * time.Second)
		expect("/readyz", 200, "ok")

		n.end(2)
		n.end(3)
		time.Sleep(20 * time.Second)
		expect("/readyz", 503, "no controller has accepted a heartbeat")
		expect("/livez", 200, "ok")
		launch(2)
		time.Sleep(30 * time.Second)
		expect("/readyz", 200, "ok")
	})
}
