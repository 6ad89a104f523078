// Package tiering connects this broker's replicas with a bucket (KIP-405). A leader uploads its closed segments and
// deletes expired ones, a follower learns what is uploaded, and both read the records that have left their disks.
//
// A Service is what all replicas share, and a Partition is the part of one replica. A Partition reads its log directly,
// and knows the rest of the replica only as a Replica. Begin with this file. read.go has the reads, lead.go the leader's
// part, follow.go the follower's, and loop.go the goroutines that drive the last two.
//
// Package logstore/remote/manifest decides what is uploaded and deleted, and package logstore/remote calls the store.
package tiering

import (
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

// Replica is what tiered storage needs of a replica. Any goroutine may call its methods. Those of the
// first group do not take the replica's owner lock, so the caller may hold partitionBucket.mu.
type Replica interface {
	LeaderAndISR() *state.LeaderAndISR
	// LogConfig returns the topic's settings. The caller must not change them.
	LogConfig() *logstore.Config
	Logger() *slog.Logger
	// Err returns why the replica is offline, or nil.
	Err() error
	// IsMirror reports whether the topic is a mirror.
	IsMirror() bool
	// IsStalled reports whether the replica's disk hangs.
	IsStalled() bool
	// HoldsRetention reports whether the topic's settings may be outdated, so that no record may expire by them.
	HoldsRetention() bool
	// WakeReaders tells the readers that have got remote.ErrLoading to ask again.
	WakeReaders()

	// ExpireRecords raises the log start offset as far as the high watermark allows, if the replica leads in the epoch.
	ExpireRecords(now time.Time, epoch int32, start int64)
	// BeginAt passes start.Event to the replication state of a follower, and calls start.ResetLog if that agrees.
	BeginAt(now time.Time, start *Start)
	// ResumeAt calls start.ResetLog if the replica still leads in the epoch of start.Event, and its log still ends at From.
	ResumeAt(now time.Time, start *Start) error
	// OnTaskEnded takes the error of a Task, or nil. An upload may have found corruption on the disk.
	OnTaskEnded(now time.Time, err error)
	// OnProducersRestored says that the log may have open transactions that it had forgotten.
	OnProducersRestored(now time.Time)
	// OnCorruptionDropped says that corrupt segments have left the disk.
	OnCorruptionDropped(now time.Time)
}

// Partition is the part of a replica that tiered storage needs. Any goroutine may use it.
type Partition struct {
	service *Service // Nil if the broker has no store.
	replica Replica
	log     *logstore.Log
	used    atomic.Pointer[partitionBucket] // Nil until tiered storage is used.
}

// Init prepares the zero Partition of a replica. s may be nil. Reads of records in a bucket then fail.
func (p *Partition) Init(s *Service, r Replica, log *logstore.Log) {
	if p.service, p.replica, p.log = s, r, log; s != nil {
		log.SetTieredBatches(p)
	}
}

// Topic returns the topic's name.
func (p *Partition) Topic() string { return p.log.Topic() }

// Index returns the partition's number.
func (p *Partition) Index() int32 { return p.log.Partition() }

func (p *Partition) logAttrs(more ...slog.Attr) []slog.Attr {
	return append([]slog.Attr{slog.String("topic", p.Topic()), slog.Int("partition", int(p.Index()))}, more...)
}

// partitionBucket is the larger part of a Partition. It is made at its first use.
type partitionBucket struct {
	folder remote.Folder
	reader *remote.Reader
	// knownIn is the last leader epoch in which the log was told what is uploaded, or nil.
	knownIn   atomic.Pointer[int32]
	lastStart atomic.Pointer[Start] // Where the follower has last begun anew.

	// mu is not held during a call to the store. It is taken before the replica's owner lock, never after.
	mu struct {
		sync.Mutex

		lead   *leadership // Nil unless this broker leads, and has something to do in the bucket.
		wanted int32       // The leader epoch in which somebody has asked what is uploaded, or -1.
		status Status

		moved     *state.FetchResponseReceived // A follower's fetch that the leader has answered with error 109.
		starting  bool                         // The follower is reading from the bucket where it begins.
		sighting  sighting
		isPolling bool // The follower is looking for its leader's claim.
	}
}

// bucket returns the partitionBucket, or nil if the broker has no store.
func (p *Partition) bucket() *partitionBucket {
	s := p.service
	if b := p.used.Load(); b != nil || s == nil {
		return b
	}
	b := &partitionBucket{folder: remote.FolderOf(s.store, p.log.TopicID(), p.Index())}
	b.folder.Generation, b.folder.History = s.readableGeneration, p.drillHistory
	b.folder.Epochs = func() []manifest.Epoch { return remote.EpochsForManifest(p.log.Epochs()) }
	b.reader = remote.NewReader(b.folder, s.cache, p.replica.WakeReaders)
	b.mu.wanted = -1
	p.used.CompareAndSwap(nil, b)
	return p.used.Load()
}

// drillHistory names the tiered records of a drill's restore point.
func (p *Partition) drillHistory() (h remote.History, ok bool) {
	if !p.service.opt.ReadOnly() {
		return h, false
	}
	h.Start, h.End = p.log.StartOffsets()
	h.Epoch, h.MaxEpoch = manifest.EpochAt(remote.EpochsForManifest(p.log.Epochs()), h.End-1), math.MaxInt32
	return h, h.Start < h.End
}

// ForgetManifest is for a truncation. After an unclean election, the manifest in memory may have the records that were truncated.
func (p *Partition) ForgetManifest() {
	if b := p.used.Load(); b != nil {
		b.reader.SetManifest(nil)
	}
}

// AwaitsManifest reports whether the replica leads or is the only one, and does not know yet whether the bucket has
// the segment of its first corrupt range.
func (p *Partition) AwaitsManifest() bool {
	v := p.replica.LeaderAndISR()
	if p.service == nil || !p.replica.LogConfig().Tiered || v.Role != state.Leader && len(v.Replicas) > 1 || p.service.opt.ReadOnly() {
		return false
	}
	if corrupt := p.log.Corruption(); corrupt == nil || corrupt.From >= p.log.ActiveBaseOffset() {
		return false
	}
	return !p.hasConfirmedManifest()
}

// hasConfirmedManifest reports whether the log was told in this leader epoch what is uploaded.
func (p *Partition) hasConfirmedManifest() bool {
	epoch := p.bucket().knownIn.Load()
	return epoch != nil && *epoch == p.replica.LeaderAndISR().LeaderEpoch
}

// DropUploadedCorruption mends a tiered log whose corrupt ranges are in uploaded segments. Service.Run calls it each second.
func (p *Partition) DropUploadedCorruption(now time.Time) {
	if p.log.UploadedEnd() == 0 || p.replica.IsStalled() {
		return
	}
	if local := p.log.LocalStartOffset(); p.log.DropUploadedCorruption(now) == nil && p.log.LocalStartOffset() > local { // Retention reports errors.
		p.replica.OnCorruptionDropped(now)
	}
}

// Close stops the task of a replica that is closed.
func (p *Partition) Close() {
	if b := p.used.Load(); b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.endLeadershipLocked()
	}
}
