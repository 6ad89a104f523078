package api

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFollowerLearnsTheHighWatermarkEarlyOnlyForItsConsumers(t *testing.T) {
	for _, readFromRack := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t, 2)
			n.ReadFromRack = readFromRack
			topic := n.createTopic("t", 1, 1, 1, 2)
			want := func(what string, early bool, req *kmsg.FetchRequest) {
				t.Helper()
				req.MaxWaitMillis, req.MinBytes = 500, 1
				began := time.Now()
				if askFetch(t, n, req); (time.Since(began) <= watermarkDelay) != early {
					t.Errorf("with racks %v, %s takes %v", readFromRack, what, time.Since(began))
				}
			}
			n.appendValues("t", 0, "a")
			id := askFetch(t, n, followerFetch(topic, 0, 0, fetchAt{0, 0})).SessionID
			want("the fetch that commits the record", readFromRack, followerFetch(topic, id, 1, fetchAt{0, 1}))
			want("the next fetch", false, followerFetch(topic, id, 2, fetchAt{0, 1}))
			want("a fetch without a session", false, followerFetch(topic, 0, -1, fetchAt{0, 1}))
		})
	}
}
