package replica

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// ApplyMetadataImage updates this broker's replicas to match a metadata image. It creates the
// replicas that are assigned to this broker, and makes each one a leader or a follower. It deletes
// the replicas that are no longer assigned. cfg returns a topic's configuration in this image.
//
// If the image is older than the last applied image, ApplyMetadataImage changes nothing and returns
// *StaleMetadataImageError. Any other error is logged and affects only individual partitions, which
// are then offline.
func (m *Manager) ApplyMetadataImage(im *controller.Image, cfg func(topic string) TopicConfig) error {
	m.apply.Lock()
	defer m.apply.Unlock()
	now := time.Now()
	a := &metadataImageApplier{m: m, im: im, cfg: cfg, now: now, configs: map[string]*TopicConfig{}}
	if im.Offset < m.apply.offset {
		return &StaleMetadataImageError{Offset: im.Offset, Applied: m.apply.offset}
	}
	d := im.DeltaFromPreviousImage()
	isFull := d == nil || d.Full || d.Since != m.apply.offset
	if isFull || d.ChangesLosses() { // Before the roles, so that a new leader knows what the old one has lost.
		m.opt.losses.stored.Store(new(im.Losses()))
	}
	m.isOnlyBroker.Store(hasOneBroker(im))
	if isFull {
		a.applyFullImage()
	} else {
		a.applyDelta(d)
	}
	m.apply.offset, m.apply.image, m.start.replicas = im.Offset, im, nil
	m.start.isOver.Store(true)
	a.logLostRecords()
	if a.hasNewReports && m.opt.ReportLogs != nil {
		m.opt.ReportLogs()
	}
	return errors.Join(a.errs...)
}

func hasOneBroker(im *controller.Image) bool {
	brokers := 0
	for range im.Brokers() {
		if brokers++; brokers > 1 {
			break
		}
	}
	return brokers == 1
}

// applyFullImage applies the whole metadata image, not only the changes since the previous image. It
// is used at startup and when this broker has skipped an image.
func (a *metadataImageApplier) applyFullImage() {
	a.applyBrokerRegistrations()
	a.unseen = true
	a.m.table.Range(func(name, _ any) bool {
		if t, ok := a.im.Topic(name.(string)); ok {
			a.removeDeletedTopic(t.Name, t.ID)
		} else {
			a.removeDeletedTopic(name.(string), kafkaid.ID{})
		}
		return true
	})
	a.unseen = false
	for t := range a.im.Topics() {
		a.reconcileTopicReplicas(t)
	}
	for p := range a.m.Partitions() {
		a.updatePartitionConfig(p)
	}
}

// applyDelta applies changes in the cluster metadata to this broker's replicas.
func (a *metadataImageApplier) applyDelta(d *controller.MetadataDelta) {
	if len(d.Brokers) > 0 {
		a.applyBrokerRegistrations()
	}
	for _, t := range d.Deleted {
		a.removeDeletedTopic(t.Name, kafkaid.ID{}) // If the topic was created again, d.Created has it.
	}
	for _, t := range d.Created {
		a.reconcileTopicReplicas(t)
	}
	for _, t := range d.Changed {
		if len(d.Brokers) > 0 || !a.applyChangedRoles(t) {
			a.reconcileTopicReplicas(t)
		}
	}
	if d.Features { // A new metadata.version may bring directories.
		for t := range a.im.Topics() {
			a.reconcileTopicReplicas(t)
		}
	}
	if len(d.Brokers) > 0 { // A directory can fail or return without a change of its partitions.
		for p := range a.m.Partitions() {
			if a.leads(p.assigned) && !slices.Equal(p.offlineReplicas, a.offlineFollowers(p.assigned)) {
				a.becomeLeaderOrFollower(p, p.assigned)
			}
		}
	}
	a.applyConfigChanges(d.Configs)
}

// topicConfig returns a topic's configuration. All partitions of the topic share it.
func (a *metadataImageApplier) topicConfig(topic string) *TopicConfig {
	cfg := a.configs[topic]
	if cfg == nil {
		cfg = new(TopicConfig)
		*cfg = a.cfg(topic)
		a.configs[topic] = cfg
	}
	return cfg
}

// applyConfigChanges applies changed topic and broker settings to the partitions. A change of a
// broker setting updates all partitions, because broker settings are the defaults for topic settings.
func (a *metadataImageApplier) applyConfigChanges(changed []controller.ConfigResource) {
	if slices.ContainsFunc(changed, func(r controller.ConfigResource) bool { return r.Kind == controller.KindBroker }) {
		for p := range a.m.Partitions() {
			a.updatePartitionConfig(p)
		}
		return
	}
	for _, r := range changed {
		if r.Kind == controller.KindTopic {
			for _, p := range a.localPartitionsOfTopic(r.Name) {
				a.updatePartitionConfig(p)
			}
		}
	}
}

func (a *metadataImageApplier) updatePartitionConfig(p *Partition) {
	a.updateMirrorLink(p)
	if cfg := a.topicConfig(p.topic); *cfg != p.Config() {
		p.setConfig(a.now, cfg)
	}
}

// applyBrokerRegistrations tells the leaders which brokers are alive. A follower does not need to know,
// and learns it when it becomes the leader.
func (a *metadataImageApplier) applyBrokerRegistrations() {
	var all state.RegisteredBrokers
	for b := range a.im.Brokers() {
		all = append(all, state.BrokerRegistration{ID: b.ID, Epoch: b.Epoch, Fenced: b.Fenced, ShuttingDown: b.ShuttingDown})
	}
	a.m.apply.brokers = all
	for p := range a.m.Partitions() {
		if a.leads(p.assigned) {
			p.stepStateMachine(a.now, all)
		}
	}
}

// removeDeletedTopic removes the local replicas that have the given topic name but not the given
// topic id. Such replicas belong to a deleted topic.
func (a *metadataImageApplier) removeDeletedTopic(topic string, id kafkaid.ID) {
	if h, ok := a.m.table.Load(topic); !ok || !h.(*topicReplicas).hasTopicIDMismatch(id) {
		return
	}
	next := a.m.cloneTopicReplicas(topic)
	var gone []*Partition
	for _, p := range a.localPartitionsOfTopic(topic) {
		if p.id != id {
			gone = append(gone, a.removeReplica(next, p))
		}
	}
	maps.DeleteFunc(next.broken, func(_ int32, off *OfflineError) bool { return off.id != id })
	a.m.setTopicReplicas(topic, next)
	a.m.leaderless.forgetTopic(topic)
	a.deleteLogs(gone)
}

// reconcileTopicReplicas creates and removes this broker's replicas of a topic to match the metadata. It then
// makes each replica a leader or a follower.
func (a *metadataImageApplier) reconcileTopicReplicas(t *controller.Topic) {
	a.removeDeletedTopic(t.Name, t.ID)
	next := a.m.cloneTopicReplicas(t.Name)
	var gone, overruled []*Partition
	for _, want := range t.Partitions {
		have := next.partitions.at(want.ID)
		switch assigned := slices.Contains(want.Replicas, a.m.opt.NodeID); {
		case !assigned && have != nil && have.mayHaveOverruledRecords(want):
			overruled = append(overruled, a.removeReplica(next, have))
		case !assigned && have != nil:
			gone = append(gone, a.removeReplica(next, have))
		case !assigned:
			delete(next.broken, want.ID)
		case have == nil && next.broken[want.ID] == nil:
			a.openReplica(next, t, want.ID)
		}
	}
	a.m.setTopicReplicas(t.Name, next)
	a.deleteLogs(gone)
	for _, p := range overruled {
		a.keepLogAsStray(p, "partition directory renamed as stray; the replica was reassigned, and may have records that an unclean election discarded")
	}
	for _, want := range t.Partitions {
		if p := next.partitions.at(want.ID); p != nil {
			a.becomeLeaderOrFollower(p, want)
		} else if offline := next.broken[want.ID]; offline != nil {
			a.handleUnopenedReplica(want, offline)
		}
		a.noteLeader(t, want)
	}
}

// applyChangedRoles is reconcileTopicReplicas for the usual change, of the leaders or ISRs of a few partitions. It looks
// only at these. It does nothing and returns false if a replica comes or goes, or if one could not be opened.
func (a *metadataImageApplier) applyChangedRoles(t *controller.Topic) bool {
	was, existed := a.m.apply.image.TopicByID(t.ID)
	h, isHere := a.m.table.Load(t.Name)
	if !existed || !isHere || len(was.Partitions) != len(t.Partitions) || len(h.(*topicReplicas).broken) > 0 {
		return false
	}
	here := h.(*topicReplicas).partitions
	var changed []*controller.Partition
	for i, want := range t.Partitions {
		if want == was.Partitions[i] { // Images share the partitions that have not changed.
			continue
		}
		if slices.Contains(want.Replicas, a.m.opt.NodeID) != (here.at(want.ID) != nil) {
			return false
		}
		changed = append(changed, want)
	}
	for _, want := range changed {
		if p := here.at(want.ID); p != nil {
			a.becomeLeaderOrFollower(p, want)
		}
		a.noteLeader(t, want)
	}
	return true
}

// becomeLeaderOrFollower makes the replica a leader or a follower, as the metadata requires. It calls
// Options.Leadership when this broker starts or stops leading in a leader epoch.
func (a *metadataImageApplier) becomeLeaderOrFollower(p *Partition, want *controller.Partition) {
	dir, offline := a.directoryOf(p, want), a.offlineFollowers(want)
	if p.assigned == want && p.directory == dir && slices.Equal(p.offlineReplicas, offline) {
		return // This partition is unchanged.
	}
	if a.leads(want) {
		a.updateMirrorLink(p)
	}
	if a.leads(want) && !a.leads(p.assigned) {
		p.stepStateMachine(a.now, a.m.apply.brokers)
	}
	p.stepStateMachine(a.now, state.AssignmentChanged{Was: p.assigned, Next: want})
	p.assigned, p.directory, p.offlineReplicas = want, dir, offline
	if set := a.m.dirs; len(set.Dirs) > 1 {
		var named *logdir.Dir
		if dir == state.DirHere {
			named = set.Dirs[set.IndexOf(a.m.namedDirID(a.im, want))]
		}
		p.setNamedDir(named)
	}
	before := p.LeaderAndISR()
	p.stepStateMachine(a.now, state.PartitionMetadataReceived{
		Leader: want.Leader, LeaderEpoch: want.LeaderEpoch, PartitionEpoch: want.PartitionEpoch,
		Replicas: want.Replicas, ISR: want.ISR, Adding: want.Adding, ELR: want.ELR,
		Directory: dir, Offline: offline, Unclean: want.Recovering, LastUncleanEpoch: want.LastUncleanEpoch(), Substitute: a.hasSubstitute(want),
	})
	a.noteLostRecords(p, want)
	after := p.LeaderAndISR()
	if before.Role == after.Role && before.LeaderEpoch == after.LeaderEpoch {
		return
	}
	if before.Role == state.Leader {
		a.m.opt.Leadership(LeadershipChange{Partition: p, Epoch: before.LeaderEpoch})
	}
	if after.Role == state.Leader {
		a.m.opt.Leadership(LeadershipChange{Partition: p, Epoch: after.LeaderEpoch, Leads: true})
	}
}

// openReplica creates a replica. It uses the partition's log on disk, or creates a new log if there
// is none. If that fails, the partition is offline until the broker restarts.
func (a *metadataImageApplier) openReplica(into *topicReplicas, t *controller.Topic, n int32) {
	cfg := a.topicConfig(t.Name)
	log, err := a.getOrCreateLog(t, n, cfg.Log)
	if err == nil {
		err = checkEnd(log, t.Partitions[n])
	}
	if err != nil {
		off := &OfflineError{Topic: t.Name, Partition: n, Err: err, id: t.ID}
		if !errors.Is(err, errHeld) && !isErrorOfType[*logdir.OfflineError](err) { // The directory has its own message.
			a.recordOfflineError("partition could not be opened, it is offline until restart", off)
		}
		into.broken[n] = off
		return
	}
	p := newPartition(a.m.opt.NodeID, log, cfg, into.traffic, &a.m.opt)
	found := a.found(logstore.PartitionDir{Topic: t.Name, Partition: n})
	p.keptAtStart = log.Store().HasKeptAllWrites()
	p.stepStateMachine(a.now, state.LogOpened{
		MayBeShort: a.m.apply.offset < 0 && mayHaveLostAtStart(p, found), IsOnlyUnverified: found.unverified && !found.lost,
	})
	if found.lost || found.unverified {
		p.stepStateMachine(a.now, state.RecordsLost{All: a.isGone(found, log, cfg)})
	}
	if found.trusted {
		p.trustedDir = a.m.namedDirID(a.im, t.Partitions[n])
	}
	if found.moveTo != nil {
		a.m.opt.Moves.Resume(p, found.moveTo, found.earlier)
	}
	if log.LostEnd() {
		p.stepStateMachine(a.now, state.RecordsLost{})
	}
	// An older copy of the disk may have records that a salvage has given up since. No fetch would show that.
	if found.lost && slices.ContainsFunc(p.StoredLosses(), func(l logreport.Loss) bool { return l.From < log.EndOffset() }) {
		log.Store().MarkUnverified(log)
	}
	if log.Store().IsUnverified(log) {
		p.stepStateMachine(a.now, state.LogUnverified{})
	}
	p.ReportCorruption(a.now)
	into.partitions.set(n, p)
}

// removeReplica stops serving p and removes it from the given set of replicas. The caller must store
// the updated set with setTopicReplicas, and then pass p to deleteLogs.
func (a *metadataImageApplier) removeReplica(from *topicReplicas, p *Partition) *Partition {
	a.m.stopReplica(a.now, p, true)
	from.partitions[p.number] = nil
	return p
}

// deleteLogs removes the logs of partitions that have already been removed from the Manager's
// lookup table.
func (a *metadataImageApplier) deleteLogs(gone []*Partition) {
	for _, p := range gone {
		if a.unseen {
			a.keepLogAsStray(p, "partition directory renamed as stray, because its topic is no longer in the metadata")
		} else {
			a.checkRemoval(p, p.log.Store().DeleteLog(p.log))
		}
	}
}

// keepLogAsStray is deleteLogs for one log whose files must stay, in a directory with the suffix "-stray".
func (a *metadataImageApplier) keepLogAsStray(p *Partition, message string) {
	a.m.logger.Warn(message, slog.String("topic", p.topic), slog.Int("partition", int(p.number)), slog.String("dir", p.log.Dir())) //nolint:sloglint // The callers' messages are literals.
	a.checkRemoval(p, p.log.Store().MarkLogAsStray(p.log))
}

func (a *metadataImageApplier) checkRemoval(p *Partition, err error) {
	if err != nil && p.Dir().Err() == nil { // On an offline disk, a later start renames it as stray.
		a.recordOfflineError("log of a deleted partition could not be removed", &OfflineError{Topic: p.topic, Partition: p.number, Err: err, id: p.id})
	}
}

func (p *Partition) mayHaveOverruledRecords(now *controller.Partition) bool {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.owner.state.MayHaveOverruledRecords(now.LastUncleanEpoch())
}

func (a *metadataImageApplier) recordOfflineError(message string, off *OfflineError) {
	a.errs = append(a.errs, off)
	a.m.logger.Error(message, slog.String("topic", off.Topic), slog.Int("partition", int(off.Partition)), //nolint:sloglint // The callers' messages are literals.
		slog.Any("err", off.Err), runbook.DiskFailed.Attr())
}

// hasSubstitute reports whether another in-sync replica of p could take over from this broker.
func (a *metadataImageApplier) hasSubstitute(p *controller.Partition) bool {
	return p.Leader == a.m.opt.NodeID && slices.ContainsFunc(p.ISR, func(id int32) bool { return id != p.Leader && a.im.IsReplicaDirOnline(p, id) })
}

// checkEnd truncates the corrupt end of a log before it becomes a replica. The leader has those records, or they were never committed.
func checkEnd(log *logstore.Log, p *controller.Partition) error {
	if len(p.Replicas) == 1 {
		return nil // Only a salvage may give its records up.
	}
	return log.CheckEnd()
}
