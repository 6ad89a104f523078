package node

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/replication"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// tieredStorage connects the replicas with the node's store, and sweeps the objects of deleted topics. It is nil
// without moldau.remote.url, and its methods then do nothing.
type tieredStorage struct {
	*tiering.Service
	node *Node
	opt  tiering.Options
	ask  tiering.AskLeader

	needs *backup.Needs
	// marked tells since when this broker knows each mark of a deleted topic. Only the goroutine that sweeps uses it.
	marked map[kafkaid.ID]time.Time

	// used has the topics that may have objects; nil before the first image. Only the goroutine that applies images uses it.
	used map[kafkaid.ID]bool
	news chan struct{}
	mu   struct {
		sync.Mutex
		deleted []kafkaid.ID // Topics that still need their mark in the bucket.
	}
}

func (b *brokerRole) newTieredStorage() *tieredStorage {
	n := b.node
	if n.remote == nil {
		return nil
	}
	o := tiering.Options{
		Store: n.remote, Logger: n.Logger, Seed: rand.Uint64(),
		Generation:     func() int32 { return n.images.Newest().Restored().Generation },
		ReadOnly:       func() bool { return n.images.Newest().Restored().ReadOnly },
		Importing:      func() bool { _, ok := n.images.Newest().Topic(config.ApacheTieringTopic); return ok },
		MinDeleteDelay: func() time.Duration { return n.Settings.Remote.BackupRetention },
	}
	o.Restored = time.Now()
	if info, err := n.FS.Stat(filepath.Join(n.dir.Path, "meta.properties")); err == nil && info.ModTime().Before(o.Restored) {
		o.Restored = n.Clock.Latest(info.ModTime()) // Each restore writes this file, and a node that joins later writes it later.
	}
	needs := backup.NewNeeds(n.remote, n.Settings.Remote.BackupRetention, o.Generation, n.Logger)
	o.Needed = needs.Lowest
	return &tieredStorage{
		Service: tiering.New(o), node: n, opt: o, ask: replication.NewLeaderAsker(n.Settings.NodeID, b.newBrokers()),
		needs: needs, news: make(chan struct{}, 1),
	}
}

// forReplicas returns replica.Options.Tiering.
func (t *tieredStorage) forReplicas() *tiering.Service {
	if t == nil {
		return nil
	}
	return t.Service
}

func (t *tieredStorage) start(replicas *replica.Manager) {
	if t != nil {
		t.node.loops.Go(func(ctx context.Context) { replicas.RunTiering(ctx, t.ask) })
		t.node.loops.Go(t.sweepDeletedTopics)
		t.node.loops.Go(t.needs.Run)
	}
}

func (t *tieredStorage) close() {
	if t != nil {
		t.Close()
	}
}

// applyImage applies changed limits, and notes the topics that this broker sees being deleted.
func (t *tieredStorage) applyImage(im *controller.Image) {
	if t == nil {
		return
	}
	v := t.node.live.Layers(im).BrokerSettingGetter()
	t.SetLimits(tiering.Limits{
		CacheBytes: t.node.Settings.Budget(v, config.RemoteCacheBytes), Loads: int(v.Int("remote.log.reader.threads")),
		Uploads: int(v.Int("remote.log.manager.copier.thread.pool.size")), Chores: int(v.Int("remote.log.manager.expiration.thread.pool.size")),
		CopyRate: v.Int("remote.log.manager.copy.max.bytes.per.second"), FetchRate: v.Int("remote.log.manager.fetch.max.bytes.per.second"),
		SkipUploaded: v.Bool("follower.fetch.last.tiered.offset.enable"),
	})
	d := im.DeltaFromPreviousImage()
	changed := d.Configs
	if d.Full || t.used == nil { // A broker that starts skips the images before its first one.
		changed = slices.Collect(im.ConfigResources())
	}
	if t.used == nil {
		t.used = map[kafkaid.ID]bool{}
	}
	for _, r := range changed {
		set := im.ResourceConfig(r.Kind, r.Name)
		if topic, ok := im.Topic(r.Name); ok && r.Kind == controller.KindTopic && (config.IsTiered(set) || set[config.RemoteDeleteOnDisable] != "") {
			t.used[topic.ID] = true
		}
	}
	// A topic that a full image merely lacks is not marked, because the metadata may be lost.
	for _, topic := range d.Deleted {
		if t.used[topic.ID] && !d.Full {
			delete(t.used, topic.ID)
			t.mu.Lock()
			t.mu.deleted = append(t.mu.deleted, topic.ID)
			t.mu.Unlock()
			select {
			case t.news <- struct{}{}:
			default:
			}
		}
	}
}

// A sweep runs at least once in sweepEvery, for the marks of other brokers and of earlier runs.
const sweepEvery, firstSweepAfter, sweepRetry = time.Hour, time.Minute, 10 * time.Second

// sweepDeletedTopics marks deleted topics in the bucket. Every broker does that, so that the mark survives a crash.
// The live broker with the lowest id deletes their objects.
func (t *tieredStorage) sweepDeletedTopics(ctx context.Context) {
	timer := time.NewTimer(firstSweepAfter)
	defer timer.Stop()
	for failing := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-t.news:
		case <-timer.C:
		}
		next, err := t.markAndSweep(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			t.node.Logger.Warn("objects of deleted topics could not be removed from the bucket; will retry", slog.Any("err", err))
		}
		if failing = err != nil; failing {
			next = sweepRetry
		}
		timer.Reset(next)
	}
}

func (t *tieredStorage) markAndSweep(ctx context.Context) (next time.Duration, err error) {
	n := t.node
	if t.opt.ReadOnly() {
		return sweepEvery, nil
	}
	if err := t.markDeleted(ctx, n.remote); err != nil {
		return 0, err
	}
	im := n.images.Newest()
	for other := range im.Brokers() {
		if !other.Fenced && other.ID < n.Settings.NodeID {
			return sweepEvery, nil
		}
	}
	// The delay also lets the last uploads of the topic's leaders arrive.
	delay := max(n.live.Layers(im).TopicSettingGetter().DurationFromMillis(config.FileDeleteDelayMs), t.opt.MinDeleteDelay(), time.Second)
	marked, next := map[kafkaid.ID]time.Time{}, sweepEvery
	oldest, err := remote.SweepDeleted(ctx, n.remote, remote.Sweep{
		Generation: t.opt.Generation(), Before: time.Now().Add(-delay),
		IsNeeded: func(id kafkaid.ID) bool {
			if _, ok := n.images.Newest().TopicByID(id); ok {
				return true
			}
			if marked[id] = cmp.Or(t.marked[id], time.Now()); !t.needs.MayNeedTopic(id, marked[id]) {
				return false
			}
			next = min(next, max(time.Since(marked[id])/4, 2*time.Second))
			return true
		},
	})
	if err == nil {
		t.marked = marked
	}
	if !oldest.IsZero() {
		next = min(next, max(time.Until(oldest.Add(delay)), 0)+time.Second)
	}
	return next, err
}

func (t *tieredStorage) markDeleted(ctx context.Context, store objectstore.Store) error {
	t.mu.Lock()
	ids := slices.Clone(t.mu.deleted)
	t.mu.Unlock()
	for _, id := range ids {
		if err := remote.MarkDeleted(ctx, store, id); err != nil {
			return err
		}
		t.mu.Lock()
		t.mu.deleted = t.mu.deleted[1:]
		t.mu.Unlock()
	}
	return nil
}
