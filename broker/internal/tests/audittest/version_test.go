package audittest

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestNodeTellsItsVersion(t *testing.T) {
	log := new(testkit.LogBuffer)
	cfg := broker.Config{
		Version: "1.2.3", Dir: "/data", FS: vfs.NewMemFS(), Listen: "127.0.0.1:0", Logger: slog.New(slog.NewTextHandler(log, nil)),
		Settings: map[string]string{"moldau.admin.listener": "127.0.0.1:0"},
	}
	var admin http.Handler
	testcluster.Harness(&cfg).MountAdmin = func(h http.Handler) { admin = h }
	b, err := testcluster.StartBroker(cfg)
	must(t, err)
	defer b.Stop(nil)
	must(t, b.AwaitReady(time.Minute))

	cl, err := client.NewClient(time.Minute, kgo.SeedBrokers(b.Addr().String()))
	must(t, err)
	defer cl.Close()
	health, err := cl.Health(t.Context())
	must(t, err)
	metrics := httptest.NewRecorder()
	admin.ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "http://localhost/metrics", nil))
	health.Nodes = append(health.Nodes, client.NodeStatus{ID: 2}, client.NodeStatus{ID: 3})
	for want, got := range map[string]string{
		"version=1.2.3": log.String(), `moldau_build_info{version="1.2.3"} 1`: metrics.Body.String(),
		"1.2.3 on node 1; unknown on nodes 2, 3": health.DescribeVersions(),
	} {
		if !strings.Contains(got, want) {
			t.Errorf("want %s in %.1000s", want, got)
		}
	}
}
