package group

import (
	"encoding/binary"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/coordtest"
)

// ledger is an independent model of the committed offsets. It is built from the records that go into
// the log, so tests can compare the shard's state with it.
type ledger struct {
	committed map[offsetKey]saved
	open      map[int64]map[offsetKey]saved // The offsets of open transactions, by producer id.
}

// saved is a committed offset as the test's model stores it.
type saved struct {
	offset, at         int64 // at is the log offset of the record.
	commitMs, expireMs int64
}

func newLedger() *ledger {
	return &ledger{make(map[offsetKey]saved), make(map[int64]map[offsetKey]saved)}
}

// record applies the record in e to the model, and ignores records that are not offset commits. For a
// tombstone it calls mayForget before it deletes the offset, and returns the error of that call.
func (l *ledger) record(e coordtest.SimulationEvent, mayForget func(k offsetKey, s saved, open bool) error) error {
	if binary.BigEndian.Uint16(e.Record.Key) > keyOffset {
		return nil
	}
	var key kmsg.OffsetCommitKey
	must(key.ReadFrom(e.Record.Key))
	k := offsetKey{key.Group, key.Topic, key.Partition}
	if e.Record.Value == nil {
		err := mayForget(k, l.committed[k], l.isOpen(k))
		delete(l.committed, k)
		for producer := range l.open {
			l.drop(producer, k)
		}
		return err
	}
	v := kmsg.NewOffsetCommitValue()
	must(v.ReadFrom(e.Record.Value))
	s := saved{v.Offset, e.Offset, v.CommitTimestamp, -1}
	if v.Version == offsetExpireVersion {
		s.expireMs = v.ExpireTimestamp
	}
	switch {
	case e.Within == nil:
		l.committed[k] = s
	case l.open[e.Within.ProducerID] == nil:
		l.open[e.Within.ProducerID] = map[offsetKey]saved{k: s}
	default:
		l.open[e.Within.ProducerID][k] = s
	}
	return nil
}

func (l *ledger) drop(producer int64, k offsetKey) {
	if delete(l.open[producer], k); len(l.open[producer]) == 0 {
		delete(l.open, producer)
	}
}

func (l *ledger) isOpen(k offsetKey) bool {
	for _, offsets := range l.open {
		if _, ok := offsets[k]; ok {
			return true
		}
	}
	return false
}

// marker applies a transaction marker to the model: it commits or discards the producer's pending
// offsets.
func (l *ledger) marker(producer int64, commit bool) {
	for k, s := range l.open[producer] {
		if old, ok := l.committed[k]; commit && (!ok || old.at < s.at) {
			l.committed[k] = s
		}
	}
	delete(l.open, producer)
}

// check returns an error if the committed or pending offsets of the shard differ from the model.
func (l *ledger) check(s *Shard) error {
	has := newLedger()
	for id, g := range s.groups {
		for topic, parts := range g.offsets {
			for p, c := range parts {
				has.committed[offsetKey{id, topic, p}] = saved{c.offset, c.at, c.commitMs, c.expireMs}
			}
		}
	}
	for producer, offsets := range s.pending {
		has.open[producer] = make(map[offsetKey]saved)
		for k, c := range offsets {
			has.open[producer][k] = saved{c.offset, c.at, c.commitMs, c.expireMs}
		}
	}
	if !maps.Equal(has.committed, l.committed) {
		return fmt.Errorf("offsets are %v, were committed as %v", has.committed, l.committed)
	}
	if !maps.EqualFunc(has.open, l.open, maps.Equal[map[offsetKey]saved, map[offsetKey]saved]) {
		return fmt.Errorf("offsets of open transactions are %v, were committed as %v", has.open, l.open)
	}
	return nil
}

// fetched returns an error if the topics of an OffsetFetch response disagree with the model. It
// ignores topic ids. The flags say whether the request had RequireStable set, and whether it asked
// for all offsets of the group.
func (l *ledger) fetched(group string, stable, all bool, topics []kmsg.OffsetFetchResponseGroupTopic) error {
	n := 0
	for _, t := range topics {
		for _, p := range t.Partitions {
			k := offsetKey{group, t.Topic, p.Partition}
			s, ok := l.committed[k]
			switch {
			case stable && l.isOpen(k) != (p.ErrorCode != 0), !stable && p.ErrorCode != 0:
				return fmt.Errorf("%v: code %d, open %v", k, p.ErrorCode, l.isOpen(k))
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
	for k := range l.committed {
		if k.group == group {
			of++
		}
	}
	if all && n != of {
		return fmt.Errorf("%d offsets were fetched, %d are committed", n, of)
	}
	return nil
}
