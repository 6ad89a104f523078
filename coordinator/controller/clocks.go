package controller

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/clocks"
)

// clockReading is the wall clock of a broker, from its last heartbeat.
type clockReading struct {
	at     time.Time // When the heartbeat arrived; zero if none has.
	ms     int64
	exists bool // Apache Kafka sends none.
}

// compareClocks notes the clock of a broker, and tells it the clocks of the other nodes.
func (s *Shard) compareClocks(st *handlerContext, b *Broker, req *kmsg.BrokerHeartbeatRequest, resp *kmsg.BrokerHeartbeatResponse) {
	own := clockReading{at: st.Now}
	own.ms, own.exists = clocks.OwnField.Get(&req.UnknownTags)
	if s.sessionForBroker(b).clock = own; !own.exists {
		return
	}
	var others clocks.Others
	if b.ID != s.cfg.NodeID {
		others.Add(st.Now.UnixMilli())
	}
	for other := range btreeValues(s.brokers) {
		switch ses := s.sessions[other.ID]; {
		case other.ID == b.ID:
		case ses == nil || ses.clock.at.IsZero() || st.Now.Sub(ses.clock.at) > s.sessionTimeout(other):
			others.IsIncomplete = true
		case ses.clock.exists:
			others.Add(ses.clock.ms + st.Now.Sub(ses.clock.at).Milliseconds())
		}
	}
	clocks.OthersField.Put(&resp.UnknownTags, others)
}
