package admin_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

const address = "127.0.0.1:9644"

func gatherFrom(g prometheus.Gatherer) func(context.Context) prometheus.Gatherer {
	return func(context.Context) prometheus.Gatherer { return g }
}

func TestScrapeIsCanceledWithItsRequest(t *testing.T) {
	ctx, cancelRequest := context.WithCancel(t.Context())
	defer cancelRequest()
	canceled := false
	handler := admin.Handler(admin.Options{NewGatherer: func(scrape context.Context) prometheus.Gatherer {
		cancelRequest()
		canceled = scrape.Err() != nil
		return prometheus.NewRegistry()
	}})
	handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/metrics", nil))
	if !canceled {
		t.Error("the scrape continues after its request was canceled")
	}
}

func TestHandler(t *testing.T) {
	slow.Test(t)
	reg := prometheus.NewRegistry()
	c := prometheus.NewCounter(prometheus.CounterOpts{Name: "moldau_test_total", Help: "A count."})
	reg.MustRegister(c)
	c.Inc()
	health := admin.Health{State: admin.Recovery, NotReadyReason: "recovering logs", LogsToLoad: 7}
	router := admin.NewRouter(func() admin.Health { return health })
	router.SetHandlerAfterStartup(admin.Handler(admin.Options{NewGatherer: gatherFrom(reg), CACertificate: []byte("the certificate")}))
	s := httptest.NewServer(router)
	defer s.Close()

	get := func(path string, status int, want string) {
		t.Helper()
		resp, err := http.Get(s.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode != status || !strings.Contains(string(body), want) {
			t.Errorf("%s: %d %q, want %d and %q", path, resp.StatusCode, body, status, want)
		}
	}
	get("/livez", 200, "ok")
	get("/readyz", 503, "recovering logs")
	get("/v1/ready", 503, "recovering logs")
	get("/v1/broker-state", 200, `{"brokerState":2,"recoveryState":{"remainingLogsToRecover":7}}`)
	health = admin.Health{State: admin.Running}
	get("/v1/status/ready", 200, `{"status":"ready"}`)
	get("/readyz", 200, "ok")
	get("/metrics", 200, "moldau_test_total 1")
	get("/debug/pprof/goroutine?debug=1", 200, "goroutine profile")
	get("/debug/pprof/mutex", 400, "add ?seconds=10")
	get("/debug/pprof/mutex?seconds=1", 200, "")
	get("/debug/pprof/cmdline", 404, "") // The command line may contain passwords.
	get("/ca.pem", 200, "the certificate")
	get("/nothing", 404, "")
}

func TestRemoteClientsGetNoProfiles(t *testing.T) {
	handler := admin.Handler(admin.Options{NewGatherer: gatherFrom(prometheus.NewRegistry()), CACertificate: []byte("the certificate")})
	for path, want := range map[string]int{
		"/metrics": 200, "/ca.pem": 200,
		"/debug/pprof/heap": 403, "/debug/pprof/mutex": 403, "/debug/pprof/profile": 403, "/debug/pprof/symbol": 403, "/debug/pprof/trace": 403,
	} {
		req, resp := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+path, nil), httptest.NewRecorder()
		req.RemoteAddr = "172.17.0.1:40000"
		if handler.ServeHTTP(resp, req); resp.Code != want {
			t.Errorf("%s: status %d, want %d", path, resp.Code, want)
		}
	}
}

// TestServeWaitsForRequests checks that a request that is in progress at the shutdown is answered,
// and that Serve does not return earlier.
func TestServeWaitsForRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		l, err := network.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		release := make(chan struct{})
		served, answered := make(chan error, 1), make(chan error, 1)
		go func() {
			served <- admin.Serve(ctx, l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }), slog.New(slog.DiscardHandler))
		}()
		go func() {
			web := &http.Client{Transport: &http.Transport{DialContext: network.Dial, DisableKeepAlives: true}}
			resp, err := web.Get("http://" + address + "/readyz")
			if err == nil {
				err = resp.Body.Close()
			}
			answered <- err
		}()
		synctest.Wait()
		stop()
		synctest.Wait()
		select {
		case err := <-served:
			t.Errorf("Serve returned %v while a request is under way", err)
			served <- err
		default:
		}
		close(release)
		if err := <-answered; err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second) // Let a background shutdown finish before the synctest bubble ends.
	})
}

func TestStalledClientsAreDisconnected(t *testing.T) {
	for name, request := range map[string]string{
		"the header never ends":    "GET /livez HTTP/1.1\r\n",
		"the body never arrives":   "GET /livez HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n",
		"the response is not read": "GET /ca.pem HTTP/1.1\r\nHost: a\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := memnet.New()
				l, err := network.Listen("tcp", address)
				if err != nil {
					t.Fatal(err)
				}
				go admin.Serve(t.Context(), l, admin.Handler(admin.Options{
					CACertificate: make([]byte, 1<<20), // More than the connection buffers.
				}), slog.New(slog.DiscardHandler))
				conn, err := network.Dial(t.Context(), "tcp", address)
				if err != nil {
					t.Fatal(err)
				}
				io.WriteString(conn, request)
				time.Sleep(2 * time.Minute)
				conn.SetReadDeadline(time.Now().Add(time.Second))
				if _, err := io.Copy(io.Discard, conn); err != nil {
					t.Errorf("the connection is still open: %v", err)
				}
				conn.Close()
				time.Sleep(time.Second) // The server finishes with the connection.
			})
		})
	}
}
