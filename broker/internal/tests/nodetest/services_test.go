package nodetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// TestServices checks that the admin listener serves each service below its name, and that the broker
// still answers a service whose loop is ending.
func TestServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, lastPing := memnet.New(), errors.New("the loop has not ended")
		page := func(name string) broker.Service {
			return broker.Service{Name: name, Start: func(broker.ClientAccess) (http.Handler, func(context.Context)) {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, name, " got ", r.URL.Path) }), nil
			}}
		}
		loop := broker.Service{Name: "loop", Start: func(node broker.ClientAccess) (http.Handler, func(context.Context)) {
			return nil, func(ctx context.Context) {
				<-ctx.Done()
				time.Sleep(time.Second) // A broker that did not wait would be gone by now.
				cl, _ := kgo.NewClient(kgo.SeedBrokers(memAddr), kgo.Dialer(node.Dial))
				defer cl.Close()
				lastPing = cl.Ping(t.Context())
			}
		}}
		w := startOnNetwork(t, network, broker.Config{
			FS: vfs.NewMemFS(), Listen: memAddr, DialFunc: network.Dial,
			Settings: map[string]string{config.AdminListener: "127.0.0.1:9644"}, Services: []broker.Service{loop, page("one"), page("two")},
		})
		web := &http.Client{Transport: &http.Transport{DialContext: network.Dial, DisableKeepAlives: true}}
		for path, want := range map[string]string{"/": "one got /one/", "/two": "two got /two", "/two/x": "two got /two/x", "/loop/": "404 page not found\n"} {
			resp, err := web.Get("http://127.0.0.1:9644" + path)
			mustSucceed(t, err)
			got, err := io.ReadAll(resp.Body)
			mustSucceed(t, err, resp.Body.Close())
			if string(got) != want {
				t.Errorf("%s: got %q, want %q", path, got, want)
			}
		}
		w.shutdown()
		mustSucceed(t, lastPing)
	})
}

func TestServiceNames(t *testing.T) {
	for want, names := range map[string][]string{"/a is taken": {"a", "a"}, "/metrics is taken": {"metrics"}, `name "a/b"`: {"a/b"}, `name ""`: {""}} {
		cfg := broker.Config{Dir: "/data"}
		for _, name := range names {
			cfg.Services = append(cfg.Services, broker.Service{Name: name, Start: func(broker.ClientAccess) (http.Handler, func(context.Context)) { return nil, nil }})
		}
		if _, err := broker.New(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want one that says %q", names, err, want)
		}
	}
}
