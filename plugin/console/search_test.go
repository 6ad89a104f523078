package console

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// produceHaystack writes 40 MB to the topic "orders", between two records that contain "needle". That is several
// steps of a search.
func produceHaystack(c *brokertest.Cluster) {
	c.Produce("orders", brokertest.Record{Value: []byte("oldest needle")})
	hay := slices.Repeat([]brokertest.Record{{Value: bytes.Repeat([]byte("x"), 10_000)}}, 10)
	for range 400 {
		c.Produce("orders", hay...)
	}
	c.Produce("orders", brokertest.Record{Value: []byte("newest needle")})
}

// cancelAtFlush is a browser that stops when it gets the first part of a page.
type cancelAtFlush struct {
	*httptest.ResponseRecorder

	cancel context.CancelFunc
}

func (w cancelAtFlush) Flush() { w.cancel() }

func TestSearchRunsThroughTheWholeTopic(t *testing.T) {
	slow.Test(t)
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		produceHaystack(c)
		b := openConsole(t, c)
		for _, from := range []string{"newest", "beginning"} {
			b.get("topics/orders?value=needle&from="+from).expectText("oldest needle", "newest needle", "Found 2 records in 4,002 of 4,002 offsets.")
		}
		b.get("topics/orders?value=absent").expectText("No records found in 4,002 of 4,002 offsets.")

		ctx, cancel := context.WithCancel(t.Context())
		w := cancelAtFlush{httptest.NewRecorder(), cancel}
		request := httptest.NewRequestWithContext(ctx, http.MethodGet, "/console/topics/orders?value=needle", nil)
		request.RemoteAddr, request.Host = b.remoteAddr, "localhost"
		b.console.ServeHTTP(w, request)
		stopped := response{w.ResponseRecorder, b}.expectText("newest needle", "!oldest needle")
		b.get(stopped.attributeBetween("data-next=", "")).expectText("!newest needle", "oldest needle")

		c.On(kmsg.Fetch).Client(host.ConsoleClientID).If(func(r *brokertest.Request) bool {
			return r.Body.(*kmsg.FetchRequest).Topics[0].Partitions[0].FetchOffset > 3500
		}).Times(1).Fail(kerr.NotLeaderForPartition.Code)
		b.get("topics/orders?value=needle&from=0").expectText("oldest needle", "!newest needle", "ended early").click("Newer").expectText("newest needle")

		c.On(kmsg.Fetch).Client(host.ConsoleClientID).Handle(func(ctx context.Context, r *brokertest.Request) (kmsg.Response, error) {
			resp, err := r.Serve(ctx)
			if held, ok := resp.(*kmsg.FetchResponse); ok && r.Body.(*kmsg.FetchRequest).Topics[0].Partitions[0].FetchOffset > 3500 {
				held.ThrottleMillis, held.Topics[0].Partitions[0].RecordBatches = 1, []byte{} // As by a quota.
			}
			return resp, err
		})
		b.get("topics/orders?value=needle&from=0").expectText("oldest needle", "ended early")
	}, ordersTopic)
}

func TestSearchAndPagesReachAllPartitions(t *testing.T) {
	slow.Test(t)
	const partitions = maxBrowsedPartitions + 60
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		for p := range int32(partitions) {
			c.Produce("wide", brokertest.Record{Partition: p, Value: fmt.Appendf(nil, `{"p":%d}`, p)})
		}
		b := openConsole(t, c)
		for query, want := range map[string]int{"": partitions, "field=p>%3D250": 66, "field=p%3D315": 1} {
			page, found := b.get("topics/wide?"+query), 0
			for ; strings.Contains(page.Body.String(), ">Older<"); page = page.click("Older") {
				found += strings.Count(page.Body.String(), "<time")
			}
			if found += strings.Count(page.Body.String(), "<time"); found != want {
				t.Errorf("%q finds %d records, want %d", query, found, want)
			}
		}
	}, brokertest.Topic("wide", partitions))
}

func TestSearchSaysWhatItDidNotSee(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		c.Produce("orders", brokertest.Record{Value: append(make([]byte, 1<<20), "needle"...)}, brokertest.Record{Value: []byte("\x00\x00\x00\x00\x05?")})
		openConsole(t, c).get("topics/orders?value=needle").expectText("first 1.0 MiB of 1 keys or values", "because no schema registry is configured")
	}, ordersTopic, brokertest.Config("message.max.bytes=2000000"))
}
