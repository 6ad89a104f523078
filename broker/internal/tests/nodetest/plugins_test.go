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
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

func pluginOf(name string, newService func(host.Node) host.Service) broker.Plugin {
	return host.Plugin{Name: name, NewService: func(node host.Node) (host.Service, error) { return newService(node), nil }}
}

type webPage struct {
	host.Service

	name string
}

func (p webPage) Pages() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, p.name, " got ", r.URL.Path) })
}

// TestServices checks that the admin listener serves each service below its name, and that the broker
// still answers a service whose loop is ending.
func TestServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, lastPing := memnet.New(), errors.New("the loop has not ended")
		page := func(name string) broker.Plugin {
			return pluginOf(name, func(host.Node) host.Service { return webPage{host.Loop(func(context.Context) {}), name} })
		}
		loop := pluginOf("loop", func(node host.Node) host.Service {
			return host.Loop(func(ctx context.Context) {
				<-ctx.Done()
				time.Sleep(time.Second) // A broker that did not wait would be gone by now.
				endpoint, _ := node.ClientEndpoint()
				cl, _ := kgo.NewClient(kgo.SeedBrokers(endpoint.Bootstrap...), kgo.Dialer(endpoint.Dial))
				defer cl.Close()
				lastPing = cl.Ping(t.Context())
			})
		})
		w := startOnNetwork(t, network, broker.Config{
			FS: vfs.NewMemFS(), Listen: memAddr, DialFunc: network.Dial,
			Settings: map[string]string{config.AdminListener: "127.0.0.1:9644"}, Plugins: []broker.Plugin{loop, page("one"), page("two")},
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

func TestPluginNames(t *testing.T) {
	for want, names := range map[string][]string{"a is listed twice": {"a", "a"}, "/metrics is taken": {"metrics"}, `name "a/b"`: {"a/b"}, `name ""`: {""}} {
		cfg := broker.Config{Dir: "/data"}
		for _, name := range names {
			cfg.Plugins = append(cfg.Plugins, host.Plugin{Name: name})
		}
		if _, err := broker.New(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want one that says %q", names, err, want)
		}
	}
}

func TestSettingNeedsItsPlugin(t *testing.T) {
	for setting, plugins := range map[string][]string{
		"moldau.registry.listener=localhost:8081": {"registry"},
		"moldau.mirror.sources=old:/old":          {"mirror"},
		"moldau.tables.url=file:///lake":          {"tables", "registry"},
		"moldau.balancer=auto":                    {"balancer"},
		"moldau.console=read-only":                {"console"},
		"moldau.console=off":                      nil,
	} {
		name, value, _ := strings.Cut(setting, "=")
		cfg := broker.Config{Dir: "/data", Settings: map[string]string{name: value}}
		for _, plugin := range plugins {
			_, err := broker.New(cfg)
			if want := "import github.com/moldau-broker/moldau/plugin/" + plugin + ","; !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: error %v, want one that says %q", setting, err, want)
			}
			cfg.Plugins = append(cfg.Plugins, host.Plugin{Name: plugin})
		}
		if _, err := broker.New(cfg); err != nil {
			t.Errorf("%s with %v: %v", setting, plugins, err)
		}
	}
}

// recordedService adds its name to a list when it starts and when it stops.
type recordedService struct {
	name     string
	events   *[]string
	startErr error
}

func (s recordedService) Start() error {
	*s.events = append(*s.events, "start "+s.name)
	return s.startErr
}
func (s recordedService) Stop() { *s.events = append(*s.events, "stop "+s.name) }

func TestServiceThatCannotStartStopsTheEarlierOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var events []string
		failure := errors.New("no port")
		cfg := broker.Config{Dir: "/data", FS: vfs.NewMemFS(), Listen: memAddr, ListenFunc: memnet.New().Listen}
		for _, s := range []recordedService{{"a", &events, nil}, {"b", &events, nil}, {"c", &events, failure}, {"d", &events, nil}} {
			cfg.Plugins = append(cfg.Plugins, pluginOf(s.name, func(host.Node) host.Service { return s }))
		}
		if err := newBroker(t, cfg).Run(t.Context()); !errors.Is(err, failure) {
			t.Errorf("Run returned %v, want %v", err, failure)
		}
		if got, want := strings.Join(events, ", "), "start a, start b, start c, stop b, stop a"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
