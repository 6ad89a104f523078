package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Topic is the state that the mirror coordinator stores for one mirror topic. It survives leader changes and the topic's promotion.
type Topic struct {
	SinceMs    int64               `json:"since_ms"`
	Partitions map[int32]*Progress `json:"partitions,omitempty"`
	Promotion  *Promotion          `json:"promotion,omitempty"`
	// Cluster is the id of the source cluster, as in the topic's config.MirrorLink.
	Cluster string `json:"cluster,omitempty"`
	// AdoptedPartitions is the partition count of a topic that existed before it became a mirror, and 0 for any other mirror.
	AdoptedPartitions int32 `json:"adopted_partitions,omitempty"`
	// WasMirror is true if the topic was already a mirror, and got a new config.MirrorLink only because its source was restored from a backup.
	WasMirror bool `json:"was_mirror,omitempty"`
	// IsHandedOver is true on the old primary during a failover with --reverse. Until that ends, the new primary may lack the newest records.
	IsHandedOver bool `json:"is_handed_over,omitempty"`
	// HandedOverEnds has the log end offsets at which the old primary stopped its producers for a failover with --reverse.
	HandedOverEnds []int64 `json:"handed_over_ends,omitempty"`
	// OwnSinceMs is the time, in Unix milliseconds, from which a client's commit in this cluster makes the offset the group's own.
	// The mirror never overwrites such an offset. 0 stands for SinceMs, the time at which the topic became a mirror.
	//
	// It is set in two cases. On the old primary of a failover with --reverse, it is when the handover ended. After a restore of the
	// source, it is the SinceMs from before that restore.
	OwnSinceMs int64 `json:"own_since_ms,omitempty"`
	// CoveredMs equals SinceMs once the topic has caught up with a snapshot of the source whose group offsets were then copied.
	// Until then, the groups' copied offsets did not wait for this topic, so it may lack records that they had produced.
	CoveredMs int64 `json:"vouched_ms,omitempty"`
	// NeededEnds has the source's high watermarks from when group offsets were last copied. A shorter local log may lack a group's output.
	NeededEnds []int64 `json:"needed_ends,omitempty"`
	// IsPassedOver is true if the last copy of group offsets did not wait for this topic's records, because the source had deleted the topic.
	IsPassedOver bool `json:"is_passed_over,omitempty"`
	// IsChained is true if the source's topic is itself a mirror. After a promotion there, it stays true until this topic has caught up.
	IsChained bool `json:"is_chained,omitempty"`
	// SourceCompacts is true if the source's cleanup.policy included compact when it was last read. The mirror's own policy can differ.
	SourceCompacts bool `json:"source_compacts,omitempty"`
	// WasCompacted is true from when compaction is turned off until `moldau mirror verify` passes, because the replicas may be compacted unequally.
	WasCompacted bool `json:"was_compacted,omitempty"`
	// LowestRetention is the lowest delete.retention.ms that the mirror has had while it was compacted, or nil.
	LowestRetention *time.Duration `json:"lowest_retention,omitempty"`
	// LacksSettings is true if the mirror's topic settings still differed from the source's after the last attempt to copy them.
	LacksSettings bool `json:"lacks_settings,omitempty"`

	// synced has, by partition, the current values of Progress.SyncedAt and SyncedEnd. NoteSynced rarely updates those stored fields.
	synced map[int32]syncState

	// The following times tell whether a poll or a run of `moldau mirror verify` began too early to count. They are not stored, because
	// such work ends with its coordinator.
	unchainedAt  time.Time           // When this coordinator first saw that the source's topic is no longer a mirror.
	lossSeenAt   time.Time           // When a leader last reported a higher LossEpoch.
	distrustedAt time.Time           // When RequireComparison was last called.
	failedAt     map[int32]time.Time // By partition: a comparison that began before this time does not count.
}

// Progress is the state that the mirror coordinator stores for one partition. A new partition leader gets most of it as a mirrorstate.History.
type Progress struct {
	// IsTrusted is true if the partition began empty or has passed `moldau mirror verify`, and nothing since suggests that it differs from the source.
	IsTrusted bool `json:"is_trusted,omitempty"`

	Stop      mirrorstate.Reason `json:"stop,omitempty"`
	Detail    string             `json:"detail,omitempty"`
	Proven    bool               `json:"proven,omitempty"`
	SyncedAt  time.Time          `json:"synced_at,omitzero"`
	SyncedEnd int64              `json:"synced_end,omitempty"`
	// HeldAt and HeldEnd say that the log had records up to the offset HeldEnd at the time HeldAt. If a later leader finds its log
	// empty, they tell it that the records were lost, and that it is not making the first copy. That matters only if the source may
	// compact the topic. In that case both fields are renewed whenever the log start reaches HeldEnd.
	HeldAt  time.Time `json:"held_at,omitzero"`
	HeldEnd int64     `json:"held_end,omitempty"`
	// Retention is the source's lowest delete.retention.ms since the partition was last caught up, or 0.
	Retention time.Duration `json:"retention,omitempty"`
	// GapsBelow is the offset below which leaders may have copied without proof that they missed nothing, for example across offsets that
	// the source had compacted away. A successful `moldau mirror verify` resets it to 0.
	GapsBelow int64 `json:"gaps_below,omitempty"`
	// LacksReplacements is true if the mirror has skipped values that the source had compacted away, and the source then lost the newer
	// records with the same keys before they were copied, as in a restore. The partition stays stopped.
	LacksReplacements bool `json:"lacks_replacements,omitempty"`
	// ComparedEnd is the offset that the log must reach for the last successful `moldau mirror verify` to stay valid, or 0. The
	// records below it replace the values that the mirror has skipped because of compaction. A log that becomes shorter must be
	// verified again.
	ComparedEnd int64 `json:"compared_end,omitempty"`
	// UnanchoredEnd is the highest offset at which a leader resumed copying although the earlier records were deleted, so that it could
	// not compare them. HasReturned is true while the source has some of those records again, as after a crash that undid the deletion.
	UnanchoredEnd int64 `json:"unanchored_end,omitempty"`
	HasReturned   bool  `json:"has_returned,omitempty"`
	// LossEpoch is the highest mirrorstate.Partition.LossEpoch reported; it rises when a leader may have lost committed records. MayBeShort
	// is true from such a report until the mirror has caught up with a later snapshot of the source.
	LossEpoch  int32 `json:"loss_epoch,omitempty"`
	MayBeShort bool  `json:"may_be_short,omitempty"`
	// LostEnd is the offset after the last record that any leader has lost to corruption. The cluster metadata lacks it if the controller was down.
	LostEnd int64 `json:"lost_end,omitempty"`
	// CompactedEnd is the highest offset up to which a leader has compacted the log. It is stored because a new or restored replica does not know it.
	CompactedEnd int64 `json:"compacted_end,omitempty"`
	// CheckedBelow is a leader epoch of the source. The elections of all lower epochs have been checked for lost records, so a new
	// leader need not check them again. It is the highest value that any leader has reported.
	CheckedBelow int32 `json:"checked_below,omitempty"`
}

// IsPromoted reports whether the topic's promotion to a writable topic has begun or ended. t may be nil.
func (t *Topic) IsPromoted() bool { return t != nil && t.Promotion != nil }

// MayHaveOwnRecords reports whether local producers may have written records that the source lacks. t may be nil.
func (t *Topic) MayHaveOwnRecords() bool {
	return t.IsPromoted() || t != nil && !t.WasMirror && slices.ContainsFunc(indexes(t.AdoptedPartitions), func(i int32) bool {
		p := t.progress(i)
		return p.Stop != "" || !p.Proven && p.SyncedAt.IsZero()
	})
}

// NoteRetention keeps LowestRetention up to date, and reports whether the topic must be stored.
func (t *Topic) NoteRetention(here LocalTopic) (isChanged bool) {
	_, retention := cleanupOf(here.Settings)
	if isChanged = Compacts(here.Settings) && (t.LowestRetention == nil || retention < *t.LowestRetention); isChanged {
		t.LowestRetention = &retention
	}
	return isChanged
}

// NoteChained keeps IsChained up to date, and reports whether the topic must be stored. isChained says whether the source's topic
// is a mirror now.
//
// A promotion at the source does not change how its earlier records came there. It may have lost some and copied them again, or have
// missed tombstones. So the topic counts as chained until each of its partitions has all records that the source had after the promotion.
func (t *Topic) NoteChained(now time.Time, here LocalTopic, isChained bool) (isChanged bool) {
	was := t.IsChained
	if isChained || !was {
		t.IsChained, t.unchainedAt = isChained, time.Time{}
	} else {
		t.unchainedAt = cmp.Or(t.unchainedAt, now)
		t.IsChained = slices.ContainsFunc(indexes(here.Partitions), func(i int32) bool { return !t.synced[i].at.After(t.unchainedAt) })
	}
	return t.IsChained != was
}

// NoteAdopted keeps AdoptedPartitions up to date, and reports whether the topic must be stored.
func (t *Topic) NoteAdopted(here LocalTopic) (isChanged bool) {
	was := t.AdoptedPartitions
	if t.AdoptedPartitions = 0; here.Link.Adopted {
		t.AdoptedPartitions = here.Partitions
	}
	return t.AdoptedPartitions != was
}

func (t *Topic) progress(index int32) Progress {
	if p := t.Partitions[index]; p != nil {
		return *p
	}
	return Progress{}
}

// progress returns the stored state of a partition, or the zero value if there is none or it belongs to an earlier mirror of the same name.
func (w World) progress(name string, index int32) Progress {
	if t := w.Topics[name]; t != nil && t.SinceMs == w.Local[name].Link.SinceMs {
		return t.progress(index)
	}
	return Progress{}
}

// HasOnlySourceRecords reports whether all records of a mirror are known to come from the source. Only then may it take the source's
// cleanup.policy and retention, which could otherwise delete the only copy of a record.
func (w World) HasOnlySourceRecords(name string) bool {
	return !w.hasPartition(name, func(p Progress) bool { return p.Stop != "" || w.isUnproven(name, p) })
}

func (w World) isUnproven(name string, p Progress) bool {
	return w.Local[name].Link.Adopted && !p.Proven && p.SyncedAt.IsZero()
}

func (w World) hasPartition(name string, is func(Progress) bool) bool {
	return slices.ContainsFunc(indexes(w.Local[name].Partitions), func(i int32) bool { return is(w.progress(name, i)) })
}

// DueSettings returns the settings to apply to a mirror now, chosen from copied, the source's topic settings. A paused or stopped mirror gets
// only changes that make it delete less. A topic that existed before it became a mirror gets none until its logs have matched the source's.
func (w World) DueSettings(name string, copied map[string]string) map[string]string {
	switch changed := ChangedSettings(w.Local[name], copied); {
	case w.HasOnlySourceRecords(name) && !w.Local[name].Link.Paused:
		return changed
	case w.hasPartition(name, func(p Progress) bool { return w.isUnproven(name, p) }):
		return nil
	default:
		return SettingsThatKeepMore(w.Local[name], changed)
	}
}

// LackingSettings lists the mirrors whose settings differed from the source's after the last poll.
func (w World) LackingSettings(mirrors []string) []string {
	return slices.DeleteFunc(slices.Clone(mirrors), func(name string) bool { return w.Topics[name] == nil || !w.Topics[name].LacksSettings })
}

// CleanLimits returns the offsets below which the partitions of a mirror may be compacted. copied has the source's topic settings, which
// the caller must have read after r.Newest. needs is the result of Groups.Needs, and interval is the time between two polls of the source.
func (r *Rounds) CleanLimits(now time.Time, interval time.Duration, w World, name string, copied map[string]string, needs map[client.TopicPartition]Need) (limits []mirrorstate.CleanLimit) {
	newest, t := r.Newest, w.Local[name]
	if newest == nil || t.Link.Paused || newest.Topics[name].SinceMs != t.Link.SinceMs || !Compacts(copied) || len(ChangedSettings(t, copied)) > 0 {
		return nil
	}
	_, retention := cleanupOf(copied)
	isStuck := r.Last == nil || !r.incompleteSince.IsZero() || now.Sub(r.Last.Began) > max(min(retention/2, time.Minute), 3*interval)
	for i, mark := range newest.Topics[name].Marks {
		if p := w.progress(name, int32(i)); mark > 0 && p.Stop == "" && !w.isUnproven(name, p) {
			need, isRead := needs[client.TopicPartition{Topic: name, Partition: int32(i)}]
			key := mirrorstate.Key{Topic: name, Index: int32(i), SinceMs: t.Link.SinceMs}
			limit := mirrorstate.CleanLimit{Key: key, Below: mark, KeepsDeletions: isStuck && isRead}
			// While group offsets cannot be copied, do not compact the records that the groups would read again after a
			// failover.
			if limit.KeepsDeletions && r.stuckFor(now) <= maxSizeHold {
				limit.Below = min(mark, need.From())
			}
			// Tell the leader to stop removing tombstones if it gets no new limit within this time, which is a little more than the
			// time until the next one is due.
			if isRead {
				limit.KeepsDeletionsAfter = (config.MirrorSettingsIntervals + 3) * interval
			}
			limits = append(limits, limit)
		}
	}
	return limits
}

// HandedOver lists the mirrors for which a failover with --reverse has begun but not ended.
func (w World) HandedOver(mirrors []string) []string {
	return slices.DeleteFunc(slices.Clone(mirrors), func(name string) bool {
		t := w.Topics[name]
		return t == nil || !t.IsHandedOver || t.SinceMs != w.Local[name].Link.SinceMs
	})
}

// PausedByHandover reports whether a failover with --reverse has paused a topic on this cluster, the old primary. hasEnds is true if
// the topic's final log end offsets were recorded, so that the handover was complete. The method also looks at those offsets because
// Topic.IsHandedOver is cleared before the mirror is resumed.
func (w World) PausedByHandover(name string) (isPaused, hasEnds bool) {
	t, link := w.Topics[name], w.Local[name].Link
	if t == nil || t.SinceMs != link.SinceMs || !link.Paused || !link.Adopted {
		return false, false
	}
	hasEnds = len(t.HandedOverEnds) > 0
	return t.IsHandedOver || hasEnds, hasEnds
}

// LostEnd returns the offset after the last record that any leader of the partition has lost to corruption, or 0.
func (w World) LostEnd(p mirrorstate.Partition) int64 {
	return max(p.LostEnd, w.progress(p.Topic, p.Index).LostEnd)
}

// HasStopped reports whether the stored state says that the partition has stopped copying as mirrorstate.Diverged, Stale or Deleted.
func (w World) HasStopped(name string, index int32) bool { return w.progress(name, index).Stop != "" }

func (t *Topic) change(index int32) *Progress {
	if t.Partitions == nil {
		t.Partitions = map[int32]*Progress{}
	}
	if t.Partitions[index] == nil {
		t.Partitions[index] = new(Progress)
	}
	return t.Partitions[index]
}

// NewTopic returns the initial state of a topic that has just become a mirror.
func NewTopic(link config.MirrorLink) *Topic {
	t := &Topic{SinceMs: link.SinceMs, Cluster: link.Cluster}
	t.NoteAdopted(LocalTopic{Link: link, Partitions: 1}) // The count is not known here. The next poll stores the true one.
	return t
}

// IsRelinked reports whether link points an existing mirror, with its records, at a new cluster id, because the source was restored from a backup.
func (t *Topic) IsRelinked(link config.MirrorLink) bool {
	return link.Adopted && link.SinceMs != t.SinceMs && link.Cluster != t.Cluster
}

// Relink returns the state that a mirror has under link, its new setting after the source was restored from a backup. It keeps what is
// known about skipped offsets and lost records, and drops the results of comparing the log with the old source.
func (t *Topic) Relink(link config.MirrorLink) *Topic {
	next := NewTopic(link)
	next.OwnSinceMs, next.WasMirror, next.WasCompacted = cmp.Or(t.OwnSinceMs, t.SinceMs), !t.MayHaveOwnRecords(), t.WasCompacted
	next.NeededEnds = t.NeededEnds
	for i, p := range t.Partitions {
		*next.change(i) = Progress{
			GapsBelow: p.GapsBelow, LacksReplacements: p.LacksReplacements, ComparedEnd: p.ComparedEnd, LostEnd: p.LostEnd, CompactedEnd: p.CompactedEnd,
			MayBeShort: p.MayBeShort,
		}
	}
	return next
}

// Unreplaced returns the reports of the partitions that may lack both the old and the new value of a key. That happens if the source
// compacted the old value away before it was copied, and the mirror has not reached the new one yet. A partition that has skipped
// compacted records always counts while it has no leader.
func (w World) Unreplaced(reports Reports, topics ...string) (found []mirrorstate.Partition) {
	for _, p := range w.Reported(reports, topics...) {
		was := w.progress(p.Topic, p.Index)
		needed := was.ComparedEnd
		if was.GapsBelow > 0 {
			needed = max(needed, was.GapsBelow, p.ReplacementsEnd)
		}
		if was.LacksReplacements || p.LacksReplacements || needed > 0 && (p.Reason == mirrorstate.NoLeader || p.Start < p.End && p.Committed < needed) {
			found = append(found, p)
		}
	}
	return found
}

// LoseReplacements sets Progress.LacksReplacements, which stops the partition as mirrorstate.Stale until `moldau mirror recopy` replaces it.
func (t *Topic) LoseReplacements(index int32) { t.change(index).LacksReplacements = true }

// Compacts reports whether the topic settings have a cleanup.policy that includes compact. It is false for nil, which means unknown settings.
func Compacts(settings map[string]string) bool {
	cleanup, _ := cleanupOf(settings)
	return cleanup == mirrorstate.Compacted
}

// Note updates a partition's stored state from its leader's report p, and returns true if it changed. source has the source's topic settings, or is nil.
func (t *Topic) Note(link config.MirrorLink, source map[string]string, now time.Time, p mirrorstate.Partition) bool {
	was := t.progress(p.Index)
	next := was
	next.LostEnd, next.GapsBelow = max(was.LostEnd, p.LostEnd), max(was.GapsBelow, p.WantsGapsBelow)
	next.CompactedEnd = max(was.CompactedEnd, p.CompactedEnd)
	// Once the partition has caught up, lower GapsBelow to its log end. A source that has lost records may never reach the old
	// value, and a verify could then never pass.
	if p.Reason == "" && p.Lag() == 0 && p.ConfirmedAgo >= 0 {
		next.GapsBelow, next.IsTrusted = min(next.GapsBelow, p.End), was.IsTrusted || p.End == 0
	}
	switch {
	case p.Reason == mirrorstate.Diverged, p.Reason == mirrorstate.Stale, p.Reason == mirrorstate.Deleted && link.Topic == "":
		if was.Stop != p.Reason {
			next.Stop, next.Detail = p.Reason, p.Detail
		}
	case was.Stop == mirrorstate.Stale && (p.Reason != "" || p.Lag() != 0): // A partition stays stale until it has caught up.
	case p.Proven:
		next.Stop, next.Detail, next.Proven = "", "", link.Adopted
	}
	next.noteReplacements(p)
	t.noteReturn(&next, now, p)
	t.noteElections(&next, now, p)
	t.noteLoss(&next, Compacts(source) || link.Adopted || t.OwnSinceMs > 0, now, p)
	if next.Stop != "" || p.Reason == mirrorstate.OtherCluster { // Earlier records may differ from the source's, even if the last batch matches again later.
		next.IsTrusted = false
	}
	if next.Stop != was.Stop && next.Stop != "" || p.Reason == mirrorstate.OtherCluster || p.WantsGapsBelow > 0 {
		t.voidComparisons(p.Index, now)
	}
	cleanup, retention := cleanupOf(source)
	if cleanup == mirrorstate.Compacted && (was.Retention == 0 || retention < was.Retention || p.Reason == "" && p.Lag() == 0) {
		next.Retention = max(retention, time.Nanosecond)
	}
	if cleanup != mirrorstate.NotCompacted && was.HeldEnd <= p.Start && p.Start < p.End {
		next.HeldAt, next.HeldEnd = now, p.End
	}
	if next == was {
		return false
	}
	*t.change(p.Index) = next
	return true
}

func (p *Progress) noteReplacements(report mirrorstate.Partition) {
	if p.LacksReplacements = p.LacksReplacements || report.LacksReplacements; p.LacksReplacements && p.Stop == "" {
		p.Stop, p.Detail = mirrorstate.Stale, "the source has lost records for which compaction had removed older values"
	}
}

// CorrectReport returns the report p, corrected if it comes from a leader that does not know yet that its partition lacks records
// (Progress.LacksReplacements). The corrected report makes the coordinator send the stored state to that leader, and copy no group
// offsets meanwhile.
func (t *Topic) CorrectReport(p mirrorstate.Partition) mirrorstate.Partition {
	if t.progress(p.Index).LacksReplacements && !p.LacksReplacements {
		p.NeedsHistory, p.ConfirmedAgo = true, mirrorstate.Unknown
	}
	return p
}

func cleanupOf(source map[string]string) (_ mirrorstate.Cleanup, deleteRetention time.Duration) {
	get := settingsGetter(source)
	deleteRetention = get.DurationFromMillis(config.DeleteRetentionMs)
	switch {
	case source == nil:
		return "", deleteRetention
	case slices.Contains(config.SplitList(get(config.CleanupPolicy)), "compact"):
		return mirrorstate.Compacted, deleteRetention
	}
	return mirrorstate.NotCompacted, deleteRetention
}

// History returns what a partition's leader must know about the findings of earlier leaders. source has the source's topic settings, or is nil.
func (t *Topic) History(now time.Time, link config.MirrorLink, source map[string]string, p mirrorstate.Partition) *mirrorstate.History {
	was := t.progress(p.Index)
	h := &mirrorstate.History{Stop: was.Stop, Detail: was.Detail, Proven: was.Proven, SyncedAgo: mirrorstate.Unknown, GapsBelow: was.GapsBelow}
	h.LacksReplacements, h.CheckedBelow, h.IsChained = was.LacksReplacements, was.CheckedBelow, t.IsChained
	if h.Cleanup, h.DeleteRetention = cleanupOf(source); was.Retention > 0 {
		h.DeleteRetention = min(h.DeleteRetention, was.Retention)
	}
	newest := t.synced[p.Index]
	for _, reached := range []syncPoint{newest.syncPoint, {was.SyncedAt, was.SyncedEnd}, {was.HeldAt, was.HeldEnd}} {
		if reached.end > p.Start {
			h.ReachedAgo, h.ReachedEnd = max(now.Sub(reached.at), 0), reached.end
			break
		}
	}
	endAtLink := valueOr(t.HandedOverEnds, p.Index, 0) // It is not 0 only after a failover with --reverse.
	switch {
	case newest.at.After(was.SyncedAt) && newest.end <= p.End:
		h.SyncedAgo, h.SyncedEnd = max(now.Sub(newest.at), 0), newest.end
	case !was.SyncedAt.IsZero() && was.SyncedEnd <= p.End:
		h.SyncedAgo, h.SyncedEnd = max(now.Sub(was.SyncedAt), 0), was.SyncedEnd
	case !link.Adopted && endAtLink <= p.End: // The log was empty or complete when it became a mirror.
		h.SyncedAgo, h.SyncedEnd = max(now.Sub(time.UnixMilli(link.SinceMs)), 0), endAtLink
	}
	return h
}

// maxSizeHold is how long the records that groups need are protected from retention.bytes and compaction while their offsets cannot be copied.
const maxSizeHold = time.Hour

// Start returns the offset up to which a mirror partition may delete old records. That is normally the source's log start. But after a
// failover, a group resumes from its copied offset, which may be lower, so the mirror keeps the records from that offset on. needs has
// those offsets (Groups.Needs). Start ignores them if no group offsets could be copied for so long that the disk could fill.
func (r *Rounds) Start(now time.Time, t LocalTopic, p client.TopicPartition, needs map[client.TopicPartition]Need) int64 {
	if r.Newest == nil || r.Newest.Topics[p.Topic].SinceMs != t.Link.SinceMs {
		return 0
	}
	start := r.Newest.Start(p.Topic, p.Partition)
	need, isNeeded := needs[p]
	if unseen := needs[anyPartitionOf(p.Topic)]; unseen.groups > need.groups && r.Newest.Incomplete != nil { // A group whose offsets could not be read may have begun to read this partition.
		need, isNeeded = unseen, true
	}
	needed := need.From()
	if !isNeeded || needed >= start {
		return start
	}
	stuck, get := r.stuckFor(now), settingsGetter(t.Settings)
	if get.Int(config.RetentionMs) >= 0 && stuck > max(get.DurationFromMillis(config.RetentionMs), time.Minute) || get.Int(config.RetentionBytes) >= 0 && stuck > maxSizeHold {
		return start
	}
	if r.Last != nil && r.Last.Topics[p.Topic].SinceMs == t.Link.SinceMs {
		return min(max(needed, r.Last.Start(p.Topic, p.Partition)), start)
	}
	return needed
}

// stuckFor returns how long the coordinator has been unable to finish copying the offsets of all groups, or 0 if no snapshot is waiting.
func (r *Rounds) stuckFor(now time.Time) time.Duration {
	if !r.incompleteSince.IsZero() {
		return now.Sub(r.incompleteSince)
	}
	if oldest := r.Waiting(); oldest != nil {
		return now.Sub(oldest.Began)
	}
	return 0
}
