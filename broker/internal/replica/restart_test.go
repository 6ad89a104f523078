package replica_test

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// storeRestart says that a leader of the epoch 0 has begun again at offset 100.
func (c *cluster) storeRestart() {
	c.commitMetadata(&metadata.ConfigRecord{ResourceType: int8(controller.KindBroker), ResourceName: fmt.Sprintf("-4.%x.0", id1[:]), Name: "0", Value: new(`{"to":100}`)})
}

// The other replica is away, so the corrupt range cannot be given up.
func TestLeaderWithACorruptRangeTakesTheRestart(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		p := c.homes[0].partition()
		mustProduce(t, p, "damaged")
		mustProduce(t, p, "b")
		f, err := c.homes[0].mem.OpenFile("/data/t-0/00000000000000000000.log", os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt([]byte("?"), 70)
			err = errors.Join(err, f.Close())
		}
		_, _ = p.Log().Scrub(0, logstore.ScrubOptions{})
		if p.HandleBackgroundLogChanges(time.Now()); err != nil || !p.Condition().IsCorrupt {
			t.Fatal("the leader knows no damage:", err)
		}
		c.storeRestart()
		if a := mustProduce(t, p, "own"); a.Base != 100 || p.Condition().IsCorrupt {
			t.Errorf("the record has the offset %d; damaged: %v", a.Base, p.Condition().IsCorrupt)
		}
	})
}

// Apache Kafka, which does not know restarts, has led meanwhile.
func TestRestartKeepsTheRecordsOfALaterLeader(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		p := c.homes[0].partition()
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1, ISR: []int32{1}})
		mustProduce(t, p, "a")
		if p.HandleBackgroundLogChanges(time.Now()); p.HasMirrorState() {
			t.Error("an ordinary topic has the state of a mirror")
		}
		c.storeRestart()
		if a := mustProduce(t, p, "b"); a.Base != 1 {
			t.Errorf("the record has the offset %d", a.Base)
		}
	})
}

// This replica had copied more than the leader that began again. That one would delete the records later, even after a promotion.
func TestLeaderWithALongerLogDeletesTheRecordsBelowTheRestart(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		p := c.homes[0].partition()
		for range 102 {
			mustProduce(t, p, "copied")
		}
		for range 2 {
			replicateOnce(t, c.homes[0], c.homes[1])
		}
		c.storeRestart()
		if p.HandleBackgroundLogChanges(time.Now()); p.Log().StartOffset() != 100 || p.Log().HighWatermark() != 102 {
			t.Errorf("the leader serves the offsets [%d, %d)", p.Log().StartOffset(), p.Log().HighWatermark())
		}
	})
}
