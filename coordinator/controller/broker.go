package controller

import (
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/capacity"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// checkBrokerEpoch returns the registered broker with the given id. It returns STALE_BROKER_EPOCH if
// the broker is not registered or has a different epoch.
func (s *Shard) checkBrokerEpoch(id int32, epoch int64) (*Broker, *APIError) {
	b, ok := s.brokers.Get(id)
	if !ok {
		return nil, newAPIError(kerr.StaleBrokerEpoch, "No broker registration found for broker id %d", id)
	}
	if b.Epoch != epoch {
		return nil, newAPIError(kerr.StaleBrokerEpoch, "Expected broker epoch %d, but got broker epoch %d", b.Epoch, epoch)
	}
	return b, nil
}

// pendingRegistration is a BrokerRegistration request that is not finished yet. Before a restarted
// broker is registered, the controller removes it from all ISRs. This can take several batches of
// records.
type pendingRegistration struct {
	ticket coordinator.RequestID
	req    *kmsg.BrokerRegistrationRequest
	local  bool
}

// registrationTimerKey is the key of the timer that resumes a pending broker registration.
type registrationTimerKey struct{ id int32 }

// startOrResumeRegistration registers a broker. If the changes do not fit into one batch of records, a timer
// resumes the registration later.
func (s *Shard) startOrResumeRegistration(st *handlerContext, j pendingRegistration) ([]metadata.Record, []coordinator.Reply) {
	id := j.req.BrokerID
	var replies []coordinator.Reply
	if other, ok := s.registrations[id]; ok && other.ticket != j.ticket {
		resp := other.req.ResponseKind().(*kmsg.BrokerRegistrationResponse)
		resp.ErrorCode, resp.BrokerEpoch = kerr.DuplicateBrokerRegistration.Code, -1
		replies = append(replies, coordinator.Reply{To: other.ticket, Body: resp})
	}
	st.local = j.local
	recs, resp := s.registerBroker(st, j.req)
	if resp == nil {
		s.registrations[id] = j
		st.setTimer(registrationTimerKey{id}, st.Now)
		return recs, replies
	}
	delete(s.registrations, id)
	return recs, append(replies, coordinator.Reply{To: j.ticket, Body: resp})
}

// registerBroker handles BrokerRegistration. A newly started broker stays fenced until its
// heartbeats show that it has caught up with the metadata log. The new broker epoch is the offset of
// the first returned record.
//
// The response is nil if the broker is still in some ISRs from before its restart. The caller must
// then call registerBroker again.
func (s *Shard) registerBroker(st *handlerContext, req *kmsg.BrokerRegistrationRequest) ([]metadata.Record, *kmsg.BrokerRegistrationResponse) {
	resp := req.ResponseKind().(*kmsg.BrokerRegistrationResponse)
	existing, _ := s.brokers.Get(req.BrokerID)
	refusal := s.checkRegistration(st, existing, req)
	if refusal != nil {
		resp.ErrorCode, resp.BrokerEpoch = refusal.code(), -1
		return nil, resp
	}
	b := &Broker{
		ID: req.BrokerID, Epoch: st.NextOffset, Incarnation: req.IncarnationID,
		Rack: req.Rack, Fenced: true, Features: map[string]FeatureLevelRange{}, Dirs: kafkaid.FromWire(req.LogDirs),
	}
	for _, l := range req.Listeners {
		b.Endpoints = append(b.Endpoints, Endpoint{Listener: l.Name, Host: l.Host, Port: l.Port, Protocol: l.SecurityProtocol})
	}
	for _, f := range req.Features {
		b.Features[f.Name] = FeatureLevelRange{f.MinSupportedVersion, f.MaxSupportedVersion}
	}
	var recs []metadata.Record
	if existing != nil && existing.Incarnation == req.IncarnationID {
		b.Epoch, b.Fenced, b.ShuttingDown = existing.Epoch, existing.Fenced, existing.ShuttingDown
	} else {
		clean := existing != nil && req.Version >= 3 && req.PreviousBrokerEpoch == existing.Epoch
		var done bool
		if recs, done = s.removeRestartedBrokerFromISRs(req.BrokerID, clean); !done {
			return recs, nil
		}
		delete(s.sessions, req.BrokerID)
		st.setTimer(sessionTimerKey{req.BrokerID}, time.Time{})
	}
	resp.BrokerEpoch = b.Epoch
	// Write the registration record after the ISR changes. Then the restarted broker's old process is
	// already out of all ISRs when any broker sees the new registration.
	return append(recs, b.registrationRecord(s.level)), resp
}

// checkRegistration returns the reason why a broker may not register, or nil.
func (s *Shard) checkRegistration(st *handlerContext, existing *Broker, req *kmsg.BrokerRegistrationRequest) *APIError {
	if req.ClusterID != s.cfg.ClusterID {
		return newAPIError(kerr.InconsistentClusterID, "Expected cluster ID %s, but got cluster ID %s", s.cfg.ClusterID, req.ClusterID)
	}
	own := st.local && req.BrokerID == s.cfg.NodeID
	if existing != nil && existing.Incarnation != req.IncarnationID && !own && s.hasSession(st.Now, existing) && !s.isRestartOf(existing, req) {
		return newAPIError(kerr.DuplicateBrokerRegistration, "Another broker is registered with that broker id.")
	}
	if req.IsMigratingZkBroker {
		return newAPIError(kerr.BrokerIDNotRegistered, "Controller does not support registering ZK brokers.")
	}
	if refusal := s.checkBrokerLogDirs(req); refusal != nil {
		return refusal
	}
	if refusal := s.checkWasRestored(existing, req); refusal != nil {
		return refusal
	}
	if refusal := s.checkKnowsMirrors(req); refusal != nil {
		return refusal
	}
	return s.checkBrokerFeatures(req)
}

func (s *Shard) checkBrokerLogDirs(req *kmsg.BrokerRegistrationRequest) *APIError {
	if !s.level.SupportsReplicaLogDirs() {
		return nil
	}
	if len(req.LogDirs) == 0 {
		return newAPIError(kerr.InvalidRegistration, "No directories specified in request")
	}
	for i, dir := range req.LogDirs {
		switch {
		case isReservedDirID(dir):
			return newAPIError(kerr.InvalidRegistration, "Reserved directory ID in request")
		case slices.Contains(req.LogDirs[:i], dir):
			return newAPIError(kerr.InvalidRegistration, "Duplicate directory ID in request")
		}
		for b := range btreeValues(s.brokers) {
			if b.ID != req.BrokerID && slices.Contains(b.Dirs, dir) {
				return newAPIError(kerr.InvalidRegistration, "Broker %d is already registered with directory %x", b.ID, dir)
			}
		}
	}
	return nil
}

// checkBrokerFeatures rejects a broker that does not support a finalized feature level.
func (s *Shard) checkBrokerFeatures(req *kmsg.BrokerRegistrationRequest) *APIError {
	offered := map[string]FeatureLevelRange{}
	for _, f := range req.Features {
		offered[f.Name] = FeatureLevelRange{f.MinSupportedVersion, f.MaxSupportedVersion}
	}
	check := func(name string, level int16) *APIError {
		r := offered[name]
		if r.contains(level) {
			return nil
		}
		return newAPIError(kerr.UnsupportedVersion, "Unable to register because the broker does not support finalized version %d of %s. "+
			"The broker wants a version between %d and %d, inclusive.", level, name, r.Min, r.Max)
	}
	for _, f := range req.Features {
		level := s.featureLevel(f.Name)
		if f.Name == metadata.FeatureKRaftVersion {
			level = s.cfg.KRaftVersion()
		}
		if refusal := check(f.Name, level); refusal != nil {
			return refusal
		}
	}
	if _, ok := offered[metadata.FeatureMetadataVersion]; !ok {
		return newAPIError(kerr.InvalidRegistration, "Request features do not contain '%s'", metadata.FeatureMetadataVersion)
	}
	for name, level := range s.features.Scan {
		if refusal := check(name, level); refusal != nil {
			return refusal
		}
	}
	return check(metadata.FeatureKRaftVersion, s.cfg.KRaftVersion())
}

// brokerLifecycleState is the controller's view of a broker: fenced, unfenced, in controlled
// shutdown, or allowed to stop. Kafka's equivalent is the enum BrokerControlState.
type brokerLifecycleState int8

const (
	controlFenced brokerLifecycleState = iota
	controlUnfenced
	controlShutdown // The broker's leaderships are being moved to other brokers.
	controlStop     // The broker is fenced and may shut down now.
)

// handleBrokerHeartbeat handles BrokerHeartbeat.
func (s *Shard) handleBrokerHeartbeat(st *handlerContext, req *kmsg.BrokerHeartbeatRequest) ([]metadata.Record, *kmsg.BrokerHeartbeatResponse) {
	resp := req.ResponseKind().(*kmsg.BrokerHeartbeatResponse)
	b, refusal := s.checkBrokerEpoch(req.BrokerID, req.BrokerEpoch)
	if refusal != nil {
		resp.ErrorCode, resp.IsFenced = refusal.code(), true
		return nil, resp
	}
	ses := s.sessionForBroker(b)
	ses.contact, ses.deadline, ses.fencing = st.Now, time.Time{}, false
	ses.limit, _ = capacity.Field.Get(&req.UnknownTags)
	s.compareClocks(st, b, req, resp)
	current := s.currentBrokerState(b, ses)
	var recs []metadata.Record
	if s.level.SupportsReplicaLogDirs() {
		recs = s.shrinkISRsForOfflineDirs(b, kafkaid.FromWire(req.OfflineLogDirs))
	}
	// A change of state waits for the next heartbeat. It would not see these records, and could elect a
	// replica in an offline directory.
	next := current
	isAwaited := current == controlFenced && !req.WantShutdown && s.awaitsBroker(st, b)
	if len(recs) == 0 && !isAwaited {
		recs, next = s.changeBrokerState(st, current, s.nextBrokerState(current, b, ses, req), b)
	}
	if next != controlShutdown {
		recs = append(recs, s.reviewMinISR()...)
	}
	ses.offset = req.CurrentMetadataOffset
	s.noteHeartbeat(st, b, b.Fenced && next == controlUnfenced)
	if req.CordonedLogDirs != nil && s.level.RegisterBrokerRecordVersion() >= 4 && !slices.Equal(kafkaid.FromWire(req.CordonedLogDirs), b.Cordoned) {
		recs = append(recs, &metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, CordonedLogDirs: kafkaid.FromWire(req.CordonedLogDirs)})
	}
	switch next {
	case controlShutdown:
		if len(recs) > 0 || ses.shutdown < 0 {
			ses.shutdown = st.NextOffset + int64(len(recs)) - 1
		}
		fallthrough
	case controlUnfenced:
		s.setSessionTimer(st, b)
	default:
		ses.shutdown = -1
		st.setTimer(sessionTimerKey{b.ID}, time.Time{})
	}
	if next == controlStop {
		// The broker shuts down now, so end its session. Otherwise the restarted broker could
		// not register until the session expires.
		ses.contact = time.Time{}
	}
	if len(recs) > 0 {
		ses.changed = st.NextOffset + int64(len(recs))
	}
	// The broker sends its next heartbeat only after this response, so a slow disk must not delay it.
	st.immediate = ses.changed <= s.committed && next != controlStop
	resp.IsCaughtUp = req.CurrentMetadataOffset >= b.registered
	resp.IsFenced = next == controlFenced || next == controlStop
	resp.ShouldShutdown = next == controlStop
	return recs, resp
}

func (s *Shard) currentBrokerState(b *Broker, ses *brokerSession) brokerLifecycleState {
	switch {
	case ses.shutdown >= 0:
		return controlShutdown
	case b.Fenced:
		return controlFenced
	}
	return controlUnfenced
}

// nextBrokerState returns a broker's state after a heartbeat.
func (s *Shard) nextBrokerState(current brokerLifecycleState, b *Broker, ses *brokerSession, req *kmsg.BrokerHeartbeatRequest) brokerLifecycleState {
	switch current {
	case controlFenced:
		switch {
		case req.WantShutdown:
			return controlStop
		case !req.WantFence && req.CurrentMetadataOffset >= b.registered:
			return controlUnfenced
		}
		return controlFenced
	case controlUnfenced:
		switch {
		case req.WantFence && req.WantShutdown:
			return controlStop
		case req.WantFence:
			return controlFenced
		case req.WantShutdown && (s.needsSeveralBatches(b.ID) || s.leadsAnyPartition(b.ID)):
			// Between two batches, only this state keeps the leaders from taking the broker back into their ISRs.
			return controlShutdown
		case req.WantShutdown:
			return controlStop
		}
		return controlUnfenced
	}
	// The broker may shut down once it leads no partition and all other brokers have applied
	// the leader changes.
	if s.leadsAnyPartition(b.ID) || ses.shutdown > s.minBrokerMetadataOffset() {
		return controlShutdown
	}
	return controlStop
}

// changeBrokerState returns at most one batch of records that move a broker from the state "current"
// to the state "next". It also returns the broker's resulting state. If fencing the broker needs more
// batches, the resulting state is still "current".
func (s *Shard) changeBrokerState(st *handlerContext, current, next brokerLifecycleState, b *Broker) ([]metadata.Record, brokerLifecycleState) {
	switch {
	case next == controlShutdown:
		return s.moveLeadersOffBroker(b), next
	case next == current, b.Fenced && next == controlStop:
		return nil, next
	case next == controlUnfenced:
		return s.unfenceBroker(st, b), next
	}
	recs, done := s.fenceBroker(b)
	if !done {
		next = current
	}
	return recs, next
}

// minBrokerMetadataOffset returns the metadata offset that all brokers have applied. It ignores brokers
// that are fenced or shutting down.
func (s *Shard) minBrokerMetadataOffset() int64 {
	lowest := int64(1<<63 - 1)
	for b := range btreeValues(s.brokers) {
		if ses := s.sessionForBroker(b); !b.Fenced && ses.shutdown < 0 {
			lowest = min(lowest, ses.offset)
		}
	}
	return lowest
}

// shrinkISRsForOfflineDirs removes replicas in failed directories from their ISRs.
func (s *Shard) shrinkISRsForOfflineDirs(b *Broker, offline []kafkaid.ID) []metadata.Record {
	online := slices.DeleteFunc(slices.Clone(b.Dirs), func(d kafkaid.ID) bool { return slices.Contains(offline, d) })
	if len(online) == len(b.Dirs) {
		return nil
	}
	u := emptyBrokerStateChange()
	u.remove = b.ID
	recs, done := s.updateLeadersAndISRs(u, func(p *Partition) bool {
		dir, assigned := p.replicaLogDir(b.ID)
		return assigned && slices.Contains(offline, dir) && slices.Contains(b.Dirs, dir)
	})
	if len(online) == 0 || !done {
		// Keep the offline directories in the broker's registration, for one of two reasons:
		//   - All directories are offline. The record cannot store an empty list, and the broker
		//     shuts down anyway.
		//   - Some partitions still need a leader or ISR change. The next heartbeat needs the old
		//     list of directories to find these partitions.
		return recs
	}
	return append(recs, &metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, LogDirs: online})
}

// unregisterBroker handles UnregisterBroker.
func (s *Shard) unregisterBroker(st *handlerContext, req *kmsg.UnregisterBrokerRequest) ([]metadata.Record, *kmsg.UnregisterBrokerResponse) {
	resp := req.ResponseKind().(*kmsg.UnregisterBrokerResponse)
	b, ok := s.brokers.Get(req.BrokerID)
	if !ok {
		refusal := newAPIError(kerr.BrokerIDNotRegistered, "Broker ID %d is not currently registered", req.BrokerID)
		resp.ErrorCode, resp.ErrorMessage = refusal.code(), refusal.messageOrNil()
		return nil, resp
	}
	u := emptyBrokerStateChange()
	u.remove = b.ID
	recs, done := s.updateLeadersAndISRs(u, brokerInISROrELRFilter(b.ID))
	if !done {
		refusal := newAPIError(kerr.PolicyViolation, "Unable to perform excessively large batch operation. Unregistering broker %d would change "+
			"more than %d partitions. Stop the broker, or move its replicas to other brokers, and try again.", b.ID, maxPartitionChanges)
		resp.ErrorCode, resp.ErrorMessage = refusal.code(), refusal.messageOrNil()
		return nil, resp
	}
	st.setTimer(sessionTimerKey{b.ID}, time.Time{})
	// Only a running broker takes changes of its settings. So nobody could end the cordon before the id is used again.
	if own := (ConfigResource{KindBroker, strconv.Itoa(int(b.ID))}); s.resourceConfig(own)[config.CordonedLogDirs] != "" {
		recs = append(recs, &metadata.ConfigRecord{ResourceType: int8(own.Kind), ResourceName: own.Name, Name: config.CordonedLogDirs})
	}
	return append(recs, &metadata.UnregisterBrokerRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch}), resp
}

// registerController handles ControllerRegistration.
func (s *Shard) registerController(st *handlerContext, req *kmsg.ControllerRegistrationRequest) ([]metadata.Record, *kmsg.ControllerRegistrationResponse) {
	resp := req.ResponseKind().(*kmsg.ControllerRegistrationResponse)
	if s.level < metadata.Level37IV0 {
		refusal := newAPIError(kerr.UnsupportedVersion, "The current MetadataVersion is too old to support controller registrations.")
		resp.ErrorCode, resp.ErrorMessage = refusal.code(), refusal.messageOrNil()
		return nil, resp
	}
	r := &metadata.RegisterControllerRecord{ControllerID: req.ControllerID, IncarnationID: req.IncarnationID}
	for _, l := range req.Listeners {
		r.EndPoints = append(r.EndPoints, metadata.Endpoint{Name: l.Name, Host: l.Host, Port: l.Port, SecurityProtocol: l.SecurityProtocol})
	}
	for _, f := range req.Features {
		r.Features = append(r.Features, metadata.SupportedFeatureRange{
			Name: f.Name, MinSupportedVersion: f.MinSupportedVersion, MaxSupportedVersion: f.MaxSupportedVersion,
		})
	}
	s.reviewYoungTopics(st)
	return []metadata.Record{r}, resp
}

// unregisterController handles UnregisterController (KIP-1312).
func (s *Shard) unregisterController(req *kmsg.UnregisterControllerRequest) ([]metadata.Record, *kmsg.UnregisterControllerResponse) {
	resp := req.ResponseKind().(*kmsg.UnregisterControllerResponse)
	var refusal *APIError
	switch _, registered := s.controllers.Get(req.ControllerID); {
	case req.ControllerID == s.cfg.NodeID:
		refusal = newAPIError(kerr.InvalidRequest, "Controller cannot unregister itself while it is active.")
	case s.level < metadata.Level44IV2:
		refusal = newAPIError(kerr.UnsupportedVersion, "The current MetadataVersion is too old to support controller unregistration.")
	case !registered:
		refusal = newAPIError(kerr.ControllerIDNotRegistered, "Controller ID %d is not currently registered.", req.ControllerID)
	default:
		return []metadata.Record{&metadata.UnregisterControllerRecord{ControllerID: req.ControllerID}}, resp
	}
	resp.ErrorCode, resp.ErrorMessage = refusal.code(), refusal.messageOrNil()
	return nil, resp
}

// ProducerIDBlock is the number of producer ids that a broker gets at once.
const ProducerIDBlock = 1000

// allocateProducerIDs handles AllocateProducerIds.
func (s *Shard) allocateProducerIDs(_ *handlerContext, req *kmsg.AllocateProducerIDsRequest) ([]metadata.Record, *kmsg.AllocateProducerIDsResponse) {
	resp := req.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
	if _, refusal := s.checkBrokerEpoch(req.BrokerID, req.BrokerEpoch); refusal != nil {
		resp.ErrorCode = refusal.code()
		return nil, resp
	}
	first := max(s.producerID, s.cfg.FirstProducerID)
	if first > 1<<63-1-ProducerIDBlock {
		resp.ErrorCode = kerr.UnknownServerError.Code // No producer ids are left. Kafka returns the same error.
		return nil, resp
	}
	resp.ProducerIDStart, resp.ProducerIDLen = first, ProducerIDBlock
	return []metadata.Record{&metadata.ProducerIDsRecord{
		BrokerID: req.BrokerID, BrokerEpoch: req.BrokerEpoch, NextProducerID: first + ProducerIDBlock,
	}}, resp
}
