package control

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/settings"
)

// tellClusterAfter answers one DescribeCluster request, as a busy controller would.
func tellClusterAfter(ctx context.Context, conn net.Conn, delay time.Duration) {
	defer conn.Close()
	var size uint32
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	request := make([]byte, size)
	if _, err := io.ReadFull(conn, request); err != nil {
		return
	}
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return
	}
	correlationID, noTags := request[4:8:8], byte(0)
	answer := (&kmsg.DescribeClusterResponse{Version: 1, ClusterID: "busy"}).AppendTo(append(correlationID, noTags))
	_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...))
}

func TestNodeFindsItsClusterThroughASlowController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s := &settings.Settings{}
		s.Quorum.Servers = []string{"controller:9093"}
		p := NewProber(s, peer.Options{
			Logger: slog.New(slog.DiscardHandler), FixedVersions: true,
			Dial: func(context.Context, string, string) (net.Conn, error) {
				client, server := net.Pipe()
				go tellClusterAfter(ctx, server, 3*time.Second)
				return client, nil
			},
		})
		if plan, err := p.chooseBootstrapPlan(ctx, &datadir.Dir{}, nil); plan.Join != "busy" || err != nil {
			t.Errorf("got %+v and %v, want that the node joins the cluster", plan, err)
		}
	})
}
