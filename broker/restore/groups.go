package restore

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const offsetsTopic = "__consumer_offsets"

// GroupOffsets returns the offsets that groups had committed for the topic at the restore point, by group and partition. It
// lowers an offset that is beyond the partition's end to that end. It reads all of __consumer_offsets. Call it at most once.
func (t *Topic) GroupOffsets(ctx context.Context) (map[string]map[int32]int64, error) {
	groups := map[string]map[int32]int64{}
	if t.commits == nil {
		return groups, nil
	}
	if err := t.commits.openManifests(ctx); err != nil {
		return nil, err
	}
	for partition := range t.commits.Partitions {
		err := t.commits.ForEachRecord(ctx, partition, func(_, _ int64, r *batch.Record) error { return t.replayCommit(groups, r) })
		if err != nil {
			return nil, fmt.Errorf("%s-%d: %w", offsetsTopic, partition, err)
		}
	}
	return groups, nil
}

// replayCommit updates groups if r, a record of __consumer_offsets, commits or deletes an offset of the topic t.
func (t *Topic) replayCommit(groups map[string]map[int32]int64, r *batch.Record) error {
	const lastOffsetKeyType = 1 // The other types describe groups and their members.
	if len(r.Key) < 2 || binary.BigEndian.Uint16(r.Key) > lastOffsetKeyType {
		return nil
	}
	var key kmsg.OffsetCommitKey
	if err := key.ReadFrom(r.Key); err != nil || key.Topic != t.name || key.Partition < 0 || key.Partition >= t.Partitions {
		return err
	}
	value := kmsg.OffsetCommitValue{Offset: -1}
	if r.Value != nil {
		if err := value.ReadFrom(r.Value); err != nil {
			return err
		}
	}
	if isOfEarlierTopic := value.TopicID != (kafkaid.ID{}) && value.TopicID != t.ID; value.Offset < 0 || isOfEarlierTopic {
		if delete(groups[key.Group], key.Partition); len(groups[key.Group]) == 0 {
			delete(groups, key.Group)
		}
		return nil
	}
	if groups[key.Group] == nil {
		groups[key.Group] = map[int32]int64{}
	}
	_, end := t.Range(key.Partition)
	groups[key.Group][key.Partition] = min(value.Offset, end)
	return nil
}
