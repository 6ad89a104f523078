package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Topic is what must outlive the leaders of a mirror's partitions, and its promotion.
type Topic struct {
	SinceMs    int64               `json:"since_ms"`
	Partitions map[int32]*Progress `json:"partitions,omitempty"`
	Promotion  *Promotion          `json:"promotion,omitempty"`
	// Cluster is that of the link.
	Cluster string `json:"cluster,omitempty"`
	// AdoptedPartitions is the number of partitions while the link is adopted, and else 0. It outlives the deletion of the topic.
	AdoptedPartitions int32 `json:"adopted_partitions,omitempty"`
	// WasMirror is true if the link is adopted only because the source was restored.
	WasMirror bool `json:"was_mirror,omitempty"`
	// IsHandedOver is true on the old side while a change of sides has not ended. It may have the only copy of some records.
	IsHandedOver bool `json:"is_handed_over,omitempty"`
	// HandedOverEnds has the end of each partition when this side has stopped its producers for a change of sides.
	HandedOverEnds []int64 `json:"handed_over_ends,omitempty"`
	// OwnSinceMs is the time after which a commit here is a group's own, or 0 if that is SinceMs. It is later after a
	// change of sides, and earlier after a restore of the source.
	OwnSinceMs int64 `json:"own_since_ms,omitempty"`
	// VouchedMs is SinceMs once a round has ended that has looked at the topic. Before that, the offsets of groups say nothing about its records.
	VouchedMs int64 `json:"vouched_ms,omitempty"`
	// NeededEnds has the marks of the last round that has committed offsets. Its groups may have written anywhere below them.
	NeededEnds []int64 `json:"needed_ends,omitempty"`
	// IsPassedOver is true if the last round has not waited for the topic, because the source had deleted it.
	IsPassedOver bool `json:"is_passed_over,omitempty"`
	// IsChained is true if the source's topic was itself a mirror at the last look.
	IsChained bool `json:"is_chained,omitempty"`
	// SourceCompacts is true if the source has compacted the topic at the last look. A paused or tiered mirror does not take that setting.
	SourceCompacts bool `json:"source_compacts,omitempty"`
	// WasCompacted is true if the source has ended to compact the topic, until a comparison has passed. Each replica here may have removed other records before that.
	WasCompacted bool `json:"was_compacted,omitempty"`
	// LowestRetention is the lowest delete.retention.ms that the mirror has had while it was compacted, or nil.
	LowestRetention *time.Duration `json:"lowest_retention,omitempty"`
	// LacksSettings is true if the mirror has not taken all copied settings at the last look.
	LacksSettings bool `json:"lacks_settings,omitempty"`

	// synced is newer than what the Partitions have, and not stored. See NoteSynced.
	synced map[int32]syncState

	// These are not stored, because no comparison or round outlives its coordinator.
	lossSeenAt time.Time           // Of the last report that has raised a LossEpoch.
	doubtedAt  time.Time           // Of the last call of Doubt.
	failedAt   map[int32]time.Time // See voidComparisons.
}

// Progress is what is stored of a partition. Most of it makes a mirrorstate.History.
type Progress struct {
	// IsTrusted is true if the partition was empty under this link or has passed a comparison, and nothing has spoken against it since.
	IsTrusted bool `json:"is_trusted,omitempty"`

	Stop      mirrorstate.Reason `json:"stop,omitempty"`
	Detail    string             `json:"detail,omitempty"`
	Proven    bool               `json:"proven,omitempty"`
	SyncedAt  time.Time          `json:"synced_at,omitzero"`
	SyncedEnd int64              `json:"synced_end,omitempty"`
	// HeldAt and HeldEnd are of the first report with records that the log still has, unless the source is known not to compact.
	// They show a lost log also if it has never reached the mark of a round.
	HeldAt  time.Time `json:"held_at,omitzero"`
	HeldEnd int64     `json:"held_end,omitempty"`
	// Retention is the lowest delete.retention.ms that was seen since the partition last had all records, or 0.
	Retention time.Duration `json:"retention,omitempty"`
	// GapsBelow is not 0 if leaders may have passed gaps or have gone on without a sure anchor below this offset, and no comparison has covered them.
	GapsBelow int64 `json:"gaps_below,omitempty"`
	// LacksReplacements is true if a leader has reported it, or if the source was restored before they were copied. The partition then stays stopped.
	LacksReplacements bool `json:"lacks_replacements,omitempty"`
	// ComparedEnd is not 0 if a comparison has covered gaps. It has relied on the records below this offset.
	ComparedEnd int64 `json:"compared_end,omitempty"`
	// UnanchoredEnd is the highest that a leader has reported. HasReturned is true while the source's log begins below it.
	UnanchoredEnd int64 `json:"unanchored_end,omitempty"`
	HasReturned   bool  `json:"has_returned,omitempty"`
	// LossEpoch is the highest that a leader has reported. MayBeShort is true until a round has ended that began after that report.
	LossEpoch  int32 `json:"loss_epoch,omitempty"`
	MayBeShort bool  `json:"may_be_short,omitempty"`
	// LostEnd is the highest that a leader has reported. The metadata misses it if the controller was away.
	LostEnd int64 `json:"lost_end,omitempty"`
	// CompactedEnd is the highest that a leader has reported. A restore and a new replica forget it.
	CompactedEnd int64 `json:"compacted_end,omitempty"`
}

// IsPromoted reports whether a promotion has begun. t may be nil.
func (t *Topic) IsPromoted() bool { return t != nil && t.Promotion != nil }

// MayHaveOwnRecords reports whether the topic has taken producers here, and nothing shows that the source has their records. t may be nil.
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

// progress is zero if nothing is stored for the topic's present link.
func (w World) progress(name string, index int32) Progress {
	if t := w.Topics[name]; t != nil && t.SinceMs == w.Local[name].Link.SinceMs {
		return t.progress(index)
	}
	return Progress{}
}

// HasOnlySourceRecords reports whether a mirror may take the source's settings. Otherwise it may have the only copy of
// some records, which the source's cleanup.policy or retention would delete.
func (w World) HasOnlySourceRecords(name string) bool {
	return !w.hasPartition(name, func(p Progress) bool { return p.Stop != "" || w.isUnproven(name, p) })
}

func (w World) isUnproven(name string, p Progress) bool {
	return w.Local[name].Link.Adopted && !p.Proven && p.SyncedAt.IsZero()
}

func (w World) hasPartition(name string, is func(Progress) bool) bool {
	return slices.ContainsFunc(indexes(w.Local[name].Partitions), func(i int32) bool { return is(w.progress(name, i)) })
}

// DueSettings returns those of the copied settings that a mirror must get now. If a partition has stopped, the others
// go on, so the topic still takes the settings that delete less. So does a paused one, which must keep its records.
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

// LackingSettings lists those of the mirrors that had other settings than their source at the last look.
func (w World) LackingSettings(mirrors []string) []string {
	return slices.DeleteFunc(slices.Clone(mirrors), func(name string) bool { return w.Topics[name] == nil || !w.Topics[name].LacksSettings })
}

// CleanLimits returns how far a mirror may be compacted. The copied settings must have been read after the newest round's marks.
// needs is the result of Groups.Needs, and interval is the time between two rounds.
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
			if limit.KeepsDeletions && r.stuckFor(now) <= maxSizeHold { // At the source, min.compaction.lag.ms may have let the groups see each record.
				limit.Below = min(mark, need.From())
			}
			if isRead { // The next limit comes with the next look at the settings, which may be a little late.
				limit.KeepsDeletionsAfter = (config.MirrorSettingsIntervals + 3) * interval
			}
			limits = append(limits, limit)
		}
	}
	return limits
}

// HandedOver lists those of the mirrors for which a change of sides has begun, and not ended.
func (w World) HandedOver(mirrors []string) []string {
	return slices.DeleteFunc(slices.Clone(mirrors), func(name string) bool {
		t := w.Topics[name]
		return t == nil || !t.IsHandedOver || t.SinceMs != w.Local[name].Link.SinceMs
	})
}

// PausedByHandover reports whether a mirror still has the link that a handover has set, and whether that has told the new side its ends.
// IsHandedOver alone cannot tell that, because it is cleared before the link changes.
func (w World) PausedByHandover(name string) (isPaused, hasEnds bool) {
	t, link := w.Topics[name], w.Local[name].Link
	if t == nil || t.SinceMs != link.SinceMs || !link.Paused || !link.Adopted {
		return false, false
	}
	hasEnds = len(t.HandedOverEnds) > 0
	return t.IsHandedOver || hasEnds, hasEnds
}

// LostEnd returns the offset after the last record that this or an earlier leader has given up as damaged, or 0.
func (w World) LostEnd(p mirrorstate.Partition) int64 {
	return max(p.LostEnd, w.progress(p.Topic, p.Index).LostEnd)
}

// HasStopped reports whether the last thing that the leaders of a partition have found out is a reason to stop.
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

// NewTopic returns the record of a topic that has got a link.
func NewTopic(link config.MirrorLink) *Topic {
	t := &Topic{SinceMs: link.SinceMs, Cluster: link.Cluster}
	t.NoteAdopted(LocalTopic{Link: link, Partitions: 1}) // The next look knows their number.
	return t
}

// IsRelinked reports whether a mirror has kept its records under a new link, because its source was restored.
func (t *Topic) IsRelinked(link config.MirrorLink) bool {
	return link.Adopted && link.SinceMs != t.SinceMs && link.Cluster != t.Cluster
}

// Relink returns the record for such a link. It keeps what the log lacks, and forgets how the log has compared with the old source.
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

// Unreplaced returns the reports of those partitions of a mirror that may lack the records which have replaced those in
// their gaps. That includes each partition with gaps and without a leader.
func (w World) Unreplaced(reports Reports, name string) (found []mirrorstate.Partition) {
	for i := range w.Local[name].Partitions {
		was, p := w.progress(name, i), reports.Of(name, i, w.Local[name].Link.SinceMs)
		needed := was.ComparedEnd
		if was.GapsBelow > 0 {
			needed = max(needed, was.GapsBelow, p.ThinnedEnd)
		}
		if was.LacksReplacements || p.LacksReplacements || needed > 0 && (p.Reason == mirrorstate.NoLeader || p.Start < p.End && p.Committed < needed) {
			found = append(found, p)
		}
	}
	return found
}

// LoseReplacements stops a partition as stale until it is copied again.
func (t *Topic) LoseReplacements(index int32) { t.change(index).LacksReplacements = true }

// Compacts reports whether settings are known, and ask for compaction.
func Compacts(settings map[string]string) bool {
	cleanup, _ := cleanupOf(settings)
	return cleanup == mirrorstate.Compacted
}

// Note takes the report of a leader, and reports whether the topic must be stored. source has the copied settings, or is nil.
func (t *Topic) Note(link config.MirrorLink, source map[string]string, now time.Time, p mirrorstate.Partition) bool {
	was := t.progress(p.Index)
	next := was
	next.LostEnd, next.GapsBelow = max(was.LostEnd, p.LostEnd), max(was.GapsBelow, p.WantsGapsBelow)
	next.CompactedEnd = max(was.CompactedEnd, p.CompactedEnd)
	if p.Reason == "" && p.Lag() == 0 && p.ConfirmedAgo >= 0 { // A source that has lost records may never reach that offset again.
		next.GapsBelow, next.IsTrusted = min(next.GapsBelow, p.End), was.IsTrusted || p.End == 0
	}
	switch {
	case p.Reason == mirrorstate.Diverged, p.Reason == mirrorstate.Stale, p.Reason == mirrorstate.Deleted && link.Topic == "":
		if was.Stop != p.Reason {
			next.Stop, next.Detail = p.Reason, p.Detail
		}
	case was.Stop == mirrorstate.Stale && (p.Reason != "" || p.Lag() != 0): // Only records without a gap prove it wrong.
	case p.Proven:
		next.Stop, next.Detail, next.Proven = "", "", link.Adopted
	}
	next.noteReplacements(p)
	t.noteReturn(&next, now, p)
	t.noteLoss(&next, Compacts(source) || link.Adopted || t.OwnSinceMs > 0, now, p)
	if next.Stop != "" || p.Reason == mirrorstate.OtherCluster { // The source may have other records, also if it returns with our last batch.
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

// CorrectReport is for a new leader that does not know LacksReplacements. It must get the history, and no round may count on it.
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

// History returns what a leader has asked for. source has the copied settings, or is nil if the source does not tell them.
func (t *Topic) History(now time.Time, link config.MirrorLink, source map[string]string, p mirrorstate.Partition) *mirrorstate.History {
	was := t.progress(p.Index)
	h := &mirrorstate.History{Stop: was.Stop, Detail: was.Detail, Proven: was.Proven, SyncedAgo: mirrorstate.Unknown, GapsBelow: was.GapsBelow}
	h.LacksReplacements = was.LacksReplacements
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
	switch {
	case newest.at.After(was.SyncedAt) && newest.end <= p.End:
		h.SyncedAgo, h.SyncedEnd = max(now.Sub(newest.at), 0), newest.end
	case !was.SyncedAt.IsZero() && was.SyncedEnd <= p.End:
		h.SyncedAgo, h.SyncedEnd = max(now.Sub(was.SyncedAt), 0), was.SyncedEnd
	case !link.Adopted && t.endAtLink(p.Index) <= p.End: // It was empty then, or had all that the source had.
		h.SyncedAgo, h.SyncedEnd = max(now.Sub(time.UnixMilli(link.SinceMs)), 0), t.endAtLink(p.Index)
	}
	return h
}

// endAtLink returns where a partition ended when it became a mirror, unless the link is adopted.
func (t *Topic) endAtLink(index int32) int64 {
	if int(index) < len(t.HandedOverEnds) {
		return t.HandedOverEnds[index]
	}
	return 0
}

// maxSizeHold is how long stuck rounds may keep a topic above its retention.bytes, or keep it from being compacted.
const maxSizeHold = time.Hour

// Start returns how far the log start of a mirror partition may rise. needs is the result of Groups.Needs.
//
// The source may delete what a group has processed there. After a disaster the group repeats that work here, so the
// records must stay until a round has brought the later offset. But stuck rounds must not fill the disk.
func (r *Rounds) Start(now time.Time, t LocalTopic, p client.TopicPartition, needs map[client.TopicPartition]Need) int64 {
	if r.Newest == nil || r.Newest.Topics[p.Topic].SinceMs != t.Link.SinceMs {
		return 0
	}
	start := r.Newest.Start(p.Topic, p.Partition)
	need, isNeeded := needs[p]
	if unseen := needs[anyPartitionOf(p.Topic)]; unseen.groups > need.groups && r.Newest.Incomplete != nil { // A group may have got its first offset there.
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

// stuckFor returns how long no round with all groups has ended although one has begun, or 0.
func (r *Rounds) stuckFor(now time.Time) time.Duration {
	if !r.incompleteSince.IsZero() {
		return now.Sub(r.incompleteSince)
	}
	if oldest := r.Waiting(); oldest != nil {
		return now.Sub(oldest.Began)
	}
	return 0
}
