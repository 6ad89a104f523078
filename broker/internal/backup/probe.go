package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/internal/objectstore"
)

// A restore point names objects that other brokers have stored. The same URL may lead them to another place, such as a directory
// whose volume is not mounted. So a broker takes part in rounds only after it has seen an object that the leader has just stored.

// probeStores lets the live brokers that have started since the last call look for a new object. trouble says why one has
// not seen it. The error is that of this broker's store.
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
	// It has the name of a pack, so that a sweep deletes it after a crash.
	key := catalog.PacksFolder + catalog.PackName(l.term.head.Stamp, l.cfg.NodeID, l.cfg.Random())
	if err := l.cfg.put(ctx, key, nil); err != nil {
		return "", err
	}
	replies, trouble := l.callAll(ctx, objectstore.StallTimeout+stepTimeout, nodes, func(int32) request { return request{Step: stepProbe, Key: key} })
	for node, r := range replies {
		if r.Trouble == "" {
			l.sharing[node] = epochs[node]
		}
	}
	if err := l.cfg.Store.Delete(ctx, key); err != nil {
		l.cfg.Logger.Debug("a backup probe object was not deleted; a later cleanup will remove it", slog.Any("err", err))
	}
	return trouble, nil
}

// sharesStore reports whether a broker is known to have this broker's store. A restart gives it another epoch.
func (l *Leader) sharesStore(node int32, epoch int64) bool {
	probed, ok := l.sharing[node]
	return node == l.cfg.NodeID || ok && probed == epoch
}

// findProbe returns an error unless this broker's store has the leader's probe.
func (a *Agent) findProbe(ctx context.Context, key string) error {
	_, err := objectstore.GetAll(ctx, a.cfg.Store, key)
	if errors.Is(err, objectstore.ErrNotFound) {
		return fmt.Errorf("it does not see what broker %d stores; give all brokers the same moldau.remote.url, and mount its directory on each",
			leaderOf(a.cfg.Cluster.Image()))
	}
	return err
}
