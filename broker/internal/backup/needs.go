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
)

// Needs tells tiered storage which records the restore points in the store need. The restore points of all generations count, also if this
// cluster has no backup. It reads only the full restore points, each once; see catalog.RestorePoint.Covers. It makes no request until somebody asks.
//
// Any goroutine may ask. Only one at a time may call Refresh.
type Needs struct {
	reader     Reader
	generation func() int32
	logger     *slog.Logger
	// settle is longer than a round takes until it stores a restore point. It is 0 if this cluster has no backup.
	settle time.Duration

	wanted atomic.Bool
	known  atomic.Pointer[needed]

	next   time.Time // Of the next listing.
	read   map[catalog.Name]needed
	warned string
}

// needed is what some restore points need. It is immutable.
type needed struct {
	listed time.Time
	all    bool // A restore point does not say what it needs.
	lowest map[catalog.ID]int64
	topics map[[16]byte]bool
}

// NewNeeds returns the needs of the restore points in a store. retention is that of this cluster's backup, or 0.
func NewNeeds(store objectstore.Store, retention time.Duration, generation func() int32, logger *slog.Logger) *Needs {
	return &Needs{reader: Reader{Store: store, Tries: 1}, generation: generation, logger: logger, settle: (&Config{Retention: retention}).chore()}
}

// answer returns nil until a listing has all restore points whose rounds began before the given time.
func (n *Needs) answer(since time.Time) *needed {
	if k := n.known.Load(); k != nil && k.listed.Sub(since) >= n.settle {
		return k
	}
	n.wanted.Store(true)
	return nil
}

// Lowest implements tiering.Options.Needed.
func (n *Needs) Lowest(topicID [16]byte, partition int32, since time.Time) (lowest int64, ok bool) {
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
func (n *Needs) MayNeedTopic(topicID [16]byte, since time.Time) bool {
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

// Without a backup, restore points go only if the operator deletes them, so a listing in idleListing is enough.
const idleListing, retryListing = 5 * time.Minute, 10 * time.Second

// Refresh looks at the store if a question is open, and the last look is old enough.
func (n *Needs) Refresh(ctx context.Context) {
	began := time.Now()
	if began.Before(n.next) || !n.wanted.Swap(false) {
		return
	}
	k, err := n.list(ctx)
	pause := n.settle
	switch {
	case ctx.Err() != nil:
		return
	case err != nil:
		n.warn("deleted tiered records stay in the store, because the restore points cannot be read", err)
		n.wanted.Store(true)
		n.next = began.Add(retryListing)
		return
	case n.settle == 0 && len(n.read) > 0:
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
	// A restored cluster serves these objects, and it may have no restore points that say so.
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
	sum := &needed{lowest: map[catalog.ID]int64{}, topics: map[[16]byte]bool{}}
	for _, name := range listing.Points {
		if _, ok := n.read[name]; name.Full && !ok {
			switch full, err := n.reader.Load(ctx, listing, name); {
			case err == nil:
				n.read[name] = needsOf(full)
			case errors.Is(err, objectstore.ErrNotFound): // A sweep deletes a full restore point after those that build on it.
			case errors.Is(err, catalog.ErrDamaged):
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
