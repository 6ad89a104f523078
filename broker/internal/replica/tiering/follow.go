package tiering

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

// A follower never writes to the bucket, and never trusts a manifest to be confirmed. It asks its leader which segments
// may leave its disk, and where to begin if the leader no longer has the records that it needs.

// The special timestamps of ListOffsets that belong to tiered storage.
const (
	EarliestLocal   int64 = -4 // The first offset on this disk.
	LatestTiered    int64 = -5 // The last offset in tiered storage.
	EarliestPending int64 = -6 // The first offset not yet in tiered storage.
)

// Question is a ListOffsets request that a follower has for its leader.
type Question struct {
	Partition           *Partition
	Leader, LeaderEpoch int32
	// Timestamp is LatestTiered, or else EarliestLocal or EarliestPending for a follower that must begin anew.
	Timestamp int64

	fetchOffset int64
	horizon     compact.Horizon // The leader's.
}

// BeginsAnew reports whether the answer must go to StartFromBucket, and not to OnUploadedOffset.
func (q Question) BeginsAnew() bool { return q.Timestamp != LatestTiered }

// NoteMovedToBucket records that the leader has answered a fetch with OFFSET_MOVED_TO_TIERED_STORAGE.
func (p *Partition) NoteMovedToBucket(f state.FetchResponseReceived) {
	if b := p.bucket(); b != nil {
		b.mu.Lock()
		b.mu.moved = &f
		b.mu.Unlock()
		p.service.wake()
	}
}

// NextQuestion returns what a follower must ask its leader. A question that begins anew is returned once for
// each refused fetch. The others are returned as long as a closed segment is not known to be uploaded.
func (p *Partition) NextQuestion() (q Question, ok bool) {
	v := p.replica.LeaderAndISR()
	if v.Role != state.Follower || v.Leader < 0 || p.replica.Err() != nil {
		return q, false
	}
	q = Question{Partition: p, Leader: v.Leader, LeaderEpoch: v.LeaderEpoch, Timestamp: LatestTiered}
	if b := p.used.Load(); b != nil {
		b.mu.Lock()
		moved, starting := b.mu.moved, b.mu.starting
		b.mu.moved = nil
		b.mu.Unlock()
		stillRefused := moved != nil && moved.Request.CurrentEpoch == v.LeaderEpoch && moved.Request.Offset == p.log.EndOffset()
		if stillRefused && !starting {
			q.Timestamp, q.fetchOffset, q.horizon = EarliestLocal, moved.Request.Offset, moved.Horizon
			if p.service.skipUploaded.Load() && p.log.Size() == 0 {
				q.Timestamp = EarliestPending
			}
			return q, true
		}
	}
	return q, p.replica.LogConfig().Tiered && p.log.SegmentCount() > 1 && p.log.UploadedEnd() < p.log.ActiveBaseOffset()
}

// OnUploadedOffset takes the leader's answer to LatestTiered.
func (q Question) OnUploadedOffset(last int64) {
	q.Partition.setUploadedEnd(q.LeaderEpoch, last+1)
}

// errOtherStore is the stall of a follower.
var errOtherStore = errors.New("the leader has uploaded segments that this broker cannot see, so they do not share one store; " +
	"give all brokers the same moldau.remote.url, and mount its directory on each")

// sighting is what a follower knows about the store of the leader of one epoch.
type sighting struct {
	epoch  int32
	shared bool  // The leader's claim is in this broker's store.
	err    error // Why it was not seen.
}

// seesLeadersStore reports whether this follower has seen its leader's claim. Without that, a leader whose volume is
// not mounted would make all replicas delete their records. If looks is true, the caller must call pollForClaim.
func (q Question) seesLeadersStore() (shared, isPolling bool) {
	b := q.Partition.bucket()
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.mu.sighting; s.shared && s.epoch == q.LeaderEpoch {
		return true, false
	}
	isPolling, b.mu.isPolling = !b.mu.isPolling, true
	return false, isPolling
}

// pollForClaim waits for the store, and reports whether that has the leader's claim.
func (q Question) pollForClaim(ctx context.Context) bool {
	service, b := q.Partition.service, q.Partition.bucket()
	s := sighting{epoch: q.LeaderEpoch}
	service.chores.run(ctx, func() {
		s.shared, s.err = b.folder.HasClaim(ctx, manifest.Term{Generation: service.opt.Generation(), Epoch: q.LeaderEpoch})
	})
	if s.err == nil && !s.shared {
		s.err = errOtherStore
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.sighting, b.mu.isPolling = s, false
	return s.shared
}

// Start is where a replica goes on, and what it would know if it had copied all earlier records.
type Start struct {
	Event state.BucketStartFound

	p             *Partition
	logStart, end int64
	epochs        []manifest.Epoch
	producers     []byte
	horizon       compact.Horizon
	at            time.Time
}

// A leader that cannot correct the manifest makes its follower truncate what that has taken from there. Without a pause,
// the follower would empty its log and sync without end.
const startAgainAfter = time.Minute

var errOtherHistory = errors.New("the leader has refused what this follower has found in the bucket; the log of the leader says why")

// repeats reports whether an earlier start, which may be nil, was the same and is recent.
func (s *Start) repeats(last *Start) bool {
	return last != nil && s.at.Sub(last.at) < startAgainAfter && last.Event.CurrentEpoch == s.Event.CurrentEpoch &&
		last.logStart == s.logStart && last.end == s.end && slices.Equal(last.epochs, s.epochs)
}

// StartFromBucket empties a follower's log, and lets it begin at the end of the segment in the bucket that holds the
// offset before the leader's answer. It waits for the store. After an error, the next fetch brings the question again.
func (q Question) StartFromBucket(ctx context.Context, now func() time.Time, answer int64) error {
	p, b := q.Partition, q.Partition.bucket()
	b.mu.Lock()
	busy := b.mu.starting
	b.mu.starting = true
	b.mu.Unlock()
	if busy {
		return nil
	}
	var start *Start
	var err error
	p.service.chores.run(ctx, func() { start, err = b.findStart(ctx, answer) })
	if err == nil && start.end > q.fetchOffset {
		start.p, start.Event = p, state.BucketStartFound{CurrentEpoch: q.LeaderEpoch, From: q.fetchOffset, Offset: start.end}
		if start.at, start.horizon = now(), q.horizon; start.repeats(b.lastStart.Load()) {
			err = fmt.Errorf("%s: %w", b.folder.Prefix, errOtherHistory)
		} else {
			p.replica.BeginAt(start.at, start)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.starting = false
	return err
}

func (b *partitionBucket) findStart(ctx context.Context, offset int64) (*Start, error) {
	l, err := b.folder.NewestManifest(ctx)
	if err != nil {
		return nil, err
	}
	start := &Start{logStart: min(l.Start, offset), end: offset, epochs: l.Epochs, producers: producer.EncodeSnapshot(nil)}
	for e, err := range b.folder.Entries(ctx, l, max(offset-1, l.Start)) {
		if err != nil {
			return nil, err
		}
		if e.Base >= offset {
			break
		}
		// An unclean election may have truncated the segment, so the snapshot that was uploaded with it may be from a later offset.
		producers, err := b.folder.ProducersAt(ctx, l, e.End)
		if err != nil {
			return nil, err
		}
		start.end, start.producers = e.End, producer.EncodeSnapshot(producers)
		return start, nil
	}
	if offset > l.Start { // Without the producers of these records, this replica could accept a batch twice.
		return nil, fmt.Errorf("%s: %w", b.folder.Prefix, &manifest.MissingError{From: min(max(l.Start, l.End), offset-1), End: offset})
	}
	return start, nil // The records before the offset are deleted, and their producers with them.
}

// ResetLog performs the truncation state.ToBucket. The caller holds the replica's owner lock.
func (s *Start) ResetLog() error {
	p, was := s.p, s.p.log.EndOffset()
	err := p.log.InheritHorizon(s.horizon) // First, or a crash could make the gaps in the bucket look like lost records.
	if err == nil {
		err = p.log.ContinueFromBucket(max(s.logStart, p.log.StartOffset()), s.end, remote.EpochsForLog(s.epochs), s.producers)
	}
	if err != nil {
		return fmt.Errorf("begin at offset %d, after the records in the bucket: %w", s.end, err)
	}
	s.producers = nil
	p.bucket().lastStart.Store(s)
	p.replica.Logger().LogAttrs(context.Background(), slog.LevelInfo, "replica skipped the records that are in the bucket",
		p.logAttrs(slog.Int64("from_offset", was), slog.Int64("to_offset", s.end))...)
	return nil
}
