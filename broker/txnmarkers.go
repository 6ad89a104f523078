package broker

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/coordinator/txn/marker"
)

// writeMarkers writes markers to partitions that a broker leads and waits until they are
// committed. It returns nil if the broker does not answer.
type writeMarkers func(ctx context.Context, broker int32, req *kmsg.WriteTxnMarkersRequest) *kmsg.WriteTxnMarkersResponse

// markerSender sends the transaction markers of this broker's transaction coordinators.
// marker.Sender decides; markerSender carries that out. Methods may be called concurrently.
type markerSender struct {
	txns  *txnPlane
	write writeMarkers

	mu struct {
		sync.Mutex

		sender *marker.Sender
		alarm  *time.Timer // Fires marker.Due; nil before its first use.
		closed bool
	}
}

func newMarkerSender(t *txnPlane, write writeMarkers) *markerSender {
	m := &markerSender{txns: t, write: write}
	m.mu.sender = marker.New(marker.Config{
		Leader: func(topic string, n int32) (int32, bool) {
			p, ok := t.control.image.Load().Partition(topic, n)
			if !ok {
				return -1, false
			}
			return p.Leader, true
		},
		Logger: t.log,
	})
	return m
}

// add adds the markers that a shard wants to be written.
func (m *markerSender) add(partition, epoch int32, owes txn.Markers) {
	m.step(marker.Owed{Partition: partition, Epoch: epoch, Markers: owes})
}

// dropShard drops the markers of a shard that this broker no longer leads.
func (m *markerSender) dropShard(partition, epoch int32) {
	m.step(marker.Resigned{Partition: partition, Epoch: epoch})
}

// imageChanged tells the sender about a new image: partitions of waiting markers may have another
// leader, or may be deleted.
func (m *markerSender) imageChanged() {
	m.mu.Lock()
	waiting := m.mu.sender.Waiting()
	m.mu.Unlock()
	if waiting > 0 {
		m.step(marker.Moved{})
	}
}

// step passes an event to the sender and runs the resulting work in goroutines, because the
// caller may be a shard, which must not wait.
func (m *markerSender) step(event any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.closed {
		return
	}
	eff := m.mu.sender.Step(time.Now(), event)
	for _, q := range eff.Requests {
		m.txns.work.Go(func() { m.send(q) })
	}
	for _, d := range eff.Done {
		m.txns.work.Go(func() { m.txns.sendToShard(d.Partition, d.Written) })
	}
	switch {
	case eff.Wake.IsZero() && m.mu.alarm == nil:
	case eff.Wake.IsZero():
		m.mu.alarm.Stop()
	case m.mu.alarm == nil:
		m.mu.alarm = time.AfterFunc(time.Until(eff.Wake), func() { m.step(marker.Due{}) })
	default:
		m.mu.alarm.Reset(time.Until(eff.Wake))
	}
}

// send sends one request and reports the response.
func (m *markerSender) send(q marker.Request) {
	m.step(marker.Answered{Request: q.ID, Response: m.write(m.txns.ctx, q.Broker, q.Body)})
}

// close stops sending. The shards send their markers again after the next start.
func (m *markerSender) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.closed = true
	if m.mu.alarm != nil {
		m.mu.alarm.Stop()
	}
}
