package controller

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// maxRecords is the maximum number of metadata records that one client request may create.
// Kafka has the same limit. It keeps a batch below 8 MiB.
const maxRecords = 10_000

// errTooManyRecords is the error for a request that would write more than maxRecords metadata records. Its first
// sentence is that of Kafka.
var errTooManyRecords = newAPIError(kerr.PolicyViolation, "Unable to perform excessively large batch operation. One request can write at most %d "+
	"metadata records, about one for each topic, partition, setting, ACL or user that it changes. Split the change into smaller requests.", maxRecords)

// Shard is the active controller. It implements coordinator.Shard and coordinator.CommitListener.
// Only coordinator.Runtime calls it.
//
// A request handler validates the request against the current state, and returns metadata records and a
// response. The runtime appends the records and passes them to Replay. Once they are committed, OnCommitted
// publishes a new Image and the runtime sends the response.
//
// The embedded metadataReplayer holds the replicated state, and only Replay changes that state. The
// other fields are local to this process: broker sessions, and images whose records are not
// committed yet.
type Shard struct {
	*metadataReplayer
	cfg           Config
	sessions      map[int32]*brokerSession      // By broker id.
	registrations map[int32]pendingRegistration // By broker id.
	recoveries    map[partitionKey]*recovery
	tokenIDs      map[[sha256.Size]byte]string // See tokenIDsByHMAC.
	committed     int64                        // The offset after the last committed record.
	permitWatch   permitWatch
	// hasReachedBroker is true if a broker has accepted a probe of this controller.
	hasReachedBroker bool

	waiting   []uncommittedMetadataImage // Uncommitted images, by offset.
	imageEnd  int64                      // The log end offset when the newest image was created.
	published int64                      // The offset of the last published image; -1 if none.
}

var (
	_ coordinator.Shard          = (*Shard)(nil)
	_ coordinator.CommitListener = (*Shard)(nil)
)

// uncommittedMetadataImage is a version of the cluster metadata that is not published yet, because its records
// are not committed.
type uncommittedMetadataImage struct {
	end     int64
	state   clusterState
	changes *deltaBuilder
}

// New returns a controller with empty state.
func New(cfg Config) *Shard {
	cfg = cfg.withDefaults()
	return &Shard{
		metadataReplayer: newMetadataReplayer(cfg.Supported),
		cfg:              cfg,
		sessions:         map[int32]*brokerSession{},
		registrations:    map[int32]pendingRegistration{},
		recoveries:       map[partitionKey]*recovery{},
		published:        -1,
	}
}

// handlerContext is the context for handling one request or one timer. It also collects the timers
// and messages of the handler.
type handlerContext struct {
	coordinator.CallContext
	describable    func(topic string) bool
	allowMutations func(partitions int) bool
	resolvedHosts  map[string]bool
	principal      string
	local          bool
	connection     uint64

	newReplicas map[int32]int64 // By broker; see reserveReplicas.
	newTopics   []string        // The topics that this request has created so far.

	timers    []coordinator.TimerUpdate
	sends     []any
	immediate bool // See coordinator.Reply.
}

func (st *handlerContext) setTimer(key any, at time.Time) {
	st.timers = append(st.timers, coordinator.TimerUpdate{Key: key, At: at})
}

// Step implements coordinator.Shard. It handles one input: a ClientRequest, a ConnectionClosed or a
// ProbeResult.
func (s *Shard) Step(call coordinator.CallContext, id coordinator.RequestID, in any) coordinator.Effects {
	s.queueImageUntilCommitted()
	req, ok := in.(ClientRequest)
	if !ok {
		return s.stepEvidence(call, id, in)
	}
	if s.level == 0 {
		// The bootstrap records could not be appended to the log yet. A timer retries the
		// append.
		return coordinator.Effects{Replies: []coordinator.Reply{{To: id, Err: coordinator.ErrLoading}}}
	}
	if req.Login != nil && s.isRevoked(req.Login) {
		return coordinator.Effects{Replies: []coordinator.Reply{{To: id, Err: ErrLoginRevoked}}}
	}
	st := &handlerContext{CallContext: call, describable: req.Describable, allowMutations: req.AllowMutations, principal: req.Principal, local: req.Local}
	st.connection, st.resolvedHosts = req.Connection, req.ResolvedHosts
	var recs []metadata.Record
	var replies []coordinator.Reply
	if r, ok := req.Body.(*kmsg.BrokerRegistrationRequest); ok {
		recs, replies = s.startOrResumeRegistration(st, pendingRegistration{id, r, req.Local})
	} else {
		var resp kmsg.Response
		recs, resp = s.handleRequest(st, req.Body)
		replies = []coordinator.Reply{{To: id, Body: resp, Immediate: st.immediate}}
	}
	eff := s.effectsFromRecordsAndTimers(st, recs)
	eff.Replies = replies
	return eff
}

// stepEvidence handles evidence of whether a broker is alive: a closed connection or the result of a probe. It
// writes no records, but may set the timers that fence the broker early.
func (s *Shard) stepEvidence(call coordinator.CallContext, id coordinator.RequestID, in any) coordinator.Effects {
	st := &handlerContext{CallContext: call}
	switch in := in.(type) {
	case ConnectionClosed:
		s.onConnectionClosed(st, in)
	case ProbeResult:
		s.onProbeResult(st, in)
	default:
		panic(fmt.Sprintf("BUG: the controller was given a %T", in))
	}
	return coordinator.Effects{Timers: st.timers, Sends: st.sends, Replies: []coordinator.Reply{{To: id, Immediate: true}}}
}

// handleRequest returns the response to a request, and the records that must be committed before
// it is sent.
func (s *Shard) handleRequest(st *handlerContext, body kmsg.Request) ([]metadata.Record, kmsg.Response) {
	switch req := body.(type) {
	case *kmsg.CreateTopicsRequest:
		return asKmsgResponse(s.createTopics(st, req))
	case *kmsg.DeleteTopicsRequest:
		return asKmsgResponse(s.deleteTopics(st, req))
	case *kmsg.CreatePartitionsRequest:
		return asKmsgResponse(s.createPartitions(st, req))
	case *kmsg.AlterConfigsRequest:
		return asKmsgResponse(s.alterConfigs(st, req))
	case *kmsg.IncrementalAlterConfigsRequest:
		return asKmsgResponse(s.incrementalAlterConfigs(st, req))
	case *kmsg.UpdateFeaturesRequest:
		return asKmsgResponse(s.updateFeatures(st, req))
	case *kmsg.ElectLeadersRequest:
		return asKmsgResponse(s.handleElectLeaders(st, req))
	case *kmsg.AlterPartitionAssignmentsRequest:
		return asKmsgResponse(s.alterPartitionReassignments(st, req))
	case *kmsg.ListPartitionReassignmentsRequest:
		return asKmsgResponse(s.listReassignments(st, req))
	case *kmsg.CreateACLsRequest:
		return asKmsgResponse(s.createACLs(st, req))
	case *kmsg.DeleteACLsRequest:
		return asKmsgResponse(s.deleteACLs(req))
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		return asKmsgResponse(s.alterSCRAMCredentials(req))
	case *kmsg.AlterClientQuotasRequest:
		return asKmsgResponse(s.alterClientQuotas(st, req))
	case *kmsg.CreateDelegationTokenRequest:
		return asKmsgResponse(s.createDelegationToken(st, req))
	case *kmsg.RenewDelegationTokenRequest:
		return asKmsgResponse(s.renewDelegationToken(st, req))
	case *kmsg.ExpireDelegationTokenRequest:
		return asKmsgResponse(s.expireDelegationToken(st, req))
	case *kmsg.BrokerHeartbeatRequest:
		return asKmsgResponse(s.handleBrokerHeartbeat(st, req))
	case *kmsg.UnregisterBrokerRequest:
		return asKmsgResponse(s.unregisterBroker(st, req))
	case *kmsg.UnregisterControllerRequest:
		return asKmsgResponse(s.unregisterController(req))
	case *kmsg.ControllerRegistrationRequest:
		return asKmsgResponse(s.registerController(st, req))
	case *kmsg.AllocateProducerIDsRequest:
		return asKmsgResponse(s.allocateProducerIDs(st, req))
	case *kmsg.AlterPartitionRequest:
		return asKmsgResponse(s.alterPartition(st, req))
	case *kmsg.AssignReplicasToDirsRequest:
		return asKmsgResponse(s.assignReplicasToDirs(st, req))
	}
	panic(fmt.Sprintf("BUG: the controller does not serve %T", body))
}

// asKmsgResponse converts a response to the interface kmsg.Response.
func asKmsgResponse[R kmsg.Response](recs []metadata.Record, resp R) ([]metadata.Record, kmsg.Response) {
	return recs, resp
}

// effectsFromRecordsAndTimers returns instructions for the coordinator runtime: append the given records to the
// metadata log, set the timers in st.timers, and send the messages in st.sends.
func (s *Shard) effectsFromRecordsAndTimers(st *handlerContext, recs []metadata.Record) coordinator.Effects {
	eff := coordinator.Effects{Timers: st.timers, Sends: st.sends}
	for _, r := range recs {
		eff.Records = append(eff.Records, coordinator.Record{Value: metadata.EncodeRecord(r, s.level.RecordVersion(r))})
	}
	return eff
}

// OnAppendRejected implements coordinator.Shard.
func (s *Shard) OnAppendRejected(call coordinator.CallContext, id coordinator.RequestID, in any, err error) coordinator.Effects {
	if id == 0 {
		if in == nil {
			in = activationTimerKey{} // The rejected records are the activation records from OnLoaded.
		}
		// The log rejected the records that a timer produced. Retry by firing the timer again
		// in one second.
		return coordinator.Effects{Timers: []coordinator.TimerUpdate{{Key: in, At: call.Now.Add(time.Second)}}}
	}
	if req, ok := in.(ClientRequest).Body.(*kmsg.BrokerRegistrationRequest); ok {
		delete(s.registrations, req.BrokerID)
	}
	return coordinator.Effects{Replies: []coordinator.Reply{{To: id, Err: err}}}
}

// Keys of the controller's timers. More timer keys are declared beside their handlers.
type (
	activationTimerKey      struct{} // Retries the activation records after the log rejected them.
	leaderBalanceTimerKey   struct{}
	uncleanElectionTimerKey struct{}
)

// OnTimer implements coordinator.Shard.
func (s *Shard) OnTimer(call coordinator.CallContext, key any) coordinator.Effects {
	s.queueImageUntilCommitted()
	st := &handlerContext{CallContext: call}
	var recs []metadata.Record
	var replies []coordinator.Reply
	switch key := key.(type) {
	case sessionTimerKey:
		recs = s.fenceIfSessionEnded(st, key)
	case probeTimerKey:
		s.probeIfSuspected(st, key.id)
	case activationTimerKey:
		recs = s.controllerActivationRecords()
	case electionTimerKey:
		recs = s.electMissingLeaders(st)
	case youngTopicsTimerKey:
		recs = s.fitYoungTopics(st)
	case registrationTimerKey:
		if j, ok := s.registrations[key.id]; ok {
			recs, replies = s.startOrResumeRegistration(st, j)
		}
	case leaderBalanceTimerKey:
		st.setTimer(key, call.Now.Add(s.cfg.BalanceInterval))
		recs = s.electPreferredLeaders()
	case uncleanElectionTimerKey:
		st.setTimer(key, call.Now.Add(s.cfg.UncleanInterval))
		recs = s.electUncleanLeaders()
	case tokenExpiryTimerKey:
		recs = s.removeExpiredTokens(st)
	case permitTimerKey:
		recs = s.deleteEndedPermit(st)
	case throttleTimerKey:
		recs = s.deleteTemporaryThrottles(st)
	default:
		panic(fmt.Sprintf("BUG: the controller has no timer %T", key))
	}
	eff := s.effectsFromRecordsAndTimers(st, recs)
	eff.Replies = replies
	return eff
}

// Replay implements coordinator.Shard.
func (s *Shard) Replay(at coordinator.RecordMetadata, r coordinator.Record) error {
	return s.replay(at.Offset, r.Value)
}

// ReplayTxnMarker implements coordinator.Shard. The metadata log has no transaction markers.
func (s *Shard) ReplayTxnMarker(int64, int16, bool) {}

// OnLoaded implements coordinator.Shard. If the log is empty, it writes the bootstrap records.
func (s *Shard) OnLoaded(call coordinator.CallContext) coordinator.Effects {
	st := &handlerContext{CallContext: call}
	s.startSessions(st)
	s.reviewYoungTopics(st)
	if s.cfg.BalanceInterval > 0 {
		st.setTimer(leaderBalanceTimerKey{}, call.Now.Add(s.cfg.BalanceInterval))
	}
	if s.cfg.UncleanInterval > 0 {
		st.setTimer(uncleanElectionTimerKey{}, call.Now.Add(s.cfg.UncleanInterval))
	}
	if len(s.temporaryThrottles()) > 0 {
		st.setTimer(throttleTimerKey{}, call.Now.Add(throttleGrace))
	}
	if _, isHeld := s.permit(); isHeld {
		s.startPermitWatch(st)
	}
	if s.cfg.Tokens.Secret != "" {
		st.setTimer(tokenExpiryTimerKey{}, call.Now.Add(s.cfg.Tokens.CheckInterval))
	}
	return s.effectsFromRecordsAndTimers(st, s.controllerActivationRecords())
}

// queueImageUntilCommitted takes a read-only copy of the cluster metadata and queues it for
// publishing. It does nothing if the metadata is unchanged or a metadata transaction is open. It
// runs before each request or timer, so there is one copy for each batch in the log.
func (s *Shard) queueImageUntilCommitted() {
	if s.cfg.Publish == nil || s.end == s.imageEnd || s.before != nil {
		return
	}
	s.waiting = append(s.waiting, uncommittedMetadataImage{s.end, s.metadataReplayer.readOnlyCopy(), s.changes})
	s.changes = newDeltaBuilder()
	s.imageEnd = s.end
}

// OnCommitted implements coordinator.CommitListener.
func (s *Shard) OnCommitted(committed int64) {
	s.committed = committed
	s.queueImageUntilCommitted()
	n := 0
	for n < len(s.waiting) && s.waiting[n].end <= committed {
		n++
	}
	if n == 0 {
		return
	}
	// Publish only the newest committed metadata image. Merge the changes of the older, skipped images
	// into its list of changes.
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
		offset = committed // The remaining records are control records, which do not change the state.
	}
	im := s.newImage(offset, newest.state)
	im.delta = all.build(s.published, &im.state)
	s.published = im.Offset
	s.cfg.Publish(im)
}

func (s *Shard) newImage(offset int64, st clusterState) *Image {
	id, epoch := s.cfg.Leader()
	return &Image{Offset: offset, Epoch: epoch, ClusterID: s.cfg.ClusterID, controller: id, state: st}
}

// Image returns a read-only snapshot of the cluster metadata, including uncommitted changes,
// labeled with the given offset and epoch. It takes constant time regardless of the cluster size.
// The snapshot is marked as a full update (MetadataDelta.Full).
func (s *Shard) Image(offset int64, epoch int32) *Image {
	im := s.newImage(offset, s.metadataReplayer.readOnlyCopy())
	im.Epoch = epoch
	im.delta = &MetadataDelta{Since: -1, Full: true}
	return im
}
