package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// countLedPartitions counts the partitions that a broker leads.
func (c *cluster) countLedPartitions(id int32) int {
	n := 0
	for t := range c.image().Topics() {
		for _, p := range t.Partitions {
			if p.Leader == id {
				n++
			}
		}
	}
	return n
}

// TestManyPartitions checks a broker with more partitions than one batch of metadata records can
// change. Shutdown, registration, fencing and unfencing must each complete in several batches of at
// most maxRecords records.
func TestManyPartitions(t *testing.T) {
	slow.Test(t)
	const partitions = 12_000
	c := newCluster(t, 1)
	for i := range 3 {
		c.createTopics(newTopic(fmt.Sprintf("t%d", i), partitions/3, 1))
	}
	settle := func() {
		for range 4 {
			c.AdvanceClock(time.Millisecond)
		}
	}
	check := func(when string, want int) {
		t.Helper()
		if got := c.countLedPartitions(1); got != want {
			t.Fatalf("%s: it leads %d, want %d", when, got, want)
		}
	}
	restart := func(run byte, previous int64) {
		t.Helper()
		req := registrationRequest(1, run)
		req.PreviousBrokerEpoch = previous
		ticket := c.SubmitInput(ClientRequest{Body: req, Local: true})
		settle()
		reply, ok := c.Replies[ticket]
		if !ok {
			t.Fatal("the registration is not answered")
		}
		resp := reply.Body.(*kmsg.BrokerRegistrationResponse)
		if resp.ErrorCode != 0 {
			t.Fatalf("%+v", resp)
		}
		c.epochs[1] = resp.BrokerEpoch
		if resp := c.heartbeat(1); resp.IsFenced {
			t.Fatalf("%+v", resp)
		}
		settle()
	}
	check("created", partitions)

	stop := func(r *kmsg.BrokerHeartbeatRequest) { r.WantShutdown = true }
	beats := 1
	for ; !c.heartbeat(1, stop).ShouldShutdown; beats++ {
		if beats == 5 {
			t.Fatal("it is not let go")
		}
	}
	check("stopped", 0)
	restart(2, c.epochs[1])
	check("started again", partitions)
	restart(3, -1)
	check("killed and started again", partitions)

	c.AdvanceClock(9 * time.Second)
	settle()
	check("its session ended", 0)
	if b, _ := c.image().Broker(1); !b.Fenced {
		t.Error("it is not fenced")
	}
	c.heartbeat(1)
	settle()
	check("heard of again", partitions)
	c.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
	if resp := c.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true }); !resp.IsFenced {
		t.Errorf("%+v", resp)
	}
	check("fenced as it wanted", 0)

	err := c.Log.Replay(t.Context(), func(b batch.Batch) error {
		if b.RecordCount() > maxRecords {
			return fmt.Errorf("%d records in the batch at %d", b.RecordCount(), b.BaseOffset())
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestLeadersMoveInTheFirstBatch(t *testing.T) {
	slow.Test(t)
	c := newCluster(t, 3)
	for i := range 3 {
		c.createTopics(newTopic(fmt.Sprintf("t%d", i), 4000, 3))
	}
	fence := func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true }
	if fenced, led := c.heartbeat(1, fence).IsFenced, c.countLedPartitions(1); fenced || led > 0 {
		t.Errorf("after one batch: fenced is %v, and it leads %d partitions", fenced, led)
	}
	if !c.heartbeat(1, fence).IsFenced {
		t.Error("it is not fenced after two batches")
	}
	for topic := range c.image().Topics() {
		if slices.ContainsFunc(topic.Partitions, brokerInISRFilter(1)) {
			t.Errorf("it is still in an ISR of %s", topic.Name)
		}
	}
}

// TestRegistrationOvertaken checks that the later registration wins if two incarnations of a broker
// register at the same time. The earlier one must get DUPLICATE_BROKER_REGISTRATION.
func TestRegistrationOvertaken(t *testing.T) {
	c := newCluster(t, 1)
	for i := range 3 {
		c.createTopics(newTopic(fmt.Sprintf("t%d", i), 4000, 1))
	}
	first := c.SubmitInput(ClientRequest{Body: registrationRequest(1, 2), Local: true})
	second := c.SubmitInput(ClientRequest{Body: registrationRequest(1, 3), Local: true})
	for range 4 {
		c.AdvanceClock(time.Millisecond)
	}
	for ticket, want := range map[coordinator.RequestID]int16{first: 101, second: 0} {
		reply, ok := c.Replies[ticket]
		if !ok || reply.Body.(*kmsg.BrokerRegistrationResponse).ErrorCode != want {
			t.Errorf("%+v, %v, want %d", reply.Body, ok, want)
		}
	}
	if b, _ := c.image().Broker(1); b.Incarnation[0] != 3 {
		t.Errorf("incarnation %x", b.Incarnation[:])
	}
}

// While a broker leaves its ISRs in several batches it still fetches, so its leaders ask to have it back.
func TestStoppingFollowerDoesNotRejoin(t *testing.T) {
	c := newCluster(t, 2)
	for i := range 3 {
		replicas, order := map[int32][]int32{}, []int32(nil)
		for p := range int32(4000) {
			replicas[p], order = []int32{1, 2}, append(order, p)
		}
		c.createTopics(newAssignedTopic(fmt.Sprintf("t%d", i), replicas, order...))
	}
	stop := func(r *kmsg.BrokerHeartbeatRequest) { r.WantShutdown = true }
	c.heartbeat(2, stop)
	if b, _ := c.image().Broker(2); b.IsActive() {
		t.Fatal("after the first batch the broker may still join an ISR")
	}
	for beats := 0; !c.heartbeat(2, stop).ShouldShutdown; beats++ {
		if c.heartbeat(1); beats == 3 {
			t.Fatal("it is not let go")
		}
	}
}

// A broker that has lost only its way to the controller still fetches, too.
func TestSilentFollowerDoesNotRejoinWhileItIsFenced(t *testing.T) {
	c := newCluster(t, 2)
	for _, name := range []string{"t", "u", "v"} {
		replicas, order := map[int32][]int32{}, []int32(nil)
		for p := range int32(4000) {
			replicas[p], order = []int32{1, 2}, append(order, p)
		}
		c.createTopics(newAssignedTopic(name, replicas, order...))
	}
	c.AdvanceClock(5 * time.Second)
	for until := c.Now().Add(time.Minute); len(c.partition("t", 0).ISR) == 2; {
		if c.heartbeat(1); !c.FireNextTimer(until) {
			t.Fatal("the silent broker stays in the ISR")
		}
	}
	if b, _ := c.image().Broker(2); b.Fenced {
		t.Fatal("one batch was enough")
	}
	if code := c.proposeISR(1, []int32{1, 2}).ErrorCode; code != kerr.IneligibleReplica.Code {
		t.Errorf("between two batches, its return gets the error %d", code)
	}
	c.heartbeat(2)
	if code := c.proposeISR(1, []int32{1, 2}).ErrorCode; code != 0 {
		t.Errorf("after a heartbeat, its return gets the error %d", code)
	}
}
