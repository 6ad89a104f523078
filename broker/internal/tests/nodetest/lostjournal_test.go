package nodetest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/logstore"
)

// TestLostJournal takes the journal and the middle segment of a compacted log from a stopped node. Nothing on its disk then
// shows that records are missing.
func TestLostJournal(t *testing.T) {
	all := []int{1, 2, 3}
	for name, tc := range map[string]struct {
		losers       []int
		losesSegment bool
		isCompacted  bool
	}{
		"a complete copy is trusted":                                {isCompacted: true},
		"the last leader loses it":                                  {[]int{1}, true, true},
		"all but one replica lose it":                               {[]int{1, 2}, true, true},
		"all lose it, and equal logs without gaps prove each other": {all, false, false},
		"all lose it, and compacted logs wait for an operator":      {all, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.extra["log.roll.ms"], n.extra["min.insync.replicas"] = "1000", "2"
				if tc.isCompacted {
					n.extra["log.cleanup.policy"], n.extra["log.cleaner.min.compaction.lag.ms"] = "compact", "86400000"
				}
				n.launchThreeNodes("broker,controller")
				n.createTopicOn("lines", 1, 2, 3)
				n.createTopicOn("empty", 1, 2, 3)
				produce := func(i int) {
					key := fmt.Appendf(nil, "record %d", i)
					mustSucceed(t, n.client(1).ProduceSync(t.Context(), &kgo.Record{Topic: "lines", Key: key, Value: key}).FirstErr())
					time.Sleep(5 * time.Second)
				}
				for i := range 3 {
					produce(i)
				}
				for _, id := range slices.Backward(all) {
					n.stopNode(id)
				}
				for _, id := range all {
					n.disks[id] = copyVisibleFiles(t, n.disks[id], "")
				}
				for _, id := range tc.losers {
					mustSucceed(t, n.disks[id].Remove("/data/"+logstore.JournalFile))
					if tc.losesSegment {
						mustSucceed(t, n.disks[id].Remove("/data/lines-0/00000000000000000001.log"))
					}
				}
				n.launchThreeNodes("broker,controller")
				time.Sleep(time.Minute)
				if len(tc.losers) == len(all) && tc.isCompacted {
					if topics, _ := n.admin(1).ListTopics(t.Context(), "lines"); topics["lines"].Partitions[0].Leader >= 0 {
						t.Fatal("a log leads that may lack a segment")
					}
					_, err := n.admin(1).ElectLeaders(t.Context(), kadm.ElectLiveReplica, kadm.TopicsSet{"lines": {0: {}}})
					mustSucceed(t, err)
					time.Sleep(time.Minute)
				}
				topics, err := n.admin(1).ListTopics(t.Context(), "lines", "empty")
				mustSucceed(t, err)
				for name, topic := range topics {
					if p := topic.Partitions[0]; len(p.ISR) != len(all) {
						t.Fatalf("%s is %+v:\n%s", name, p, n.all[1].log)
					}
				}
				produce(3)
				rebuilt := 0
				for _, id := range all {
					stored := fmt.Sprint(readTree(t, n.disks[id], "/data/lines-0"))
					for i := range 4 {
						if !strings.Contains(stored, fmt.Sprintf("record %d", i)) {
							t.Errorf("node %d lacks record %d", id, i)
						}
					}
					rebuilt += min(strings.Count(n.all[id].log.String(), "replica rebuilt"), 1)
				}
				if want := min(len(tc.losers), len(all)-1); rebuilt != want { // One must lead.
					t.Errorf("%d nodes have rebuilt their log, want %d", rebuilt, want)
				}
			})
		})
	}
}
