package control

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// appliedWait limits how long an admin request waits for this broker to apply the committed change.
// Because of this wait, a client can use a topic right after creating it. It leaves a busy broker time to create
// many logs, and is far below the 30 s after which clients give up.
const appliedWait = 5 * time.Second

// Images hands the cluster's metadata to the components of a node. Each change of the metadata gives a
// new image, which never changes. Any goroutine may call the methods unless noted otherwise.
type Images struct {
	newest    atomic.Pointer[controller.Image]
	quotas    *quota.Manager // Has the quotas of the newest image.
	deletions recentTopicDeletions
	published chan struct{}

	mu struct {
		sync.Mutex

		// queue holds the published metadata images that are not applied yet, oldest first. It is
		// unbounded, because no image may be skipped and the controller must not wait. Images share their
		// unchanged parts, so they need little memory.
		queue   []*controller.Image
		applied int64         // Offset of the newest applied image.
		owed    time.Time     // Since when an image waits without any being applied; zero if none waits.
		serves  bool          // Set once images are also applied to partitions.
		moved   chan struct{} // Closed and replaced when applied changes.
	}
}

// NewImages returns an Images that has no image yet. It keeps the quotas up to date.
func NewImages(quotas *quota.Manager) *Images {
	i := &Images{quotas: quotas, published: make(chan struct{}, 1)}
	i.mu.moved, i.mu.applied = make(chan struct{}), -1
	return i
}

// Newest returns the newest image, or nil if this node has not read the metadata yet.
func (i *Images) Newest() *controller.Image { return i.newest.Load() }

// Published signals that TakePending may have new images. Only one goroutine may receive from it.
func (i *Images) Published() <-chan struct{} { return i.published }

// publish makes im the current metadata image and queues it to be applied. It does not block.
func (i *Images) publish(im *controller.Image) {
	// Record deletions before storing the image, so that a request that finds a topic missing
	// also sees that it was just deleted.
	i.deletions.add(im.DeltaFromPreviousImage().Deleted, time.Now())
	if d := im.DeltaFromPreviousImage(); d.Full || d.Quotas {
		i.quotas.SetQuotas(im.Quotas())
	}
	i.mu.Lock()
	i.newest.Store(im)
	if !i.mu.serves {
		// The partitions are not loaded yet, so drop the older metadata images. The broker will load the
		// partitions from the newest image. Applying an older image after that would give partitions
		// outdated roles and delete the logs of newer topics.
		i.mu.queue = nil
		i.setAppliedLocked(im.Offset)
	} else if i.mu.owed.IsZero() {
		i.mu.owed = time.Now()
	}
	i.mu.queue = append(i.mu.queue, im)
	i.mu.Unlock()
	select {
	case i.published <- struct{}{}:
	default:
	}
}

// TakePending returns the images that were published since the last call.
func (i *Images) TakePending() []*controller.Image {
	i.mu.Lock()
	defer i.mu.Unlock()
	out := i.mu.queue
	i.mu.queue = nil
	return out
}

// StartApplying makes the caller responsible for reporting applied metadata with
// SetApplied. Before this call, metadata counts as applied as soon as it is published.
//
// It returns the oldest queued metadata image. At least one image must have been published.
func (i *Images) StartApplying() *controller.Image {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.mu.serves = true
	return i.mu.queue[0]
}

// SetApplied records that this broker has applied the metadata up to offset.
func (i *Images) SetApplied(offset int64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.setAppliedLocked(offset)
	if i.mu.owed = time.Now(); offset >= i.Newest().Offset {
		i.mu.owed = time.Time{}
	}
}

// StalledFor returns for how long an image has been waiting while none was applied.
func (i *Images) StalledFor() time.Duration {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.mu.owed.IsZero() {
		return 0
	}
	return time.Since(i.mu.owed)
}

// limitWait returns the context for a request that waits for its change. The time of a stall counts against
// appliedWait, so a broker whose disk hangs does not delay every request anew.
func (i *Images) limitWait(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, appliedWait-i.StalledFor())
}

func (i *Images) setAppliedLocked(offset int64) {
	i.mu.applied = offset
	close(i.mu.moved)
	i.mu.moved = make(chan struct{})
}

// Applied returns the metadata log offset up to which this node has applied the cluster
// metadata. The channel is closed when the node applies newer metadata.
func (i *Images) Applied() (applied int64, moved <-chan struct{}) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.mu.applied, i.mu.moved
}

// AwaitApplied waits until this broker has applied the metadata up to offset, or until ctx is
// done.
func (i *Images) AwaitApplied(ctx context.Context, offset int64) {
	for {
		applied, moved := i.Applied()
		if applied >= offset {
			return
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return
		}
	}
}

// Await waits until this broker has applied a metadata image that satisfies the given
// condition. It gives up after the timeout appliedWait.
func (i *Images) Await(ctx context.Context, wanted func(*controller.Image) bool) {
	ctx, cancel := i.limitWait(ctx)
	defer cancel()
	for {
		applied, moved := i.Applied()
		im := i.newest.Load()
		if wanted(im) && applied >= im.Offset {
			return
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return
		}
	}
}
