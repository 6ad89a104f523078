package tables

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// A committed row never changes, so a record that is decoded with the wrong schema stays wrong. This file checks whether
// the registry's schema ids mean the same as those in the records, and whether a missing schema may still arrive.

const (
	// mirrorReportLifetime is how long the state of the registry topic's mirror is cached, because a report lists all mirrored partitions.
	mirrorReportLifetime = 2 * time.Second
	// otherRegistryLag is how long we assume that an external schema registry may take until it serves a newly registered schema.
	otherRegistryLag = time.Minute
	// maxWaits limits the entries of schemaSource.mu.waits, because the entries of deleted topics would otherwise stay forever.
	maxWaits = 100_000
)

// registryState says where the schema registry's data comes from, and how up to date it is.
type registryState struct {
	id     kafkaid.ID // The id of the registry's topic, if the registry is the cluster's own.
	source string     // The name of the mirror's source, if that topic is a mirror.
	// completeAt is a time such that the registry has all schemas that were registered before it. It is zero if no such time is known.
	completeAt time.Time
}

// mirrorReport is the cached state of the mirror that copies the registry's topic.
type mirrorReport struct {
	mirrorstate.Partition

	askedAt time.Time
}

type partitionKey struct {
	topic     kafkaid.ID
	partition int32
}

// A wait is a table's wait for a schema that the registry lacks. It records that, at the time at, the partition had all records up
// to the offset below. Their schemas were registered before that time, so a registry that has caught up to that time must have them.
type wait struct {
	below int64
	// leaderEpoch is the epoch in which the offset was seen. Under another leader, these offsets may hold newer records.
	leaderEpoch int32
	at          time.Time
}

// checkRegistry returns an error if a schema id may mean one schema in the registry and another in the topic's records.
func (s *schemaSource) checkRegistry(ctx context.Context, topic string) (r registryState, _ error) {
	if !s.isOwn {
		return registryState{completeAt: time.Now().Add(-otherRegistryLag)}, nil
	}
	m, name := s.node.Metadata(), s.node.Settings(config.RegistryTopic)
	own, ok := m.Topic(name)
	if !ok {
		// Wait while the cluster's registry is empty.
		// The producers probably use another one, and every record would become an error row for good.
		return r, errNoRegistry
	}
	var ofRecords config.MirrorLink
	if t, ok := m.Topic(topic); ok {
		ofRecords = config.ParseMirrorLink(t.Settings(config.Mirror))
	}
	link := config.ParseMirrorLink(own.Settings(config.Mirror))
	if r.id, r.source = own.ID, link.Source; ofRecords.IsSet() && ofRecords.Cluster != link.Cluster {
		return r, fmt.Errorf("the records are mirrored from %s, and the topic %s is not, so their ids may mean other schemas here; mirror it too, or name their registry in %s",
			ofRecords.Source, name, config.TablesRegistry)
	}
	if !link.IsSet() {
		return r, nil
	}
	p := s.readMirror(ctx, name, link, own.Partitions[0].Broker)
	if p.SyncedAgo != mirrorstate.Unknown {
		r.completeAt = p.askedAt.Add(-p.SyncedAgo)
	}
	if isCompared := p.Proven || p.ConfirmedAgo != mirrorstate.Unknown; ofRecords.IsSet() && (!isCompared || p.Reason.NeedsOperator()) {
		return r, fmt.Errorf("the mirror of the topic %s is not known to agree with its source (%s), so ids may mean other schemas here; see: moldau mirror status",
			name, cmp.Or(p.Reason, mirrorstate.Starting))
	}
	return r, nil
}

// readMirror returns the state of the mirror that copies the registry's topic. It asks that topic's leader, unless the cached state is recent.
func (s *schemaSource) readMirror(ctx context.Context, topic string, link config.MirrorLink, leader int32) mirrorReport {
	key := mirrorstate.Key{Topic: topic, SinceMs: link.SinceMs}
	s.mu.Lock()
	report := s.mu.mirror
	s.mu.Unlock()
	if report.Key == key && time.Since(report.askedAt) < mirrorReportLifetime {
		return report
	}
	report = mirrorReport{mirrorstate.Partition{Key: key, Reason: mirrorstate.NoLeader, ConfirmedAgo: mirrorstate.Unknown, SyncedAgo: mirrorstate.Unknown}, time.Now()}
	ctx, cancel := context.WithTimeout(ctx, mirrorReportLifetime/2)
	defer cancel()
	for _, p := range (keeper.KafkaLog{Kafka: s.node.Request}).MirrorReports(ctx, leader, link.Source) {
		if p.Key == key {
			report.Partition = p
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.mirror = report
	return report
}

// awaitLocked decides what happens to a record whose schema the registry lacks. It returns an error while the schema may still
// arrive, as through a mirror, so that the job retries the record later. If it returns nil, the schema counts as missing for good.
//
// One wait covers all records that the partition has when the wait begins. So many unknown ids delay a table no longer than a single
// one.
func (s *schemaSource) awaitLocked(id schemaid.ID, by keeper.Use, r registryState) error {
	if by.Stable == 0 || s.isOwn && r.source == "" {
		return nil
	}
	if s.mu.waits == nil || len(s.mu.waits) > maxWaits {
		s.mu.waits = map[partitionKey]wait{}
	}
	key := partitionKey{by.TopicID, by.Partition}
	if w := s.mu.waits[key]; by.Offset >= w.below || by.LeaderEpoch != w.leaderEpoch {
		s.mu.waits[key] = wait{by.Stable, by.LeaderEpoch, time.Now()}
	}
	switch {
	case r.completeAt.After(s.mu.waits[key].at):
		return nil
	case s.isOwn:
		return fmt.Errorf("the registry lacks the schema %s, and its mirror has not caught up since the record came; see: moldau mirror status %s", id, r.source)
	}
	return fmt.Errorf("the registry lacks the schema %s; if it still does after %v, the records become rows with an error", id, otherRegistryLag)
}
