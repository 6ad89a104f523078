package replica_test

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Otherwise nobody knows of the loss after a restart, and a share group skips the records that have replaced the lost ones.
func TestPowerCutIsRememberedUntilTheControllerAnswers(t *testing.T) {
	h, alone := newSingleBroker(t), []int32{1}
	h.store.RecordStart(logstore.Start{BrokerEpoch: 10})
	h.c.createTopic()
	mustProduce(t, h.partition(), "lost")
	h.mem = h.mem.SimulateCrash(nil, vfs.CrashLoseAll)
	_ = h.m.CloseUncleanly()
	h.fault = vfs.NewFaultFS(h.mem)
	h.c.commitMetadataTo(nil, partitionRecord(id1, 0, alone, alone, 1))
	h.start()
	if len(h.asked) != 1 || h.asked[0].LossEpoch != 1 {
		t.Fatalf("the proposals after the power cut are %+v", h.asked)
	}
	remembers := func() bool {
		for range 3 {
			h.m.Refresh(time.Now(), h.partition().Dir())
		}
		return h.partition().Dir().MayHaveLostCommits()
	}
	if !remembers() {
		t.Error("the power cut is forgotten before the answer")
	}
	h.partition().Step(time.Now(), state.AlterPartitionResponseReceived{Proposal: h.asked[0].ID, LeaderEpoch: 1, PartitionEpoch: 1, ISR: alone})
	if remembers() {
		t.Error("the power cut stays, although a controller has answered that will never store it")
	}
}
