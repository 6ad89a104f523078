package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/units"
)

// heldPartition is a partition whose records from the last stable offset on wait for an open transaction.
type heldPartition struct {
	partition   int32
	stable, end int64
}

// listStableOffsets returns the last stable offsets of a topic, and which of some partitions have records beyond them. No
// partitions means all.
func listStableOffsets(ctx context.Context, adm *kadm.Client, topic string, partitions []int32) (stable kadm.ListedOffsets, held []heldPartition, err error) {
	ends, err := adm.ListEndOffsets(ctx, topic) // First, because records that come between the two requests are not held back.
	if err != nil {
		return nil, nil, err
	}
	stable, err = adm.ListCommittedOffsets(ctx, topic)
	stable.Each(func(o kadm.ListedOffset) {
		if end := ends[topic][o.Partition].Offset; o.Err == nil && o.Offset < end && (len(partitions) == 0 || slices.Contains(partitions, o.Partition)) {
			held = append(held, heldPartition{o.Partition, o.Offset, end})
		}
	})
	slices.SortFunc(held, func(a, b heldPartition) int { return cmp.Compare(a.partition, b.partition) })
	return stable, held, err
}

func (r *topicReader) noteHeldBack(held []heldPartition) {
	if len(held) == 0 || r.hasReachedLimit() {
		return
	}
	var records int64
	var places []string
	for _, h := range held {
		records += h.end - h.stable
		places = append(places, fmt.Sprintf("partition %d from offset %d", h.partition, h.stable))
	}
	fmt.Fprintf(r.notes, "note: an open transaction holds back up to %s, in %s; wait until it ends, or add --read-uncommitted\n",
		units.Count(records, "record"), units.Abridge(places))
}

// heldBackInterval is how long a transaction must hold a partition back before --follow says so. Most end sooner.
const heldBackInterval = 2 * time.Second

// heldBackWatch tells a reader without an end about each transaction that holds it back, once.
type heldBackWatch struct {
	checked time.Time
	checks  map[heldPartition]int // How many checks in a row have found each. The keys have no end.
}

func (r *topicReader) watchHeldBack(ctx context.Context, cl *kgo.Client) {
	w := &r.held
	if !r.committed || r.ends != nil || time.Since(w.checked) < heldBackInterval {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, heldBackInterval/2)
	defer cancel()
	_, held, _ := listStableOffsets(ctx, kadm.NewClient(cl), r.topic, r.partitions) // The fetches report failures.
	checks := map[heldPartition]int{}
	r.noteHeldBack(slices.DeleteFunc(held, func(h heldPartition) bool {
		h.end = 0
		checks[h] = w.checks[h] + 1
		return checks[h] != 2
	}))
	w.checked, w.checks = time.Now(), checks
}
