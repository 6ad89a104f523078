package nodetest

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestCoordinatorMetrics checks that /metrics counts the records that the controller, the group
// coordinator and the transaction coordinator write.
func TestCoordinatorMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "127.0.0.1:9644"
		w := startBroker(t, vfs.NewMemFS(), map[string]string{
			config.AdminListener: address, "transaction.state.log.num.partitions": "2",
		})
		cl := w.client(kgo.TransactionalID("t"))
		defer cl.Close()
		if _, _, err := cl.ProducerID(t.Context()); err != nil {
			t.Fatal(err)
		}
		createTopics(t, cl, 1, "lines")
		mustSucceed(t, kadm.NewClient(cl).CommitAllOffsets(t.Context(), "g", offsetAt("lines", 7)))

		web := &http.Client{Transport: &http.Transport{DialContext: w.net.Dial, DisableKeepAlives: true}}
		resp, err := web.Get("http://" + address + "/metrics")
		mustSucceed(t, err)
		page, err := io.ReadAll(resp.Body)
		mustSucceed(t, err)
		mustSucceed(t, resp.Body.Close())
		values := map[string]string{}
		for line := range strings.Lines(string(page)) {
			if name, value, ok := strings.Cut(strings.TrimSpace(line), " "); ok {
				values[name] = value
			}
		}
		for _, name := range []string{"controller", "group", "transaction"} {
			metric := fmt.Sprintf("moldau_coordinator_records_total{coordinator=%q}", name)
			if v := values[metric]; v == "" || v == "0" {
				t.Errorf("%s is %q after the coordinator wrote records", metric, v)
			}
		}
		if t.Failed() {
			t.Logf("%s", page)
		}
		w.shutdown()
	})
}

func TestAdminListenerEnablesTelemetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startBroker(t, vfs.NewMemFS(), map[string]string{config.AdminListener: "127.0.0.1:9644", "telemetry.max.bytes": "77"})
		resp := sendAndValidate(t, w, kmsg.NewPtrGetTelemetrySubscriptionsRequest()).(*kmsg.GetTelemetrySubscriptionsResponse)
		if resp.TelemetryMaxBytes != 77 || resp.ClientInstanceID == (kafkaid.ID{}) {
			t.Errorf("got %+v, want a new instance id and a limit of 77 bytes", resp)
		}
	})
}
