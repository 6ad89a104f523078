package controller

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// maxRecords is the most records that one client request may create. It is Kafka's bound
// and keeps a batch below 8 MiB.
const maxRecords = 10_000

// Shard is the active controller. It implements coordinator.Shard and
// coordinator.Publisher. Only the runtime calls it.
//
// Only Replay changes the embedded journal, which is the replicated state. The other
// fields are this process's own: broker sessions, and images that wait for their commit.
type Shard struct {
	*journal
	cfg           Config
	sessions      map[int32]*session            // By broker id.
	registrations map[int32]pendingRegistration // By broker id.

	waiting   []pendingImage // Uncommitted images, by offset.
	imageEnd  int64          // The log's end when the newest image was made.
	published int64          // The offset of the last published image; -1 if none.
}

var (
	_ coordinator.Shard     = (*Shard)(nil)
	_ coordinator.Publisher = (*Shard)(nil)
)

// pendingImage is an image that waits until its offset is committed.
type pendingImage struct {
	end     int64
	state   state
	changes *changes
}

// New returns the controller of an empty log.
func New(cfg Config) *Shard {
	cfg = cfg.withDefaults()
	return &Shard{
		journal:       newJournal(cfg.Supported),
		cfg:           cfg,
		sessions:      map[int32]*session{},
		registrations: map[int32]pendingRegistration{},
		published:     -1,
	}
}

// step holds the input of one call of Step or Fired, and the timers that the call sets.
type step struct {
	coordinator.Moment
	describable func(topic string) bool
	local       bool
	timers      []coordinator.Timer
}

func (st *step) timer(key any, at time.Time) {
	st.timers = append(st.timers, coordinator.Timer{Key: key, At: at})
}

// Step implements coordinator.Shard. in must be a Request.
func (s *Shard) Step(m coordinator.Moment, t coordinator.Ticket, in any) coordinator.Effects {
	s.snapshotImage()
	req, ok := in.(Request)
	if !ok {
		panic(fmt.Sprintf("BUG: the controller was given a %T", in))
	}
	if s.level == 0 {
		// The log could not take its first records yet. A timer writes them again.
		return coordinator.Effects{Replies: []coordinator.Reply{{To: t, Err: coordinator.ErrLoading}}}
	}
	st := &step{Moment: m, describable: req.Describable, local: req.Local}
	var recs []metadata.Record
	var replies []coordinator.Reply
	if r, ok := req.Body.(*kmsg.BrokerRegistrationRequest); ok {
		recs, replies = s.register(st, pendingRegistration{t, r, req.Local})
	} else {
		var resp kmsg.Response
		recs, resp = s.handle(st, req.Body)
		replies = []coordinator.Reply{{To: t, Body: resp}}
	}
	eff := s.effects(st, recs)
	eff.Replies = replies
	return eff
}

// handle returns the response to a request, and the records that must be committed before
// it is sent.
func (s *Shard) handle(st *step, body kmsg.Request) ([]metadata.Record, kmsg.Response) {
	switch req := body.(type) {
	case *kmsg.CreateTopicsRequest:
		return asResponse(s.createTopics(st, req))
	case *kmsg.DeleteTopicsRequest:
		return asResponse(s.deleteTopics(st, req))
	case *kmsg.CreatePartitionsRequest:
		return asResponse(s.createPartitions(st, req))
	case *kmsg.AlterConfigsRequest:
		return asResponse(s.alterConfigs(st, req))
	case *kmsg.IncrementalAlterConfigsRequest:
		return asResponse(s.incrementalAlterConfigs(st, req))
	case *kmsg.UpdateFeaturesRequest:
		return asResponse(s.updateFeatures(st, req))
	case *kmsg.ElectLeadersRequest:
		return asResponse(s.electLeaders(st, req))
	case *kmsg.AlterPartitionAssignmentsRequest:
		return asResponse(s.reassign(st, req))
	case *kmsg.ListPartitionReassignmentsRequest:
		return asResponse(s.listReassignments(st, req))
	}
	return s.handleNode(st, body)
}

// handleNode handles requests from brokers and controllers, and requests about them.
func (s *Shard) handleNode(st *step, body kmsg.Request) ([]metadata.Record, kmsg.Response) {
	switch req := body.(type) {
	case *kmsg.BrokerHeartbeatRequest:
		return asResponse(s.heartbeat(st, req))
	case *kmsg.UnregisterBrokerRequest:
		return asResponse(s.unregisterBroker(st, req))
	case *kmsg.ControllerRegistrationRequest:
		return asResponse(s.registerController(st, req))
	case *kmsg.AllocateProducerIDsRequest:
		return asResponse(s.allocateProducerIDs(st, req))
	case *kmsg.AlterPartitionRequest:
		return asResponse(s.alterPartition(st, req))
	case *kmsg.AssignReplicasToDirsRequest:
		return asResponse(s.assignDirs(st, req))
	}
	panic(fmt.Sprintf("BUG: the controller does not serve %T", body))
}

// asResponse converts a response to the interface kmsg.Response.
func asResponse[R kmsg.Response](recs []metadata.Record, resp R) ([]metadata.Record, kmsg.Response) {
	return recs, resp
}

// effects encodes the records of a step.
func (s *Shard) effects(st *step, recs []metadata.Record) coordinator.Effects {
	eff := coordinator.Effects{Timers: st.timers}
	for _, r := range recs {
		eff.Records = append(eff.Records, coordinator.Record{Value: metadata.Encode(r, s.level.VersionOf(r))})
	}
	return eff
}

// Refused implements coordinator.Shard.
func (s *Shard) Refused(m coordinator.Moment, t coordinator.Ticket, in any, err error) coordinator.Effects {
	if t == 0 {
		if in == nil {
			in = activateKey{} // Loaded wrote the first records.
		}
		// The log refused the records of a timer: let the timer fire again.
		return coordinator.Effects{Timers: []coordinator.Timer{{Key: in, At: m.Now.Add(time.Second)}}}
	}
	if req, ok := in.(Request).Body.(*kmsg.BrokerRegistrationRequest); ok {
		delete(s.registrations, req.BrokerID)
	}
	return coordinator.Effects{Replies: []coordinator.Reply{{To: t, Err: err}}}
}

// Timers. The others are in broker.go and leaders.go.
type (
	activateKey struct{} // Writes the first records again after the log refused them.
	balanceKey  struct{}
	uncleanKey  struct{}
)

// Fired implements coordinator.Shard.
func (s *Shard) Fired(m coordinator.Moment, key any) coordinator.Effects {
	s.snapshotImage()
	st := &step{Moment: m}
	var recs []metadata.Record
	var replies []coordinator.Reply
	switch key := key.(type) {
	case sessionKey:
		recs = s.sessionDue(st, key)
	case activateKey:
		recs = s.activationRecords()
	case electKey:
		recs = s.electRemaining(st)
	case registrationKey:
		if j, ok := s.registrations[key.id]; ok {
			recs, replies = s.register(st, j)
		}
	case balanceKey:
		st.timer(key, m.Now.Add(s.cfg.BalanceInterval))
		recs = s.balanceLeaders()
	case uncleanKey:
		st.timer(key, m.Now.Add(s.cfg.UncleanInterval))
		recs = s.electUncleanLeaders()
	default:
		panic(fmt.Sprintf("BUG: the controller has no timer %T", key))
	}
	eff := s.effects(st, recs)
	eff.Replies = replies
	return eff
}

// Replay implements coordinator.Shard.
func (s *Shard) Replay(at coordinator.At, r coordinator.Record) error {
	return s.replay(at.Offset, r.Value)
}

// ReplayMarker implements coordinator.Shard. The metadata log has no transaction markers.
func (s *Shard) ReplayMarker(int64, int16, bool) {}

// Loaded implements coordinator.Shard. If the log is empty, it writes the first records.
// Every broker gets a new session, because it could not send heartbeats while there was
// no controller.
func (s *Shard) Loaded(m coordinator.Moment) coordinator.Effects {
	st := &step{Moment: m}
	for b := range values(s.brokers) {
		if !b.Fenced {
			s.session(b).contact = m.Now
			st.timer(sessionKey{b.ID}, m.Now.Add(s.cfg.SessionTimeout))
		}
	}
	if s.cfg.BalanceInterval > 0 {
		st.timer(balanceKey{}, m.Now.Add(s.cfg.BalanceInterval))
	}
	if s.cfg.UncleanInterval > 0 {
		st.timer(uncleanKey{}, m.Now.Add(s.cfg.UncleanInterval))
	}
	return s.effects(st, s.activationRecords())
}

// snapshotImage queues an image of the current state, unless nothing changed or a
// metadata transaction is open. It runs before each step, so that each batch of the log
// gets its own image.
func (s *Shard) snapshotImage() {
	if s.cfg.Publish == nil || s.end == s.imageEnd || s.before != nil {
		return
	}
	s.waiting = append(s.waiting, pendingImage{s.end, s.journal.copy(), s.changes})
	s.changes = newChanges()
	s.imageEnd = s.end
}

// Published implements coordinator.Publisher.
func (s *Shard) Published(committed int64) {
	s.snapshotImage()
	n := 0
	for n < len(s.waiting) && s.waiting[n].end <= committed {
		n++
	}
	if n == 0 {
		return
	}
	// Publish only the newest committed image, with the changes of all of them.
	newest := s.waiting[n-1]
	all := s.waiting[0].changes
	for _, p := range s.waiting[1:n] {
		if all != nil {
			all.merge(p.changes)
		}
	}
	clear(s.waiting[:n])
	s.waiting = s.waiting[n:]
	offset := newest.end
	if len(s.waiting) == 0 {
		offset = committed // The rest are control records, which do not concern the shard.
	}
	im := s.image(offset, newest.state)
	im.delta = all.delta(s.published, &im.state)
	s.published = im.Offset
	s.cfg.Publish(im)
}

func (s *Shard) image(offset int64, st state) *Image {
	id, epoch := s.cfg.Leader()
	return &Image{Offset: offset, Epoch: epoch, ClusterID: s.cfg.ClusterID, controller: id, state: st}
}

// Image returns the current state as the image at offset, also if it is not committed. It
// takes the same time for any size of the cluster. The image's delta is Full.
func (s *Shard) Image(offset int64, epoch int32) *Image {
	im := s.image(offset, s.journal.copy())
	im.Epoch = epoch
	im.delta = &Delta{Since: -1, Full: true}
	return im
}
