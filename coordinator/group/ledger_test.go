package group

import (
	"encoding/binary"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// offsetModel is an independent model of the committed offsets. It is built from the records that go into
// the log, so tests can compare the shard's state with it.
type offsetModel struct {
	committed map[offsetKey]modelOffset
	open      map[int64]map[offsetKey]modelOffset // The offsets of open transactions, by producer id.
}

// modelOffset is a committed offset as the test's model stores it.
type modelOffset struct {
	offset, at         int64 // at is the log offset of the record.
	commitMs, expireMs int64
	topicID            kafkaid.ID
}

func newOffsetModel() *offsetModel {
	return &offsetModel{make(map[offsetKey]modelOffset), make(map[int64]map[offsetKey]modelOffset)}
}

// applyRecord applies the record in e to the model, and ignores records that are not offset commits. For a
// tombstone it calls checkOffsetDeletion before it deletes the offset, and returns the error of that call.
func (l *offsetModel) applyRecord(e coordtest.SimulationEvent, mayForget func(k offsetKey, s modelOffset, open bool) error) error {
	if binary.BigEndian.Uint16(e.Record.Key) > keyOffset {
		return nil
	}
	var key kmsg.OffsetCommitKey
	must(key.ReadFrom(e.Record.Key))
	k := offsetKey{key.Group, key.Topic, key.Partition}
	if e.Record.Value == nil {
		err := mayForget(k, l.committed[k], l.hasPendingOffset(k))
		delete(l.committed, k)
		for producer := range l.open {
			l.dropPendingOffset(producer, k)
		}
		return err
	}
	v := kmsg.NewOffsetCommitValue()
	must(v.ReadFrom(e.Record.Value))
	s := modelOffset{v.Offset, e.Offset, v.CommitTimestamp, -1, v.TopicID}
	if v.Version == offsetExpireVersion {
		s.expireMs = v.ExpireTimestamp
	}
	switch {
	case e.Within == nil:
		l.committed[k] = s
	case l.open[e.Within.ProducerID] == nil:
		l.open[e.Within.ProducerID] = map[offsetKey]modelOffset{k: s}
	default:
		l.open[e.Within.ProducerID][k] = s
	}
	return nil
}

func (l *offsetModel) dropPendingOffset(producer int64, k offsetKey) {
	if delete(l.open[producer], k); len(l.open[producer]) == 0 {
		delete(l.open, producer)
	}
}

func (l *offsetModel) hasPendingOffset(k offsetKey) bool {
	for _, offsets := range l.open {
		if _, ok := offsets[k]; ok {
			return true
		}
	}
	return false
}

// applyTxnMarker applies a transaction marker to the model: it commits or discards the producer's pending
// offsets.
func (l *offsetModel) applyTxnMarker(producer int64, commit bool) {
	for k, s := range l.open[producer] {
		if old, ok := l.committed[k]; commit && (!ok || old.at < s.at) {
			l.committed[k] = s
		}
	}
	delete(l.open, producer)
}

// checkShard returns an error if the committed or pending offsets of the shard differ from the model.
func (l *offsetModel) checkShard(s *Shard) error {
	has := newOffsetModel()
	for id, g := range s.groups {
		for p, c := range g.offsets.all() {
			has.committed[offsetKey{id, p.Topic, p.Partition}] = modelOffset{c.offset, c.at, c.commitMs, c.expireMs, c.topicID}
		}
	}
	for producer, offsets := range s.pending {
		has.open[producer] = make(map[offsetKey]modelOffset)
		for k, c := range offsets {
			has.open[producer][k] = modelOffset{c.offset, c.at, c.commitMs, c.expireMs, c.topicID}
		}
	}
	if !maps.Equal(has.committed, l.committed) {
		return fmt.Errorf("offsets are %v, were committed as %v", has.committed, l.committed)
	}
	if !maps.EqualFunc(has.open, l.open, maps.Equal[map[offsetKey]modelOffset, map[offsetKey]modelOffset]) {
		return fmt.Errorf("offsets of open transactions are %v, were committed as %v", has.open, l.open)
	}
	return nil
}

// checkFetchResponse returns an error if the topics of an OffsetFetch response disagree with the model. It
// ignores topic ids. The flags say whether the request had RequireStable set, and whether it asked
// for all offsets of the group.
func (l *offsetModel) checkFetchResponse(group string, stable, all bool, cluster ClusterMetadata, topics []kmsg.OffsetFetchResponseGroupTopic) error {
	n := 0
	for _, t := range topics {
		for _, p := range t.Partitions {
			k := offsetKey{group, t.Topic, p.Partition}
			s, ok := l.committed[k]
			switch {
			case stable && l.hasPendingOffset(k) != (p.ErrorCode != 0), !stable && p.ErrorCode != 0:
				return fmt.Errorf("%v: code %d, open %v", k, p.ErrorCode, l.hasPendingOffset(k))
			case p.ErrorCode != 0:
			case p.Offset != s.offset && ok, p.Offset != -1 && !ok:
				return fmt.Errorf("%v was fetched as %d, committed %v: %+v", k, p.Offset, ok, s)
			}
			if ok {
				n++
			}
		}
	}
	of := 0
	for k, s := range l.committed {
		now, exists := cluster.Topic(k.topic)
		if isOfEarlierTopic := exists && s.topicID != (kafkaid.ID{}) && s.topicID != now.ID; k.group == group && !isOfEarlierTopic {
			of++
		}
	}
	if all && n != of {
		return fmt.Errorf("%d offsets were fetched, %d are committed", n, of)
	}
	return nil
}
