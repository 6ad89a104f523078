package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// A copy of a compacted log can lack the leader epochs of its gaps. Only its high watermark then shows the controller that it
// contains a shorter log which ends in such a gap; see TestCommittedLogCoversOneWithOtherEpochs in package controller.
func TestReportCountsCompactedOffsetsAsCommittedAfterAPowerCut(t *testing.T) {
	runWithCompactedTopic(t, func(t *testing.T, c *cluster) {
		a, b := c.homes[0], c.homes[1]
		for _, h := range c.homes {
			cfg := h.cfg["t"]
			cfg.Log.SegmentBytes, cfg.Log.MinCleanableRatio, cfg.Log.FlushMessages = 300, -1, 1
			h.cfg["t"] = cfg
			h.partition().SetConfig(time.Now(), &cfg)
		}
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.LeaderAsBefore, ISR: []int32{1}})
		a.write("key=1", "key=2", "key=3")
		const endOfGap = 2
		a.compactAway(time.Minute)
		for range a.partition().Log().EndOffset() {
			replicateOnce(t, a, b)
			synctest.Wait() // For the sync.
		}

		b.mem = b.mem.SimulateCrash(nil, vfs.CrashLoseAll)
		_ = b.m.CloseUncleanly()
		b.fault = vfs.NewFaultFS(b.mem)
		b.start()
		report := logreport.Report{TopicID: id1}
		if !b.partition().DescribeLog(&report) || report.End != a.partition().Log().EndOffset() || report.HighWatermark < endOfGap {
			t.Errorf("the replica reports %+v", report.Log)
		}
	})
}
