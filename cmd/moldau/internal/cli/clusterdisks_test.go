package cli

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
)

func TestClusterDisks(t *testing.T) {
	for name, tc := range map[string]struct{ reserve, row, problem string }{
		"a disk has room": {"-1", `1 +/data +online +3 +0 +0 +\d+ +- +-\n`, ""},
		"a disk is full":  {"9000000000000", `1 +/data +full +3 .* now +-\n`, " is full"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Topic("orders", 3), brokertest.Config("internal.moldau.log.dir.reserve.bytes="+tc.reserve))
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
				out.Reset()
				status := clusterCommand(&app{bootstrap: mb.Addrs()[0], timeout: 30 * time.Second, dial: mb.Dial})
				status.SetArgs([]string{"status"})
				status.SetOut(&out)
				status.SetErr(&out)
				if err := status.ExecuteContext(t.Context()); (err == nil) != (tc.problem == "") || !strings.Contains(out.String(), tc.problem) {
					t.Errorf("the status ends with %v:\n%s", err, &out)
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

// TestOldLossHidesNoProblemOfAScrub has lost records in another topic than the one that is scrubbed.
func TestOldLossHidesNoProblemOfAScrub(t *testing.T) {
	lost := []scrubstate.Corruption{{Topic: "other", Lost: true}}
	for want, status := range map[string]scrubstate.Status{
		"not yet repaired": {Waiting: 1, Corruption: lost},
		"only the first":   {Corruption: slices.Repeat(lost, scrubstate.MaxCorruptions)},
	} {
		s := scrubRun{request: scrubstate.Request{Topic: "orders"}, before: map[scrubbedDir]scrubstate.Status{{}: {}}, dirs: []client.LogDir{{Scrub: &status}}}
		if _, err := s.tabulate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
