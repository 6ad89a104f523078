package replica_test

import (
	"testing"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestLeaderWithoutLog checks that a leader whose log cannot be opened gives up the leadership, but
// only if there is another replica.
func TestLeaderWithoutLog(t *testing.T) {
	for name, replicas := range map[string]int{"the only replica": 1, "one of two replicas": 2} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, replicas)
			c.createTopic()
			h := c.homes[0]
			mustProduce(t, h.partition(), "a")
			segment := h.partition().Log().Dir() + "/00000000000000000000.log"
			if err := h.m.Close(7); err != nil {
				t.Fatal(err)
			}
			if err := vfs.WriteFileAtomic(h.mem, segment, nil); err != nil { // So that the start scans it.
				t.Fatal(err)
			}
			h.fault.AddRule(vfs.FaultRule{Op: vfs.OpOpen, Path: "*.log", Times: -1, Err: &logstore.CorruptSegmentError{Path: segment}})
			if h.tryOpenLogs() == nil {
				t.Fatal("the log was opened")
			}
			if (h.cannotLead != nil) != (replicas > 1) {
				t.Errorf("the broker would stop for %v", h.cannotLead)
			}
			if err := h.m.Close(8); err != nil {
				t.Fatal(err)
			}
			_ = h.tryOpenLogs()
			if epoch, _ := h.store.WasCleanShutdown(); epoch != -1 {
				t.Errorf("the broker would register with the previous epoch %d", epoch)
			}
		})
	}
}
