package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Needs tells tiered storage which records it must keep because restore points refer to them. All restore points in the store count, even
// those from before a restore, and even if this cluster's backup is off. Needs reads the store only after a call of Lowest or MayNeedTopic.
//
// Any goroutine may call these two methods. Calls to Refresh must not overlap.
type Needs struct {
	reader     Reader
	generation func() int32
	logger     *slog.Logger
	// settleTime is longer than a backup round needs to store its restore point. So a listing includes all restore points that were
	// begun at least this long before it. It is 0 if the backup is off.
	settleTime time.Duration

	wanted atomic.Bool
	known  atomic.Pointer[needed]

	next   time.Time // The earliest time for the next listing.
	read   map[catalog.Name]needed
	warned string
}

// needed holds the lowest tiered offsets that a set of restore points refers to. It is immutable.
type needed struct {
	listed time.Time
	all    bool // True if all tiered records must stay, because a restore point of release 0.1.0 does not say which it needs.
	lowest map[catalog.ID]int64
	topics map[kafkaid.ID]bool
}

// NewNeeds returns a Needs for the store. retention is moldau.backup.retention.ms, or 0 if the backup is off.
func NewNeeds(store objectstore.Store, retention time.Duration, generation func() int32, logger *slog.Logger) *Needs {
	return &Needs{reader: Reader{Store: store, Tries: 1}, generation: generation, logger: logger, settleTime: (&Config{Retention: retention}).sweepInterval()}
}

// answer returns the result of the last listing of the store, if that listing is recent enough to include every
// restore point begun before the given time. Otherwise it asks Refresh for a new listing and returns nil.
func (n *Needs) answer(since time.Time) *needed {
	if k := n.known.Load(); k != nil && k.listed.Sub(since) >= n.settleTime {
		return k
	}
	n.wanted.Store(true)
	return nil
}

// Lowest returns the lowest tiered offset of a partition that a restore point needs, or math.MaxInt64 if there is
// none. ok is false until the answer covers all restore points that were begun before the given time.
func (n *Needs) Lowest(topicID kafkaid.ID, partition int32, since time.Time) (lowest int64, ok bool) {
	k := n.answer(since)
	if k == nil || k.all {
		return 0, k != nil
	}
	if lowest, ok = k.lowest[catalog.ID{Topic: topicID, Index: partition}]; !ok {
		lowest = math.MaxInt64
	}
	return lowest, true
}

// MayNeedTopic reports whether a restore point may need tiered records of a topic that was deleted before the given time.
func (n *Needs) MayNeedTopic(topicID kafkaid.ID, since time.Time) bool {
	k := n.answer(since)
	if k != nil && !k.all && !k.topics[topicID] {
		return false
	}
	n.wanted.Store(true)
	return true
}

// Run calls Refresh each second, until ctx ends.
func (n *Needs) Run(ctx context.Context) {
	every := time.NewTicker(time.Second)
	defer every.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-every.C:
			n.Refresh(ctx)
		}
	}
}

// idleListing is the pause between listings if the backup is off, and retryListing is the pause after an error.
const idleListing, retryListing = 5 * time.Minute, 10 * time.Second

// Refresh lists the restore points in the store, if Lowest or MayNeedTopic has asked for that and the pause after the last listing is over.
func (n *Needs) Refresh(ctx context.Context) {
	began := time.Now()
	if began.Before(n.next) || !n.wanted.Swap(false) {
		return
	}
	k, err := n.list(ctx)
	pause := n.settleTime
	switch {
	case ctx.Err() != nil:
		return
	case err != nil:
		n.warn("deleted tiered records stay in the store, because the restore points cannot be read", err)
		n.wanted.Store(true)
		n.next = began.Add(retryListing)
		return
	case n.settleTime == 0 && len(n.read) > 0:
		n.warn("deleted tiered records stay in the store while its restore points need them, and without a backup no "+
			"restore point expires; set moldau.backup.enable=true, or delete the folder backup/", nil)
		pause = idleListing
	default:
		n.warned = ""
	}
	k.listed, n.next = began, began.Add(pause)
	n.known.Store(k)
}

func (n *Needs) warn(message string, err error) {
	if n.warned != message {
		n.warned = message
		n.logger.Warn(message, slog.Any("err", err)) //nolint:sloglint // The callers' messages are literals.
	}
}

func (n *Needs) list(ctx context.Context) (*needed, error) {
	listing, err := n.reader.List(ctx, "")
	if err != nil {
		return nil, err
	}
	// Permit no deletion if a newer cluster was restored from this backup, because that cluster serves the same tiered objects.
	newest, err := remote.NewestGeneration(ctx, n.reader.Store)
	if err != nil {
		return nil, err
	}
	if ours := n.generation(); newest > ours {
		return nil, &ReplacedError{Ours: ours, Newest: newest}
	}
	if n.read == nil {
		n.read = map[catalog.Name]needed{}
	}
	maps.DeleteFunc(n.read, func(name catalog.Name, _ needed) bool { _, listed := listing.Stored[name]; return !listed })
	sum := &needed{lowest: map[catalog.ID]int64{}, topics: map[kafkaid.ID]bool{}}
	for _, name := range listing.Points {
		if _, ok := n.read[name]; name.Full && !ok {
			switch full, err := n.reader.Load(ctx, listing, name); {
			case err == nil:
				n.read[name] = needsOf(full)
			case errors.Is(err, objectstore.ErrNotFound): // A cleanup has deleted it since the listing, so it needs no records.
			case errors.Is(err, catalog.ErrCorrupt):
				return nil, fmt.Errorf("%w; if that lasts, delete that restore point", err)
			default:
				return nil, err
			}
		}
		sum.all = sum.all || n.read[name].all
		for id, offset := range n.read[name].lowest {
			if lowest, ok := sum.lowest[id]; !ok || offset < lowest {
				sum.lowest[id], sum.topics[id.Topic] = offset, true
			}
		}
	}
	return sum, nil
}

func needsOf(full *catalog.RestorePoint) needed {
	k := needed{all: !full.NamesTieredNeeds(), lowest: map[catalog.ID]int64{}}
	for id, p := range full.Partitions {
		if p.Tiered {
			k.lowest[id] = p.LogStart
		}
	}
	return k
}
