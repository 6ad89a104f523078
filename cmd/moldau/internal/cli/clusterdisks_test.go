package cli

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestClusterDisks(t *testing.T) {
	for name, tc := range map[string]struct{ reserve, row, problem string }{
		"a disk has room": {"-1", `1 +/data +online +3 +0 +0 +\d+ +-\n`, ""},
		"a disk is full":  {"9000000000000", `1 +/data +full +3 .* now\n`, "/data of broker 1 is full"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Topic("orders", 3), brokertest.Config("moldau.log.dir.reserve.bytes="+tc.reserve))
				var out strings.Builder
				cmd := clusterCommand(&app{bootstrap: mb.Addrs()[0], timeout: 30 * time.Second, dial: mb.Dial})
				cmd.SetArgs([]string{"disks"})
				cmd.SetOut(&out)
				cmd.SetErr(&out)
				if err := cmd.ExecuteContext(t.Context()); (err == nil) != (tc.problem == "") || err != nil && !strings.Contains(err.Error(), tc.problem) {
					t.Errorf("got the error %v, want %q", err, tc.problem)
				}
				if !regexp.MustCompile(tc.row).MatchString(out.String()) {
					t.Errorf("no %q in:\n%s", tc.row, &out)
				}
			})
		})
	}
}

func TestClusterScrub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Topic("orders", 3))
		scrub := func(topic string) (string, error) {
			var out strings.Builder
			cmd := clusterCommand(&app{bootstrap: mb.Addrs()[0], timeout: 30 * time.Second, dial: mb.Dial})
			cmd.SetArgs([]string{"scrub", topic})
			cmd.SetOut(&out)
			cmd.SetErr(&out)
			err := cmd.ExecuteContext(t.Context())
			return out.String(), err
		}
		if out, err := scrub("orders"); err != nil || !regexp.MustCompile(`100% +(3 of 3|9 of 9) replicas`).MatchString(out) {
			t.Errorf("%v:\n%s", err, out)
		}
		if _, err := scrub("none"); err == nil {
			t.Error("a topic that does not exist is scrubbed")
		}
		mb.Stop(3)
		if out, err := scrub("orders"); err == nil || !strings.Contains(err.Error(), "broker 3 is not scrubbed") {
			t.Errorf("with a stopped broker: %v:\n%s", err, out)
		}
	})
}
