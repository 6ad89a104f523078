package brokertest_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestAdminListenerIsReachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Config("moldau.admin.listener=127.0.0.1:9464"))
		web := &http.Client{Transport: &http.Transport{DialContext: mb.Dial, DisableKeepAlives: true}}
		for _, port := range []string{"9464", "9465", "9466"} {
			resp, err := web.Get("http://127.0.0.1:" + port + "/metrics")
			failOnError(t, err)
			failOnError(t, resp.Body.Close())
		}
	})
}

func TestStoreInADirectoryNeedsADisk(t *testing.T) {
	failed := runWithFakeTB(t, func(t testing.TB) { brokertest.Start(t, brokertest.Config("moldau.remote.url=file:///bucket")) })
	if !failed.Failed() || !strings.Contains(failed.output(), "brokertest.Disk()") {
		t.Errorf("the start says: %s", failed.output())
	}
}
