package control

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/control/lease"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/internal/retry"
)

// ErrNoLease means that a broker must not rely on its users and ACLs.
var ErrNoLease = errors.New("this broker cannot confirm that its users and ACLs are current, because it does not reach the controllers")

const (
	// leaseInterval is how often the lease is renewed. It is well below lease.MaxPause.
	leaseInterval = lease.MaxPause / 4
	// leasePoll is how often a waiting request looks for proof.
	leasePoll = 20 * time.Millisecond
)

// MetadataLease tells whether the users and ACLs of this node are current enough to act on. Package lease has the rules.
// Any goroutine may call its methods.
type MetadataLease struct {
	quorum *quorum.Node
	images *Images
	log    *slog.Logger
	// leaderLag is how old the newest proof of a quorum leader is. After a pause, a leader needs that much longer.
	leaderLag time.Duration

	isOnlyVoter atomic.Bool               // Nobody else can change the metadata.
	heldAt      atomic.Pointer[time.Time] // The time of the last step, or nil if the lease did not hold then.

	mu struct {
		sync.Mutex

		lease     lease.Lease
		isRefused bool // A refusal has been logged since the lease last held.
	}
}

// NewMetadataLease returns a lease that does not hold yet.
func NewMetadataLease(p *Plane) *MetadataLease {
	l := &MetadataLease{quorum: p.Quorum, images: p.images, log: p.log}
	l.leaderLag = 2 * p.settings.Values.DurationFromMillis("controller.quorum.fetch.timeout.ms")
	l.isOnlyVoter.Store(!hasOtherVoters(p.Quorum.Status()))
	return l
}

func hasOtherVoters(st quorum.Status) bool { return st.Leadership == nil || len(st.Voters) > 1 }

// Run renews the lease until ctx ends. It never wakes the only voter.
func (l *MetadataLease) Run(ctx context.Context) {
	if _, err := l.quorum.WaitForStatus(ctx, hasOtherVoters); err != nil {
		return
	}
	l.isOnlyVoter.Store(false)
	for l.step(); retry.Sleep(ctx, leaseInterval) == nil; {
		l.step()
	}
}

func (l *MetadataLease) step() (holds, expectsProof bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, e := time.Now(), l.quorum.Evidence()
	e.Applied = l.images.Newest().Offset
	if holds = l.mu.lease.Step(now, e); holds {
		l.heldAt.Store(&now)
		l.mu.isRefused = false
	} else {
		l.heldAt.Store(nil)
	}
	return holds, l.mu.lease.ExpectsProof(now.Add(-l.leaderLag))
}

// Holds reports whether the lease holds for a request that has arrived at the given time. It takes no lock. If it
// returns false, Await decides.
func (l *MetadataLease) Holds(now time.Time) bool {
	at := l.heldAt.Load()
	return l.isOnlyVoter.Load() || at != nil && lease.Elapsed(*at, now) <= lease.MaxPause
}

// Await returns nil if the lease holds. Just after a pause it waits for that. Otherwise it returns ErrNoLease at once.
func (l *MetadataLease) Await(ctx context.Context) error {
	for !l.Holds(time.Now()) {
		holds, expectsProof := l.step()
		if holds {
			break
		} else if !expectsProof {
			l.logRefusal()
			return ErrNoLease
		}
		if err := retry.Sleep(ctx, leasePoll); err != nil {
			return err
		}
	}
	return nil
}

func (l *MetadataLease) logRefusal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mu.isRefused {
		l.log.Warn("clients that depend on stored users or on ACLs are disconnected until this broker reaches a majority of the controllers")
	}
	l.mu.isRefused = true
}
