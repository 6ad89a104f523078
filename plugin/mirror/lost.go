package mirror

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
)

// promoteAfterLoss implements `promote --source-is-lost`. It does not contact the source, and warns where a planned promotion would refuse.
func (c *command) promoteAfterLoss(ctx context.Context, w plan.World, topics []string) error {
	reports := c.askLeaders(ctx, false)
	if err := c.noteReports(w, reports); err != nil { // Store the reports now, because a poll that hangs on the lost source may have kept the periodic work from doing so.
		return err
	}
	if err := c.commitLastOffsets(ctx, reports, topics); err != nil {
		return err
	}
	groups := c.recallGroups(ctx, w, reports, topics)
	c.warnOfMirror(ctx, topics)
	c.warnOfTombstones(reports, topics)
	c.warnOfAges(ctx, topics)
	c.noteMovedGroups(c.groups.Moved())
	defer c.ageReply(time.Now())
	if all := c.warnOfPartitions(ctx, w, topics, groups); groups.hasOffsets {
		c.warnOfFirstCopies(w, all)
	}
	if c.Apply {
		if err := c.storeWarnings(); err != nil { // Store the warnings first, because placeGroups removes their causes, and a repeated command must still show them.
			return err
		}
		c.placeGroups(ctx, groups, topics)
		synced, err := c.flush(ctx, 0)
		if err != nil {
			c.note("WARNING: %v", err)
		}
		c.correctEnds(reports, synced)
	}
	c.noteIfAny(union(c.groups.Behind(1), plan.Refused(groups.due)),
		"WARNING: the groups %s have members here, and have not got their offsets of the source; they may skip records, so stop them and reset their offsets")
	slices.Sort(c.reply.Notes)
	return c.removeLinks(ctx, w, reports, topics)
}

// correctEnds checks whether a log became shorter during the promotion, as after a power cut. earlier has the leaders' reports from
// the start of the command, and synced those from the final fsync. For each shorter log, it lowers the end offset in earlier and in
// the command's reply, and adds a warning.
func (c *command) correctEnds(earlier, synced plan.Reports) {
	var unsure []string
	for i := range c.reply.Sources[0].Partitions {
		told := &c.reply.Sources[0].Partitions[i]
		p, isReported := synced.Partitions[told.Key]
		if isReported && p.End < earlier.Partitions[told.Key].End {
			earlier.Partitions[told.Key] = p
		}
		if told.Reason == mirrorstate.NoLeader || isReported && p.End >= told.End && p.LossEpoch <= told.LossEpoch {
			continue
		}
		if told.IsComplete, told.SyncedAgo = false, mirrorstate.Unknown; isReported {
			told.End, told.Committed, told.Stable, told.LastTimestampMs = p.End, p.Committed, p.Stable, p.LastTimestampMs
		}
		unsure = append(unsure, client.TopicPartition{Topic: told.Topic, Partition: told.Index}.String())
	}
	c.noteIfAny(unsure, "WARNING: %s may have lost records during the promotion; check the offsets of the groups that use them, and on the way back, save all their records")
}

// ageReply adds the time that the promotion has taken to each partition's time lag (SyncedAgo) in the reply. The client subtracts that
// lag from its own clock, and would otherwise claim that the copy is more recent than it is.
func (c *command) ageReply(since time.Time) {
	for _, s := range c.reply.Sources {
		for i := range s.Partitions {
			if p := &s.Partitions[i]; p.SyncedAgo >= 0 {
				p.SyncedAgo += time.Since(since)
			}
		}
	}
}

const (
	maxWarningBytes = 64 << 10
	// recopyWarning begins each stored warning of `moldau mirror recopy`, so that repeatWarnings can leave it out of a promotion's reply.
	recopyWarning = "WARNING of the recopy at "
)

func (c *command) storeWarnings() error {
	spec := c.spec
	for _, note := range c.reply.Notes {
		if c.Action == mirrorstate.Recopy {
			note = strings.Replace(note, "WARNING", recopyWarning+time.Now().UTC().Format(time.RFC3339), 1)
		}
		if line := inOneLine(note) + "\n"; strings.HasPrefix(note, "WARNING") && !strings.Contains(spec.Warnings, line) {
			spec.Warnings += line
		}
	}
	for len(spec.Warnings) > maxWarningBytes {
		_, spec.Warnings, _ = strings.Cut(spec.Warnings, "\n")
	}
	if spec.Warnings == c.spec.Warnings {
		return nil
	}
	return c.storeSpec(spec)
}

// repeatWarnings adds the stored warnings of earlier runs to the reply, because the operator may not have received them.
func (c *command) repeatWarnings() {
	for line := range strings.Lines(c.spec.Warnings) {
		if strings.HasPrefix(line, recopyWarning) != (c.Action == mirrorstate.Recopy) {
			continue
		}
		if line = strings.TrimSuffix(line, "\n"); !slices.ContainsFunc(c.reply.Notes, func(note string) bool { return inOneLine(note) == line }) {
			c.note("%s", strings.Replace(line, "WARNING:", "WARNING of an earlier promotion:", 1))
		}
	}
}

// repeatEnds adds to the reply the partitions' end offsets that earlier promotions have reported.
func (c *command) repeatEnds(w plan.World) {
	for _, name := range c.promotedWhere(func(name string, _ *plan.Promotion) bool {
		return c.isAsked(name) && !w.IsMirror(name) && !w.HasLostPromoted(name)
	}) {
		for _, end := range c.topics[name].Promotion.Told {
			if len(c.reply.Sources) == 0 {
				c.reply.Sources = []mirrorstate.Source{{Name: c.name, LastRound: c.spec.LastRound, IsRoundOutdated: c.spec.IsRoundOutdated(), Groups: len(c.groups.ByName)}}
			}
			committed := end.End
			// A Stable below End normally shows an open transaction. Here it is lower because the source has lost records, so report
			// the same value as committed.
			if slices.Contains(c.topics[name].Promotion.Shortened, end.Partition) {
				committed = end.Stable
			}
			c.reply.Sources[0].Partitions = append(c.reply.Sources[0].Partitions, mirrorstate.Partition{
				Topic: name, Index: end.Partition, End: end.End, Committed: committed, Stable: end.Stable, IsComplete: end.IsComplete,
				SourceEnd: mirrorstate.Unknown, SyncedAgo: mirrorstate.Unknown,
			})
		}
	}
}

// warnOfDeleted warns about topics that were deleted here after their promotion, unless the source is known to lack them too.
func (c *command) warnOfDeleted(w plan.World) {
	deleted := c.promotedWhere(func(name string, p *plan.Promotion) bool {
		return !w.IsMirror(name) && w.HasLostPromoted(name) && p.Reverse == "" && (w.Source == nil || w.Source[name].Partitions > 0)
	})
	c.noteIfAny(deleted, "WARNING: %s were deleted here after their promotion; only the source has their records, and the groups that wrote to them are ahead")
}

// giveUpFollowing ends a failover with --reverse whose old primary was lost before it began to mirror this cluster.
func (c *command) giveUpFollowing() error {
	var changed []string
	for _, name := range c.promotedWhere(func(name string, p *plan.Promotion) bool { return p.Reverse != "" && !p.IsFollowed && c.isAsked(name) }) {
		if c.change("end", "topic", name, "the former source is no longer asked to follow it; if it returns, run moldau mirror start --existing there"); c.Apply {
			c.topics[name].Promotion.IsFollowed, changed = true, append(changed, name)
		}
	}
	return c.storeTopics(changed)
}

func inOneLine(note string) string { return strings.ReplaceAll(note, "\n", " ") }

// warnOfFirstCopies warns about mirrors that may lack a group's output, because group offsets were copied without waiting for them:
// partitions that have never caught up, and topics that the source has deleted. It includes the topics that are not promoted now.
func (c *command) warnOfFirstCopies(w plan.World, partitions []mirrorstate.Partition) {
	var copying []string
	for _, p := range partitions {
		if t := c.topics[p.Topic]; w.IsMirror(p.Topic) && (t == nil || t.CoveredMs != t.SinceMs && !t.IsHandedOver) && p.Lag() != 0 {
			copying = append(copying, client.TopicPartition{Topic: p.Topic, Partition: p.Index}.String())
		}
	}
	c.noteIfAny(copying, "WARNING: the copy of %s has not caught up since it began, so the groups that write to them may be ahead; reset their offsets")
	c.noteIfAny(slices.DeleteFunc(w.Mirrors(), func(name string) bool { return c.topics[name] == nil || !c.topics[name].IsPassedOver }),
		"WARNING: the source has deleted %s, perhaps before all was copied, so the groups that wrote to them may be ahead")
}

// commitLastOffsets commits the newest group offsets for which all records are copied. With --allow-inconsistent, it then commits the
// offsets last read from the source, even if records are missing.
func (c *command) commitLastOffsets(ctx context.Context, reports plan.Reports, topics []string) error {
	if round := c.rounds.Ready(reports); round != nil && c.Apply {
		if err := c.endRound(ctx, round); err != nil {
			c.note("the groups keep older offsets: %v", err)
		}
	}
	switch newest := c.rounds.Newest; {
	case !c.Loose:
	case newest == nil:
		c.note("--allow-inconsistent has no effect, because this coordinator has not read any offsets at the source")
	default:
		c.note("WARNING: the groups get their offsets of %s, capped at the last stable offsets; a pipeline may skip records whose results are not here", newest.Began.UTC().Format(time.RFC3339))
		if !c.Apply {
			break
		}
		if err := c.storeWarnings(); err != nil {
			return err
		}
		if err := c.commit(ctx, c.groups.Due(newest, newest.LooseLimit(reports, topics))); err != nil {
			return refusePromotion("%w", err)
		}
	}
	return nil
}

// recalledGroups describes the local group offsets at the time of `promote --source-is-lost`.
type recalledGroups struct {
	needs      map[client.TopicPartition]plan.Need // By partition, the lowest local offset of the groups that the mirror copies.
	lowest     map[client.TopicPartition]plan.Need // The lowest offsets of all groups, including purely local ones.
	hasOffsets bool                                // Some group has, or may have, a local offset.
	due        map[string][]plan.Commit            // The commits for groups that lack a local offset; see plan.Groups.Unplaced.
}

func (c *command) recallGroups(ctx context.Context, w plan.World, reports plan.Reports, topics []string) (g recalledGroups) {
	listed, share, unlisted := listGroups(ctx, c.local, allGroups())
	for name, group := range c.groups.ByName {
		listed[name], share[name] = "", group.IsShare()
	}
	local, unread := readOffsets(ctx, c.local, slices.Collect(maps.Keys(listed)), share, withOrigins)
	if err := cmp.Or(unlisted, firstOf(unread)); err != nil {
		c.note("WARNING: some groups here cannot be read, and may be beyond the end of their partitions: %v", err)
	}
	c.noteIfAny(c.groups.Recall(w, local, unread),
		"WARNING: the groups %s have begun to work here since the last look, and keep their own offsets; if they were only tried here, they skip records, so reset their offsets")
	chosen, _ := mirrorstate.NewPattern(c.spec.Choice.Groups)
	c.noteIfAny(local.GroupsIn(topics, func(group string, o plan.Offset) bool { return o.IsCopy && !chosen.Matches(group) }),
		"WARNING: the groups %s keep old offsets, because --groups leaves them out; they repeat records, or skip some if the log now begins later")
	c.noteIfAny(local.GroupsIn(w.MirrorsBeside(topics), func(_ string, o plan.Offset) bool { return o.IsCopy }),
		"WARNING: the groups %s read topics that stay mirrors; if they start here before those are promoted, they may skip records there")
	c.noteIfAny(w.BeyondEnd(local, c.askLeaders(ctx, false), topics),
		"WARNING: groups are beyond the end of %s, and would skip new records; reset their offsets")
	g.needs, g.hasOffsets = c.groups.FinalNeeds(local), unlisted != nil || len(unread) > 0
	g.due = c.groups.Unplaced(w, local, reports, topics)
	for _, commits := range g.due {
		for _, placed := range commits {
			g.needs[placed.TopicPartition] = g.needs[placed.TopicPartition].With(plan.NoOffset)
		}
	}
	g.lowest = maps.Clone(g.needs)
	for _, offsets := range local {
		for p, o := range offsets {
			g.lowest[p], g.hasOffsets = g.lowest[p].With(o.At), true
		}
	}
	return g
}

// placeGroups commits the log start for each group that lacks an offset in a partition, and resets the start offsets of share groups.
func (c *command) placeGroups(ctx context.Context, g recalledGroups, topics []string) {
	if err := c.commit(ctx, g.due); err != nil {
		c.note("WARNING: a group may skip records of a partition in which it has no offset yet: %v", err)
	}
	if err := c.resetShareStarts(ctx, topics); err != nil {
		c.note("WARNING: a share group may skip records that only a trial has acknowledged: %v", err)
	}
}

func (c *command) warnOfMirror(ctx context.Context, topics []string) {
	if problem, _ := c.checkOwnsBucket(ctx); problem != "" {
		c.note("WARNING: %s", problem)
	}
	if c.spec.IsRecopying && (len(c.groups.ByName) > 0 || c.problems["groups"] != "" || c.rounds.Newest == nil && c.spec.Choice.Groups != "") {
		c.note("WARNING: a mirror was deleted or added, or a recopy has not ended, so the groups may be ahead of what they have written, or lack offsets; reset the offsets of those that use such a topic")
	}
	w := c.world()
	lacking := w.Uncopied()
	if w.Source == nil {
		lacking = union(strings.Fields(c.spec.Taken), c.warnings.Names(plan.Uncopied, plan.AtSource))
	}
	c.noteIfAny(lacking, "WARNING: %s have partitions at the source of which nothing was copied; if the source returns, save all their records")
	if c.spec.HasNewGroups && c.spec.IsRoundOutdated() {
		c.note("WARNING: no sync cycle has completed since --groups was changed, so the groups that it added may have no offsets")
	}
	c.noteIfAny(slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return c.topics[name] == nil || !c.topics[name].IsChained }),
		"WARNING: the source's topics %s are themselves mirrors, or were until lately; if their copy there was not complete, the groups that write to them may be ahead")
	if err := c.checkSizes(ctx, topics); err != nil {
		c.note("WARNING: %v; first pause the mirror, and raise the setting", err)
	}
	if c.problems["records"] != "" {
		c.note("WARNING: the source has the only copy of some older records; if it returns, save those that moldau mirror start --existing names, and all from SAVE FROM on")
	}
	c.noteIfAny(c.warnings.Names(plan.Strayed, plan.Here), "WARNING: "+strayedText)
	if len(c.groups.ByName) > 0 {
		c.noteIfAny(c.promotedWhere(func(_ string, p *plan.Promotion) bool { return len(p.Beyond)+len(p.Shortened) > 0 }),
			"WARNING: the source has gone on with %s after their promotion, so the groups that write to them may be ahead; reset their offsets")
		c.noteIfAny(c.promotedWhere(func(_ string, p *plan.Promotion) bool { return p.IsHidden }),
			"WARNING: the source has not told whether it has gone on with %s after their promotion; if it has, the groups that write to them are ahead")
	}
	c.noteIfAny(c.listBeyondEpoch(topics, plan.Here), "WARNING: "+beyondEpochText)
	c.noteIfAny(c.warnings.Names(plan.Rewound, plan.Here),
		"WARNING: the groups %s have had lower offsets at the source than here, as after a reset there; they may be ahead of what they have written, so reset their offsets")
	c.noteIfAny(c.warnings.Names(plan.Orphan, plan.Here), "WARNING: "+orphansText)
	if slices.Contains(topics, client.DefaultRegistryTopic) {
		c.note("WARNING: copied records may name a schema that was not copied, whose id the registry would give out again; import such schemas with their ids first")
	}
}

// warnOfPartitions adds the status of the partitions being promoted to the reply, with a warning for each kind of possible data loss.
// It returns the status of all mirror partitions, promoted or not.
func (c *command) warnOfPartitions(ctx context.Context, w plan.World, topics []string, groups recalledGroups) (all []mirrorstate.Partition) {
	checked, bucketErr := c.askBuckets(ctx, topics, 0)
	if bucketErr != nil {
		c.note("WARNING: %v; if the source returns, it has the only copy of them", bucketErr)
	}
	c.publish()
	s := c.status(ctx, true)
	all = slices.Clone(s.Partitions)
	s.Partitions = slices.DeleteFunc(s.Partitions, func(p mirrorstate.Partition) bool { _, found := slices.BinarySearch(topics, p.Topic); return !found })
	c.reply.Sources = []mirrorstate.Source{s}
	retained, warnings := c.findRetained(ctx, w, s.Partitions), map[string][]string{}
	tooLarge, sizeErr := c.findLarger(ctx, topics, plan.LocalTopic.SizeOnDiskLimit)
	for i, p := range s.Partitions {
		at := client.TopicPartition{Topic: p.Topic, Partition: p.Index}
		warnIf := func(applies bool, text string) {
			if applies {
				warnings[text] = append(warnings[text], at.String())
			}
		}
		_, isChecked := checked.Partitions[p.Key]
		p.MayBeShort = c.topics[p.Topic].MayBeShort(p)
		// If the local log is known to be complete, the operator needs to save only the source's records after the local log end.
		s.Partitions[i].IsComplete, s.Partitions[i].SyncedAgo = w.IsComplete(p) && bucketErr == nil && isChecked, w.SureLag(time.Now(), p)
		warnIf(!s.Partitions[i].IsComplete, "the source may have earlier records of %s that are not here; on the way back, save all their records")
		warnIf(!isChecked && bucketErr == nil && p.Reason != mirrorstate.NoLeader,
			"the leaders of %s have not told in time whether a bucket lacks tiered records; if there is one, it may hang")
		warnIf(p.Reason == "" && p.ConfirmedAgo >= 0 && p.ConfirmedAgo < 2*time.Second, "the source is still serving %s; what its producers write from now on is not copied")
		warnIf(p.Reason == mirrorstate.Stale || p.Reason == mirrorstate.Diverged || w.HasStopped(p.Topic, p.Index), "%s had stopped as stale or diverged before")
		warnIf(p.Reason == mirrorstate.NoLeader, "%s have no leader, so the end of their copy is unknown")
		warnIf(w.HasCorruption(p), "%s have lost records through corruption")
		warnIf(p.MayBeShort, "%s may have lost their newest copied records, so the groups that write to them may be ahead; reset their offsets")

		first, expires := retained[at] // first.At is the first offset that retention keeps after the promotion.
		hasExpired := first.Err == nil && expires && first.At < 0
		warnIf(first.Err != nil, "the age of the records of %s is unknown, so retention may delete them after the promotion")
		warnIf(hasExpired, "retention deletes all records of %s after the promotion; to keep them, first pause the mirror, and raise retention.ms")
		// If the partition may exceed retention.bytes, assume that retention deletes all its records.
		if limit := w.Local[p.Topic].SizeOnDiskLimit(); hasExpired || tooLarge[at] || limit == 0 || sizeErr != nil && limit > 0 {
			first.At = p.End
		}
		need, has := groups.needs[at]
		lowest, isRead := groups.lowest[at]
		isUnplaced := has && need.From() == 0 && p.Reason == mirrorstate.NoLeader
		skips := !isUnplaced && (has && need.From() < p.MissedTo || need.HasOffset && need.Offset < p.Start)
		warnIf(need.IsUnplaced && c.rounds.Last.Start(p.Topic, p.Index) < p.Start, "groups without an offset in %s begin at the log start, and may skip earlier records")
		warnIf(isUnplaced, "groups get the offset 0 in %s, and may skip records if the log begins later; reset them when it has a leader")
		warnIf(skips, "groups skip records of %s, which were deleted before they have read them here")
		warnIf(!isUnplaced && !skips && isRead && max(lowest.From(), p.Start) < max(first.At, c.rounds.Newest.Start(p.Topic, p.Index)),
			"groups need old records of %s, which retention now deletes; raise it until they have read them")
	}
	for text, partitions := range warnings {
		c.noteIfAny(partitions, "WARNING: "+text)
	}
	c.noteIfAny(w.Unverified(topics), "WARNING: %s may lack tombstones or records, because the comparison that they need was not made")
	c.noteIfAny(w.LackingSettings(topics), "WARNING: %s lack settings of the source; check their cleanup.policy and retention, which apply after the promotion")
	c.noteIfAny(c.groups.Disputed(c.rounds.Newest), "WARNING: the groups %s keep offsets of their own, which do not continue those of the source; check them")
	return all
}
