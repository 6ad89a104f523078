package brokertest_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// TestHalfAnHourOfHeartbeats checks that a group of three members runs for 30 minutes without a
// rebalance, and that it reads each record exactly once.
func TestHalfAnHourOfHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Topic("orders", 3))
		beats := mb.On(kmsg.Heartbeat).Observe(func(*brokertest.Request) {})
		joins := mb.On(kmsg.JoinGroup).Observe(func(*brokertest.Request) {})
		var got struct {
			sync.Mutex
			records map[string]int
		}
		got.records = map[string]int{}
		for range 3 {
			c := groupClient(t, mb, "g", "orders")
			go func() {
				for {
					fs := c.PollFetches(t.Context())
					if fs.IsClientClosed() || t.Context().Err() != nil {
						return
					}
					got.Lock()
					fs.EachRecord(func(r *kgo.Record) { got.records[string(r.Value)]++ })
					got.Unlock()
				}
			}()
		}
		time.Sleep(time.Minute) // Wait until the group is stable.
		settled, beaten := joins.Count(), beats.Count()
		for minute := range 30 {
			mb.Produce("orders", brokertest.Record{Partition: int32(minute % 3), Value: []byte{byte(minute)}})
			time.Sleep(time.Minute)
		}
		// Each of the three members sends a heartbeat every 3 s.
		if n := beats.Count() - beaten; n < 1750 || n > 1850 {
			t.Errorf("%d heartbeats in 30 minutes", n)
		}
		if n := joins.Count() - settled; n != 0 {
			t.Errorf("%d members joined again", n)
		}
		got.Lock()
		defer got.Unlock()
		if len(got.records) != 30 {
			t.Errorf("%d records of 30 were read", len(got.records))
		}
		for r, times := range got.records {
			if times != 1 {
				t.Errorf("record %q was read %d times", r, times)
			}
		}
	})
}
