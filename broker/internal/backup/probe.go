package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
)

// probeStores checks that newly started brokers use the same store as the backup leader: it writes an object and asks them
// to read it. The same URL can lead elsewhere, for example if a volume is not mounted. A broker takes part in the backup
// only after it passes. trouble says why a broker failed the check, and err is a failure of the leader's own store.
func (l *Leader) probeStores(ctx context.Context) (trouble string, err error) {
	var nodes []int32
	epochs := map[int32]int64{}
	for b := range l.cfg.Cluster.Image().Brokers() {
		if !b.Fenced && !l.sharesStore(b.ID, b.Epoch) {
			nodes, epochs[b.ID] = append(nodes, b.ID), b.Epoch
		}
	}
	if len(nodes) == 0 {
		return "", nil
	}
	// Name the test object like an object with batches (a pack), so that the cleanup of unused packs deletes it if this broker crashes.
	key := catalog.PacksFolder + catalog.PackName(l.term.head.Stamp, l.cfg.NodeID, l.cfg.Random())
	if err := l.cfg.put(ctx, key, nil); err != nil {
		return "", err
	}
	replies, trouble := l.callAll(ctx, objectstore.StallTimeout+stepTimeout, nodes, func(int32) request { return request{Step: stepProbe, Key: key} })
	for node, r := range replies {
		if r.Trouble == "" {
			l.probedEpochs[node] = epochs[node]
		}
	}
	if err := l.cfg.Store.Delete(ctx, key); err != nil {
		l.cfg.Logger.Debug("a backup probe object was not deleted; a later cleanup will remove it", slog.Any("err", err))
	}
	return trouble, nil
}

// sharesStore reports whether a broker has passed the check of probeStores since it last started.
func (l *Leader) sharesStore(node int32, epoch int64) bool {
	probed, ok := l.probedEpochs[node]
	return node == l.cfg.NodeID || ok && probed == epoch
}

func (a *Agent) findProbe(ctx context.Context, key string) error {
	_, err := objectstore.GetAll(ctx, a.cfg.Store, key)
	if errors.Is(err, objectstore.ErrNotFound) {
		return fmt.Errorf("it does not see what broker %d stores; give all brokers the same moldau.remote.url, and mount its directory on each",
			leaderOf(a.cfg.Cluster.Image()))
	}
	return err
}
