package tables

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A row never changes. So this file decides when the answers of a registry count: whether its ids are those of a
// topic, and whether a schema that it lacks may still come.

const (
	// sightLifetime bounds the requests for the state of a mirror, whose answers list all its partitions.
	sightLifetime = 2 * time.Second
	// otherRegistryLag is how far a registry may lag of which the broker knows nothing.
	otherRegistryLag = time.Minute
	// maxWaits bounds what deleted topics leave behind.
	maxWaits = 100_000
)

// registryState is what holds for the answers that a registry gives from now on.
type registryState struct {
	id     [16]byte // Of its topic, if it is the cluster's own.
	source string   // Of the mirror of that topic, if any.
	// completeAt is a time of which the registry has all schemas. It is zero if there is none.
	completeAt time.Time
}

// mirrorSight is the report on the mirror of the registry's topic.
type mirrorSight struct {
	mirrorstate.Partition

	askedAt time.Time
}

type partitionKey struct {
	topic     [16]byte
	partition int32
}

// A wait says that the records below an offset were there at a time, so their schemas were registered by then.
type wait struct {
	below       int64
	leaderEpoch int32 // Another leader may have other records there.
	at          time.Time
}

// checkRegistry returns an error unless an id means in the registry what it means in the records of a topic.
func (s *schemaSource) checkRegistry(ctx context.Context, topic string) (r registryState, _ error) {
	if !s.isOwn {
		return registryState{completeAt: time.Now().Add(-otherRegistryLag)}, nil
	}
	m, name := s.node.Metadata(), s.node.Settings(config.RegistryTopic)
	own, ok := m.Topic(name)
	if !ok { // An empty registry denies each id. If the producers use another one, all rows would be errors for ever.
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
	p := s.seeMirror(ctx, name, link, own.Partitions[0].Broker)
	if p.SyncedAgo != mirrorstate.Unknown {
		r.completeAt = p.askedAt.Add(-p.SyncedAgo)
	}
	if isCompared := p.Proven || p.ConfirmedAgo != mirrorstate.Unknown; ofRecords.IsSet() && (!isCompared || p.Reason.NeedsOperator()) {
		return r, fmt.Errorf("the mirror of the topic %s is not known to agree with its source (%s), so ids may mean other schemas here; see: moldau mirror status",
			name, cmp.Or(p.Reason, mirrorstate.Starting))
	}
	return r, nil
}

// seeMirror asks the leader of the registry's topic, unless it has done so lately.
func (s *schemaSource) seeMirror(ctx context.Context, topic string, link config.MirrorLink, leader int32) mirrorSight {
	key := mirrorstate.Key{Topic: topic, SinceMs: link.SinceMs}
	s.mu.Lock()
	sight := s.mu.mirror
	s.mu.Unlock()
	if sight.Key == key && time.Since(sight.askedAt) < sightLifetime {
		return sight
	}
	sight = mirrorSight{mirrorstate.Partition{Key: key, Reason: mirrorstate.NoLeader, ConfirmedAgo: mirrorstate.Unknown, SyncedAgo: mirrorstate.Unknown}, time.Now()}
	ctx, cancel := context.WithTimeout(ctx, sightLifetime/2)
	defer cancel()
	req := kmsg.NewPtrDescribeClusterRequest()
	mirrorstate.AskField.Put(&req.UnknownTags, mirrorstate.Ask{Source: link.Source})
	if resp, err := s.node.Request(ctx, leader, req); err == nil {
		all, _ := mirrorstate.ReportField.Get(&resp.(*kmsg.DescribeClusterResponse).UnknownTags)
		for _, p := range all {
			if p.Key == key {
				sight.Partition = p
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.mirror = sight
	return sight
}

// awaitLocked returns an error while a schema that the registry lacks may still come. One wait covers all records that
// the partition has, so garbage with many ids delays a table no longer than one id does.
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
