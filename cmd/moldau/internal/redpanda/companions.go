package redpanda

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/internal/listen"
)

const (
	readyPath  = "/v1/status/ready"
	healthPath = "/v1/cluster/health_overview"
	// answerTimeout is shorter than the timeout of most health checks.
	answerTimeout = 2500 * time.Millisecond
)

// health is the answer at healthPath. It names no topic, because that page needs no login.
type health struct {
	IsHealthy       bool    `json:"is_healthy"`
	ControllerID    int32   `json:"controller_id"`
	AllNodes        []int32 `json:"all_nodes"`
	Leaderless      int     `json:"leaderless_count"`
	UnderReplicated int     `json:"under_replicated_count"`
}

// Announce opens the admin API and the further ports of the schema registry until ctx is done, and logs the lines for which
// test libraries wait. Call it when the broker is ready.
func (n *Node) Announce(ctx context.Context, log *slog.Logger) {
	open := func(port string, serve func(net.Listener)) {
		l, err := listen.All("tcp", ":"+port)
		if err != nil {
			log.Warn("a port of Redpanda was not opened", slog.String("port", port), slog.Any("err", err))
			return
		}
		go serve(l)
	}
	open(adminPort, func(l net.Listener) {
		// It logs its error. The pages show no data, so they may be served under any host name.
		_ = httpserver.Serve(ctx, l, n.adminAPI(), httpserver.Options{Name: "redpanda-admin", Logger: log, Hosts: httpserver.AnyHost()})
	})
	for _, port := range n.registryPorts[1:] {
		open(port, func(l net.Listener) { forward(ctx, l, net.JoinHostPort("localhost", n.registryPorts[0])) })
	}
	log.Info("Started Kafka API server. Successfully started Redpanda! This is Moldau in its place", slog.String("logger", "kafka.server.KafkaRaftServer"))
}

func (n *Node) adminAPI() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+readyPath, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"status":"ready"}`)
	})
	mux.HandleFunc("GET "+healthPath, func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), answerTimeout)
		defer cancel()
		h, err := n.readHealth(ctx)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(h) // An error means that the client is gone.
	})
	return mux
}

func (n *Node) readHealth(ctx context.Context) (h health, _ error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.kafkaAddress))
	if err != nil {
		return h, err
	}
	defer cl.Close()
	// Ask only the seed, because the advertised address is often for clients outside of the container.
	m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, cl.SeedBrokers()[0])
	if err != nil {
		return h, err
	}
	h.AllNodes = slices.Sorted(slices.Values(client.LiveBrokers(m)))
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if p.Leader < 0 {
				h.Leaderless++
			} else if len(p.ISR) < len(p.Replicas) {
				h.UnderReplicated++
			}
		}
	}
	h.ControllerID, h.IsHealthy = m.ControllerID, len(h.AllNodes) >= n.seeds && h.Leaderless+h.UnderReplicated == 0
	return h, nil
}

// forward connects each client of l to the address, until ctx is done.
func forward(ctx context.Context, l net.Listener, address string) {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func(conn net.Conn) {
			defer conn.Close()
			server, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err != nil {
				return
			}
			go func() {
				defer server.Close()
				_, _ = io.Copy(server, conn) // An error ends the connection, as the end does.
			}()
			_, _ = io.Copy(conn, server)
		}(conn)
	}
}
