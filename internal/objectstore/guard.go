package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/lineage"
)

// ClusterKey is the key of the object that says to which cluster a store belongs.
const ClusterKey = "cluster"

const storeVersion = 1

var clusterPrefix = fmt.Sprintf("moldau store %d\ncluster.id=", storeVersion)

func clusterObject(id string) []byte { return []byte(clusterPrefix + id + "\n") }

// ErrForeign means that a store belongs to another cluster.
var ErrForeign = errors.New("the store belongs to another cluster")

// ErrReadOnly means that a cluster was restored as a drill, and must not change the store.
var ErrReadOnly = errors.New("this cluster was restored with --read-only, and does not write to the store")

// ErrUndone means that `moldau restore undo` has given the store back to an older generation.
var ErrUndone = errors.New("the restore of this cluster was undone, so it cannot use the store; stop it, and move its directories away")

// UndoneFolder has an empty object for each generation that was undone.
const UndoneFolder = "undone/generations/"

// UndoneKey returns the key of the object that ends a generation.
func UndoneKey(generation int32) string { return fmt.Sprintf("%s%04d", UndoneFolder, generation) }

// Owner returns the id of the cluster to which a store belongs. The error is [ErrNotFound] if it has none.
func Owner(ctx context.Context, s Store) (clusterID string, err error) {
	data, err := GetAll(ctx, s, ClusterKey)
	if err != nil {
		return "", err
	}
	id, ok := strings.CutPrefix(string(data), clusterPrefix)
	if id, whole := strings.CutSuffix(id, "\n"); ok && whole && id != "" && len(id) <= MaxKeyBytes && id == Printable(id) {
		return id, nil
	}
	var version int
	if _, err := fmt.Sscanf(string(data), "moldau store %d\n", &version); err == nil && version > storeVersion {
		return "", fmt.Errorf("the store has format version %d, and this release reads only up to %d; use a newer release", version, storeVersion)
	}
	return "", fmt.Errorf("the object %q is corrupt, or is not from Moldau", ClusterKey)
}

// GuardConfig configures a [Guard].
type GuardConfig struct {
	ClusterID string
	// Used says that the store must have its cluster object already. Otherwise the first call writes it.
	Used bool
	// CheckUnused, if not nil, runs before the first call writes the cluster object. It returns an error if the store
	// must have that object already, because another broker has used it.
	CheckUnused func(context.Context) error
	// OnFirstUse, if not nil, stores durably that Used is true from now on.
	OnFirstUse func() error
	// ReadOnly, if not nil, reports whether Put and Delete must fail with [ErrReadOnly].
	ReadOnly func() bool
	// Generation, if not nil, returns the generation of the cluster. All calls fail with [ErrUndone] if that was undone.
	Generation func() int32
}

// Guard is a [Store] that passes calls on only while the object [ClusterKey] names our cluster, or another
// generation of it. So two clusters never mix their objects, and a volume that is not mounted or a bucket that was emptied is an
// outage, and not a store without objects.
type Guard struct {
	store Store
	cfg   GuardConfig
	// every is how long a check counts. A directory is checked at each call, because that costs nothing.
	every time.Duration

	mu struct {
		sync.Mutex
		used    bool
		checked time.Time // Zero after a failed check.
	}
	firstUse sync.Mutex // Orders the calls of OnFirstUse.
}

// NewGuard returns a guarded store. It makes no request.
func NewGuard(s Store, cfg GuardConfig) *Guard {
	g := &Guard{store: s, cfg: cfg, every: 5 * time.Minute}
	if _, ok := backendOf(s).(*Dir); ok {
		g.every = 0
	}
	g.mu.used = cfg.Used
	return g
}

// check reads the cluster object, unless the last check is younger than maxAge.
func (g *Guard) check(ctx context.Context, maxAge time.Duration) error {
	g.mu.Lock()
	used, checked := g.mu.used, g.mu.checked
	g.mu.Unlock()
	if !checked.IsZero() && time.Since(checked) < maxAge {
		return nil
	}
	err := g.checkOwner(ctx, used)
	if err == nil && !used && g.cfg.OnFirstUse != nil {
		g.firstUse.Lock()
		err = g.cfg.OnFirstUse()
		g.firstUse.Unlock()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.checked = (time.Time{}); err == nil {
		g.mu.used, g.mu.checked = true, time.Now()
	}
	return err
}

func (g *Guard) checkOwner(ctx context.Context, used bool) error {
	owner, err := Owner(ctx, g.store)
	if errors.Is(err, ErrNotFound) && !used && !g.isReadOnly() {
		owner, err = g.claim(ctx)
	}
	switch {
	case errors.Is(err, ErrNotFound): // Not wrapped, because the caller would take it for the answer about its own key.
		return fmt.Errorf("the store has lost its object %q: mount its volume or bring its objects back; to begin again, give moldau.remote.url another prefix, "+
			"which has none of the tiered records", ClusterKey)
	case err != nil:
		return err
	case !lineage.AreRelated(owner, g.cfg.ClusterID):
		return fmt.Errorf("%w, %q, and this is %q: give moldau.remote.url another prefix, or bring that cluster back with moldau restore",
			ErrForeign, owner, g.cfg.ClusterID)
	}
	return g.checkNotUndone(ctx)
}

// claim writes the cluster object into a store that lacks it, and returns the store's owner.
func (g *Guard) claim(ctx context.Context) (owner string, err error) {
	if g.cfg.CheckUnused != nil {
		if used := g.cfg.CheckUnused(ctx); used != nil {
			// The other broker may have written the object just now.
			if owner, err = Owner(ctx, g.store); errors.Is(err, ErrNotFound) {
				return "", used
			}
			return owner, err
		}
	}
	if err := PutBytes(ctx, g.store, ClusterKey, clusterObject(g.cfg.ClusterID)); err != nil {
		return "", err
	}
	return Owner(ctx, g.store)
}

func (g *Guard) checkNotUndone(ctx context.Context) error {
	if g.cfg.Generation == nil || g.cfg.Generation() == 0 || g.isReadOnly() { // The number of a drill is not its own.
		return nil
	}
	found, err := g.store.List(ctx, UndoneKey(g.cfg.Generation()), "", 1)
	if len(found) > 0 {
		return ErrUndone
	}
	return err
}

func (g *Guard) isReadOnly() bool { return g.cfg.ReadOnly != nil && g.cfg.ReadOnly() }

// Close closes the idle connections of the store.
func (g *Guard) Close() { CloseIdle(g.store) }

// Put implements [Store].
func (g *Guard) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	if g.isReadOnly() {
		return ErrReadOnly
	}
	if err := g.check(ctx, g.every); err != nil {
		return err
	}
	return g.store.Put(ctx, key, body, size)
}

// Get implements [Store].
func (g *Guard) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if err := g.check(ctx, g.every); err != nil {
		return nil, err
	}
	data, err := g.store.Get(ctx, key, offset, length)
	if errors.Is(err, ErrNotFound) {
		if err := g.check(ctx, 0); err != nil {
			return nil, err
		}
	}
	return data, err
}

// List implements [Store].
func (g *Guard) List(ctx context.Context, prefix, after string, limit int) ([]Object, error) {
	if err := g.check(ctx, g.every); err != nil {
		return nil, err
	}
	found, err := g.store.List(ctx, prefix, after, limit)
	if err == nil && len(found) == 0 {
		err = g.check(ctx, 0)
	}
	return found, err
}

// Delete implements [Store].
func (g *Guard) Delete(ctx context.Context, key string) error {
	if g.isReadOnly() {
		return ErrReadOnly
	}
	if err := g.check(ctx, g.every); err != nil {
		return err
	}
	return g.store.Delete(ctx, key)
}
