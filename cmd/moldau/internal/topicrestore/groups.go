package topicrestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/client"
)

// This file gives the consumer groups their offsets in a restored topic. Brokers delete those together with the topic.

// ReadEnds returns the end offsets of the copy.
func (r *Restore) ReadEnds(ctx context.Context) (kadm.ListedOffsets, error) {
	ctx, cancel := context.WithTimeout(ctx, r.patience())
	defer cancel()
	ends, err := r.Client.ListEndOffsets(ctx, r.Name)
	return ends, cmp.Or(err, ends.Error())
}

// CheckIsCopy makes sure that the offsets of the backup mean the same records in a topic with these ends.
func (r *Restore) CheckIsCopy(ctx context.Context, ends kadm.ListedOffsets) (err error) {
	r.KeepsOffsets = true
	for partition := range r.Partitions {
		start, end := r.Range(partition)
		if now, ok := ends.Lookup(r.Name, partition); !ok || now.Offset < end && start < end {
			err = fmt.Errorf("its partition %d ends before offset %d", partition, end)
		} else if err = r.checkLastRecord(ctx, partition, end); errors.Is(err, ErrOtherWriter) {
			err = fmt.Errorf("offset %d of its partition %d has another record", end-1, partition)
		}
		if err != nil {
			return fmt.Errorf("no offsets were set, because the topic %s does not look like a restore from restore point %s: "+
				"%w; `moldau groups reset-offsets` sets offsets without this check", r.Name, r.RestorePoint, err)
		}
	}
	return nil
}

// CommitGroups commits offsets by group and partition. It tries all groups, also if some fail.
func (r *Restore) CommitGroups(ctx context.Context, groups map[string]map[int32]int64) error {
	var failures []error
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		offsets := map[client.TopicPartition]int64{}
		for partition, offset := range groups[group] {
			offsets[client.TopicPartition{Topic: r.Name, Partition: partition}] = offset
		}
		asking, cancel := context.WithTimeout(ctx, r.Client.Timeout)
		if err := r.Client.AlterCommittedOffsets(asking, group, offsets); err != nil {
			failures = append(failures, fmt.Errorf("the offsets of group %s were not restored: %w", group, err))
		} else {
			fmt.Fprintf(r.Log, "Restored the offsets of group %s.\n", group)
		}
		cancel()
	}
	if len(failures) > 0 { // Not wrapped, or a general hint would replace the text.
		return errors.New(errors.Join(failures...).Error() + "\n" +
			"The topic is complete. Stop the consumers of all listed groups, and run this command again with " +
			"--only-groups --restore-point " + r.RestorePoint)
	}
	return nil
}
