package controller

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/capacity"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file fences brokers that are silent. earlyfencing.go finds brokers whose process has ended.
// docs/internals/adr/0009-early-fencing.md has the reasons for both.

// FeatureShortSession is the name of a feature in a broker's registration. With it, the broker promises a
// heartbeat at least every ShortHeartbeatInterval. No cluster finalizes the feature, so its level is 0
// everywhere. Controllers that do not know it store it all the same.
const FeatureShortSession = "moldau.short.session"

// ShortHeartbeatInterval is the longest time between the heartbeats of a broker with FeatureShortSession.
const ShortHeartbeatInterval = 500 * time.Millisecond

// brokerSession holds the state that the controller tracks from a broker's heartbeats.
type brokerSession struct {
	epoch   int64     // The epoch of the broker's registration.
	contact time.Time // The time of the last heartbeat; zero if there was none.
	offset  int64     // The last offset of the metadata log that the broker applied.
	// shutdown is the offset of the last metadata record that moved a partition's leadership away
	// from the broker during controlled shutdown. It is -1 if the broker is not shutting down.
	shutdown int64
	changed  int64          // The offset after the last record that a heartbeat has caused.
	deadline time.Time      // The end of the last call; zero before it begins. See lastCall.
	fencing  bool           // Fencing has begun. It may take several batches.
	limit    capacity.Limit // From the last heartbeat.
	clock    clockReading
	arrival  arrival

	processEvidence
}

// sessionTimerKey is the key of the timer that expires a broker's session.
type sessionTimerKey struct{ id int32 }

// sessionForBroker returns the session of a broker. It creates a new session if there is none, or if
// the broker epoch has changed.
func (s *Shard) sessionForBroker(b *Broker) *brokerSession {
	ses := s.sessions[b.ID]
	if ses == nil || ses.epoch != b.Epoch {
		ses = &brokerSession{epoch: b.Epoch, offset: -1, shutdown: -1}
		s.sessions[b.ID] = ses
	}
	return ses
}

func (b *Broker) hasShortSession() bool { return b.Features[FeatureShortSession].Max >= 1 }

// sessionTimeout returns for how long a broker may be silent.
func (s *Shard) sessionTimeout(b *Broker) time.Duration {
	if b.hasShortSession() {
		return s.cfg.ShortSessionTimeout
	}
	return s.cfg.SessionTimeout
}

// hasSession reports whether the registered process of a broker may still run.
func (s *Shard) hasSession(now time.Time, b *Broker) bool {
	ses := s.sessionForBroker(b)
	return !ses.gone && !ses.contact.IsZero() && now.Before(ses.contact.Add(s.sessionTimeout(b)))
}

// lastCall returns the length of the last part of a session, during which the controller itself must have
// run. If the controller has stalled, the broker's heartbeats still wait in a socket or a queue.
func (s *Shard) lastCall(b *Broker) time.Duration { return min(time.Second, s.sessionTimeout(b)/3) }

// setSessionTimer sets a broker's timer to the beginning of its last call.
func (s *Shard) setSessionTimer(st *handlerContext, b *Broker) {
	st.setTimer(sessionTimerKey{b.ID}, s.sessionForBroker(b).contact.Add(s.sessionTimeout(b)-s.lastCall(b)))
}

// startSessions gives each unfenced broker a new session, because it could not send heartbeats while there
// was no controller. The exception is the broker in the process of the previous controller, whose silence or
// end has caused the election.
func (s *Shard) startSessions(st *handlerContext) {
	previous := s.cfg.Predecessor()
	for b := range btreeValues(s.brokers) {
		if b.Fenced {
			continue
		}
		ses := s.sessionForBroker(b)
		ses.contact = st.Now
		wasController := b.ID == previous.ID && !previous.HeardAt.IsZero()
		if wasController && b.hasShortSession() { // Other brokers may need longer than the last call to find this controller.
			ses.contact = previous.HeardAt
		}
		s.setSessionTimer(st, b)
		if wasController && previous.Refused && s.cfg.EarlyFencing {
			ses.markGone(st, b)
		}
	}
}

// BrokerFenced is an outgoing message of the controller. It reports that a broker was fenced although
// it has not asked for that.
type BrokerFenced struct {
	ID      int32
	Gone    bool          // The controller has evidence that the broker's process has ended.
	Silence time.Duration // Since the broker's last heartbeat.
}

// fenceIfSessionEnded fences a broker that has been silent for too long, or whose process has ended. Each
// call fences only one broker, so that the next call sees the new leaders and ISRs.
func (s *Shard) fenceIfSessionEnded(st *handlerContext, key sessionTimerKey) []metadata.Record {
	b, ok := s.brokers.Get(key.id)
	if !ok || b.Fenced {
		return nil
	}
	ses, lastCall := s.sessionForBroker(b), s.lastCall(b)
	switch {
	case ses.fencing, ses.gone && !s.holdsLastCopies(b.ID):
	case st.Now.Before(ses.contact.Add(s.sessionTimeout(b) - lastCall)):
		s.setSessionTimer(st, b)
		return nil
	case st.Now.Before(ses.contact.Add(s.cfg.SessionTimeout-lastCall)) && s.isLastBeforeUncleanElection(b.ID):
		st.setTimer(key, ses.contact.Add(s.cfg.SessionTimeout-lastCall)) // The short session must not cost records.
		return nil
	case ses.deadline.IsZero(), st.Now.Sub(ses.deadline) > lastCall/4: // A late timer shows that the controller has stalled.
		ses.deadline = st.Now.Add(lastCall)
		fallthrough
	case st.Now.Before(ses.deadline):
		st.setTimer(key, ses.deadline)
		return nil
	}
	ses.fencing = true // It stays set, so that the timer repeats the step at once if the log refuses the records.
	recs, done := s.fenceBroker(b)
	if !done {
		st.setTimer(key, st.Now)
		return recs
	}
	ses.shutdown = -1
	st.sends = append(st.sends, BrokerFenced{ID: b.ID, Gone: ses.gone, Silence: st.Now.Sub(ses.contact)})
	return recs
}

func (s *Shard) isBeingFenced(b *Broker) bool {
	ses := s.sessions[b.ID]
	return ses != nil && ses.epoch == b.Epoch && ses.fencing
}

// isLastBeforeUncleanElection reports whether fencing a broker could elect a replica that lacks records.
func (s *Shard) isLastBeforeUncleanElection(id int32) bool {
	isLast := func(p *Partition) bool { return len(p.Replicas) > 1 && slices.Equal(p.ISR, []int32{id}) }
	for t := range btreeValues(s.topics) {
		if slices.ContainsFunc(t.Partitions, isLast) && s.isUncleanElectionAllowed(t) {
			return true
		}
	}
	return false
}
