package admin_test

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/broker/internal/observe/admin"
)

const scrapeRequest = "GET /metrics/jmx HTTP/1.1\r\nHost: a\r\n\r\n"

// servePages serves a page of metrics with the given size. The returned function connects from a host
// and sends a text.
func servePages(t *testing.T, size int) func(host, text string) net.Conn {
	network, page := memnet.New(), make([]byte, size)
	l, err := network.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	go admin.Serve(t.Context(), l, admin.Handler(admin.Options{
		KafkaMetrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(page) }),
	}), slog.New(slog.DiscardHandler))
	t.Cleanup(func() { time.Sleep(2 * time.Second) }) // The server finishes with the connections.
	return func(host, text string) net.Conn {
		conn, err := network.DialFrom(t.Context(), host, "tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		io.WriteString(conn, text)
		synctest.Wait()
		return conn
	}
}

func readPage(conn net.Conn) error {
	conn.SetReadDeadline(time.Now().Add(time.Second))
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

func TestUnreadPagesStopNoScrapeAndAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		connect := servePages(t, 8<<20)
		slow := connect("10.0.0.1", scrapeRequest)
		var stalled []net.Conn
		for range 10 {
			stalled = append(stalled, connect("10.0.0.2", scrapeRequest))
		}
		if err := readPage(connect("10.0.0.2", scrapeRequest)); err != nil {
			t.Errorf("a scrape beside stalled ones: %v", err)
		}
		if err := readPage(slow); err != nil {
			t.Errorf("the slow scrape of another client: %v", err)
		}
		if err := readPage(stalled[0]); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("the oldest stalled scrape ends with %v, want a broken response", err)
		}
	})
}

func TestOneClientCannotTakeAllConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		connect := servePages(t, 1)
		monitor := connect("10.0.0.1", "")
		var flood []net.Conn
		for range 600 {
			flood = append(flood, connect("10.0.0.2", ""))
		}
		io.WriteString(monitor, scrapeRequest)
		if err := errors.Join(readPage(monitor), readPage(connect("10.0.0.2", scrapeRequest))); err != nil {
			t.Errorf("scrapes during the flood: %v", err)
		}
		open := 0
		for _, conn := range flood {
			conn.SetReadDeadline(time.Now().Add(time.Millisecond))
			if _, err := conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
				open++
			}
		}
		if open != 510 {
			t.Errorf("%d idle connections are open beside the two scrapes, want 510", open)
		}
	})
}

func TestMetricsAndServicesNeedAKnownHostName(t *testing.T) {
	handler := admin.Handler(admin.Options{
		NewGatherer: gatherFrom(prometheus.NewRegistry()), KafkaMetrics: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
		Services: []admin.Service{{Name: "console", Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}},
		Hosts:    []string{"", "Kafka.example.com", "*.example.org"},
	})
	for host, want := range map[string]int{
		"10.1.2.3:9464": 200, "[::1]:9464": 200, "kafka:9464": 200, "kafka.shop.svc": 200, "kafka.shop.svc.cluster.local.:9464": 200,
		"kafka.EXAMPLE.com:9464": 200, "a.b.example.org": 200,
		"evil.example:9464": 403, "evil.example.": 403, "akafka.example.com": 403, "anexample.org": 403, "localhost.evil.example": 403,
	} {
		for _, path := range []string{"/metrics", "/metrics/jmx", "/console", "/console/topics/orders/export"} {
			resp := httptest.NewRecorder()
			if handler.ServeHTTP(resp, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+host+path, nil)); resp.Code != want {
				t.Errorf("%s%s: status %d, want %d", host, path, resp.Code, want)
			}
		}
	}
}

func TestMetricsCanBeOffWhileTheCAIsServed(t *testing.T) {
	handler := admin.Handler(admin.Options{
		NewGatherer: gatherFrom(prometheus.NewRegistry()), KafkaMetrics: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
		RefuseMetrics: true, CACertificate: []byte("PEM"),
	})
	for path, want := range map[string]int{"/metrics": 403, "/metrics/jmx": 403, "/ca.pem": 200} {
		resp := httptest.NewRecorder()
		if handler.ServeHTTP(resp, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+path, nil)); resp.Code != want {
			t.Errorf("%s: status %d, want %d", path, resp.Code, want)
		}
	}
}
