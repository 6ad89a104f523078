package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// quietTime is how long the source must receive no writes before a planned promotion. runner.watch finds slower producers afterwards.
	quietTime = time.Second
	// catchUpTime is how long a promotion waits for the last records and transaction markers to be copied.
	catchUpTime = 10 * time.Second
	// countTime is how long a promotion may spend on counting the records that retention will delete afterwards.
	countTime = 3 * time.Second
)

// promote turns mirrors into ordinary topics. A topic becomes writable only in the last step, when its link (the setting that makes it a
// mirror) is removed, so the command can be interrupted at any point and run again. For example, a planned promotion of one partition:
//
//  1. The coordinator reads the source's high watermark 500 and a group's offset 480. The group has no members there.
//  2. The coordinator waits until the local log is committed up to 500, with no open transaction.
//  3. After quietTime, it must read 500 and 480 again, and the source's log must end at 500. A high watermark of 503
//     would mean that a producer still runs, and the command would fail.
//  4. The coordinator commits 480 here, makes all brokers fsync, stores the plan.Promotion, and removes the link. The first local
//     record gets offset 500.
//
// With --source-is-lost, the mirror is promoted as it is. If its log ends at 490 and a transaction is open since 485, the leader
// aborts that transaction. The group keeps the last offset that was copied, say 450. If the copy is known to be
// complete, the reply tells the operator to save the source's records from 485 on, should the source return.
func (c *command) promote(ctx context.Context) error {
	w := c.world()
	if c.SourceIsLost && c.Reverse != "" {
		return errors.New("the mirror can be reversed only while the source is running")
	}
	if err := c.checkStarted(w); err != nil {
		return err
	}
	isWhole := len(c.Topics) == 0
	named := slices.DeleteFunc(slices.Clone(c.Topics), func(name string) bool { return !w.IsMirror(name) && c.topics[name].IsPromoted() })
	topics, err := selectMirrors(w, named)
	switch {
	case err != nil:
	case isWhole && len(topics) == 0 && (c.spec.Ended || c.SourceIsLost), !isWhole && len(named) == 0:
		if c.note("there is no mirror left to promote"); isWhole && !c.spec.Ended { // The last mirror may have been deleted instead of promoted.
			if c.warnOfMirror(ctx, nil); c.Apply {
				err = c.storeWarnings()
			}
		}
	case c.SourceIsLost:
		err = c.promoteAfterLoss(ctx, w, topics)
	default:
		err = c.promoteAsPlanned(ctx, named)
	}
	if err != nil {
		return err
	}
	if c.Apply || len(c.reply.Changes) == 0 { // Also wait in a preview without changes, because the operator will not repeat it with --apply.
		c.awaitLeaders(ctx)
	}
	c.warnOfDeleted(w)
	c.repeatWarnings()
	if c.SourceIsLost || len(c.reply.Changes) == 0 {
		c.repeatEnds(w)
	}
	if c.SourceIsLost {
		err = c.giveUpFollowing()
	}
	if err == nil && isWhole && !c.spec.Ended {
		if c.change("end", "mirror", c.name, "new topics of the source are no longer copied"); c.Apply {
			err = c.endMirror(ctx)
		}
	}
	if err != nil || c.Reverse == "" {
		return err
	}
	return c.askSourceToFollow(ctx)
}

// endMirror stores that all topics are promoted, and that the source's new topics are no longer copied.
func (c *command) endMirror(ctx context.Context) error {
	// Remove the mirror setting from __moldau_mirrors, which has none. This changes no topic, but the controller counts it as a
	// promotion. It then rejects any delayed request to create a mirror that was sent before.
	if err := c.setLinks(ctx, c.world(), map[string]config.MirrorLink{config.MirrorsTopic: {}}, false); err != nil {
		return err
	}
	if late := c.world().Mirrors(); len(late) > 0 {
		return fmt.Errorf("the mirrors %s were created during the promotion; run the command again", units.Abridge(late))
	}
	spec := c.spec
	spec.Ended, spec.Paused, spec.Lacking, c.heldBy, c.warnings = true, false, "", "", plan.FailoverWarnings{}
	clear(c.problems)
	return errors.Join(c.storeSpec(spec), c.storeFailoverWarnings())
}

func refusePromotion(format string, args ...any) error {
	return fmt.Errorf("nothing was promoted: "+format, args...)
}

// promoteAsPlanned promotes the named topics, or all if none is named. It refuses if a record or an offset could be lost.
func (c *command) promoteAsPlanned(ctx context.Context, named []string) error {
	round, topics, err := c.pollBeforePromotion(ctx, named)
	if err != nil {
		return err
	}
	if err := c.checkEarlierPromotions(ctx, round, topics); err != nil {
		return refusePromotion("%w", err)
	}
	if len(topics) == 0 {
		c.note("there is no mirror left to promote")
		return nil
	}
	if err := c.checkBuckets(ctx, topics); err != nil {
		return refusePromotion("%w", err)
	}
	if err := c.checkLastBatches(ctx, topics); err != nil {
		return refusePromotion("%w", err)
	}
	c.warnOfUnchosenGroups(ctx, topics) // Listing all groups may take seconds, so do it before the final check of the source.
	if c.Reverse == "" {
		return c.promoteAtRest(ctx, round, topics, named)
	}
	if err := c.refuseIfUnsafe(ctx, topics); err != nil { // Refuse before the handover makes the source's topics read-only.
		return err
	}
	handover, err := c.askSource(ctx, mirrorstate.Command{Action: mirrorstate.HandOver, Topics: topics, Choice: c.spec.Choice})
	if err != nil {
		err = refusePromotion("%w", err)
	} else if !c.Apply {
		c.describeOutcome(ctx, round, topics)
		c.reply.Notes = append(c.reply.Notes, c.describeProblems()...)
		for _, name := range topics {
			c.change("promote", "topic", name, "the source's topic first becomes read-only, and then a mirror of this one")
		}
		return nil
	}
	if err == nil {
		round, err = c.pollAgain(ctx, topics, named)
	}
	for _, name := range topics {
		if err == nil && !slices.Equal(round.Topics[name].Marks, handover.Ends[name]) {
			err = refusePromotion("the source has handed %s over with the ends %v, and now has %v", name, handover.Ends[name], round.Topics[name].Marks)
		}
	}
	if err == nil {
		err = c.promoteAtRest(ctx, round, topics, named)
	}
	// The error below explains how to make the source writable again. Omit that advice if this cluster has already recorded the
	// promotion of one of the topics. The request that removes the topic's link may then still take effect, and both clusters
	// would accept writes.
	if err != nil && c.Apply && !slices.ContainsFunc(topics, func(name string) bool { return c.topics[name].IsPromoted() }) {
		return fmt.Errorf("%w. The source's topics may be read-only now. Run this command again; or, to stay there, run against the source: "+
			"moldau mirror promote %s %s --source-is-lost", err, c.Reverse, strings.Join(topics, " "))
	}
	return err
}

// pollBeforePromotion returns a new snapshot of the source, and the topics to promote. It fails if the operator must fix something first.
func (c *command) pollBeforePromotion(ctx context.Context, named []string) (*plan.Round, []string, error) {
	if err := c.noteReports(c.world(), c.askLeaders(ctx, false)); err != nil { // The poll copies some settings only if the leaders have reported that their logs match the source's.
		return nil, nil, err
	}
	round, err := c.poll(ctx, true)
	if err != nil {
		return nil, nil, refusePromotion("%w; if the source is permanently gone, add --source-is-lost", err)
	}
	w := c.world()
	topics, err := selectMirrors(w, named)
	if err != nil {
		return nil, nil, err
	}
	missing, taken := w.Unmirrored()
	if len(named) == 0 && len(taken) > 0 {
		return nil, nil, refusePromotion("%s", c.describeTaken(taken))
	}
	if len(named) == 0 && len(missing) > 0 {
		why := cmp.Or(c.problems["topics"], "new topics are still being created at the source")
		if c.spec.Paused {
			why = "the mirror is paused"
		}
		return nil, nil, refusePromotion("the source's topics %s have no mirror yet: %s", units.Abridge(missing), why)
	}
	reports := c.askLeaders(ctx, false)
	if stopped := plan.Stopped(w, reports, topics); stopped != "" {
		return nil, nil, refusePromotion("%s", stopped)
	}
	if err := c.checkNothingLacks(w, reports, topics); err != nil {
		return nil, nil, refusePromotion("%w", err)
	}
	if unverified := w.Unverified(topics); len(unverified) > 0 {
		if err := c.awaitGaps(ctx, unverified); err != nil {
			return nil, nil, refusePromotion("%w", err)
		}
		if unverified = w.Unverified(topics); len(unverified) > 0 { // Check again, because a partition that has turned out to be empty needs no `moldau mirror verify`.
			return nil, nil, refusePromotion(unverifiedText, units.Abridge(unverified), c.name)
		}
	}
	// Require current settings: with an outdated cleanup.policy or retention, the promoted topic would delete records that the source keeps.
	if i := slices.IndexFunc(topics, func(name string) bool { _, isCopied := c.settings[name]; return !isCopied }); i >= 0 {
		return nil, nil, refusePromotion("the settings of %s could not be copied: %s", topics[i], cmp.Or(c.problems["topics"], "the source did not report them now"))
	}
	if i := slices.IndexFunc(topics, func(name string) bool { return !w.HasOnlySourceRecords(name) }); i >= 0 {
		return nil, nil, refusePromotion("the leaders of %s have not found yet that its records are those of the source", topics[i])
	}
	if round.Incomplete != nil {
		if err := c.refuseUnlessLoose(round.Incomplete.Error(), "; fix that, or add --allow-inconsistent"); err != nil {
			return nil, nil, refusePromotion("%w", err)
		}
	}
	active, err := c.groupsWithMembers(ctx, round.GroupsOf(topics))
	if err == nil && len(active) == 0 && round.Incomplete == nil {
		active, err = c.groupsThatRead(ctx, topics)
	}
	if err == nil && len(active) > 0 {
		err = fmt.Errorf("these groups still have members at the source: %s; move them here or stop them", units.Abridge(active))
	}
	if err == nil && round.Incomplete == nil {
		err = c.checkPromotedAreUnread(ctx, w)
	}
	if err != nil {
		return nil, nil, refusePromotion("%w", err)
	}
	return round, topics, nil
}

// checkPromotedAreUnread refuses if a group at the source still reads a topic that was promoted earlier. The group may have produced
// output there without committing, and would produce it again here.
func (c *command) checkPromotedAreUnread(ctx context.Context, w plan.World) error {
	promoted := c.promotedWhere(func(name string, _ *plan.Promotion) bool { return !w.IsMirror(name) })
	if len(promoted) == 0 {
		return nil
	}
	active, err := c.groupsThatRead(ctx, promoted)
	if err != nil || len(active) == 0 {
		return err
	}
	return c.refuseUnlessLoose("these groups still read promoted topics at the source: "+units.Abridge(active), "; stop them, or add --allow-inconsistent")
}

func (c *command) pollAgain(ctx context.Context, topics, named []string) (*plan.Round, error) {
	round, now, err := c.pollBeforePromotion(ctx, named)
	if err == nil && !slices.Equal(topics, now) {
		err = refusePromotion("new topics are still being created at the source")
	}
	return round, err
}

// promoteAtRest waits until the topics are copied up to round's high watermarks, and promotes them if the source has not changed meanwhile.
func (c *command) promoteAtRest(ctx context.Context, round *plan.Round, topics, named []string) error {
	c.noteWorkingGroups(ctx, round, topics)
	var reports plan.Reports
	caughtUp := c.awaitReports(ctx, func(_ plan.World, newest plan.Reports) error {
		reports = newest
		if held := round.HeldBy(reports, topics); held != "" {
			return errors.New(held)
		}
		if held := round.HeldBy(reports, nil); held != "" && len(round.Offsets) > 0 { // Group offsets must wait for all mirrors, because a group may produce to any.
			if c.Loose && time.Since(round.MarkedAt) < 2*confirmTime { // Wait a little before giving up, because even healthy leaders need this long to fetch again.
				return errors.New(held)
			}
			return c.refuseUnlessLoose("group offsets are waiting for "+held, "; --allow-inconsistent takes them without waiting")
		}
		return nil
	})
	if c.Reverse == "" { // With --reverse, the handover has already stopped the producers.
		_ = retry.Sleep(ctx, quietTime-time.Since(round.MarkedAt))
	}
	later, err := c.pollAgain(ctx, topics, named)
	if err != nil {
		return err
	}
	if err := c.checkMarksAreEnds(ctx, round, topics); err != nil {
		return refusePromotion("%w", err)
	}
	if why := round.Changed(later, topics); why != "" {
		return refusePromotion("%s", why)
	}
	if caughtUp != nil {
		return refusePromotion("%w", caughtUp)
	}
	if why := round.Unequal(reports, topics); why != "" {
		return refusePromotion("%s", why)
	}
	if at := later.UnknownStart(topics); at != "" { // Without the source's log start, nothing shows whether the mirror lacks older records.
		return refusePromotion("the source did not report where %s begins; run the command again", at)
	}
	// If some topics stay mirrors, copy the group offsets in those too. Otherwise their groups would produce duplicates to the promoted topics.
	if ready := c.rounds.Ready(reports); c.Apply && ready != nil && len(topics) < len(round.Topics) {
		if err := c.endRound(ctx, ready); err != nil {
			return refusePromotion("%w", err)
		}
	}
	if c.Apply {
		// Use the second snapshot of the source. Its offsets in these topics equal the first's, but it knows which groups have committed here since.
		due := c.groups.Due(later, later.LooseLimit(reports, topics))
		if c.Loose && len(due) > 0 { // Store the warnings first, because the commits remain even if a later check fails.
			if err := c.storeWarnings(); err != nil {
				return err
			}
		}
		if err := c.commit(ctx, due); err != nil {
			return refusePromotion("%w", err)
		}
		if err := c.resetShareStarts(ctx, topics); err != nil {
			return refusePromotion("%w", err)
		}
	}
	if err := c.refuseIfUnsafe(ctx, topics); err != nil {
		return err
	}
	c.describeOutcome(ctx, later, topics)
	if c.Apply {
		if reports, err = c.makeDurable(ctx, later, topics); err != nil {
			return refusePromotion("%w; run the command again", err)
		}
	}
	return c.removeLinks(ctx, c.world(), reports, topics)
}

// noteWorkingGroups names the groups that are still active at the source in topics that stay mirrors. One of them may have produced to
// the topics being promoted without committing yet. This is only a note, because most such groups are unrelated.
func (c *command) noteWorkingGroups(ctx context.Context, round *plan.Round, topics []string) {
	groups := round.GroupsOf(c.world().MirrorsBeside(topics))
	if active, err := c.groupsWithMembers(ctx, groups); err == nil {
		groups = active
	}
	c.noteIfAny(groups, "the groups %s may still be active at the source; if one writes to these topics, stop it and wait for a later sync cycle before you start it here, or it repeats records")
}

func (c *command) describeOutcome(ctx context.Context, round *plan.Round, topics []string) {
	c.warnOfUnreadRecords(ctx, round, topics)
	c.warnOfSizes(ctx, topics)
	c.warnOfAges(ctx, topics)
	c.warnOfTombstones(c.askLeaders(ctx, false), topics)
	c.noteMovedGroups(round.GroupsOf(topics))
	c.noteIfAny(c.warnings.Names(plan.Orphan, plan.AtSource), "WARNING: "+orphansText)
	hidden := slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return c.settings[name] != nil })
	c.noteIfAny(hidden, "WARNING: "+unreadSettingsText+". Nor does anything show whether they are mirrors at the source, which may lack records")
	c.noteIfAny(slices.Sorted(maps.Keys(round.Share)), shareGroupsText)
}

// warnOfUnchosenGroups warns about groups that read the topics at the source, but that --groups does not match. It never refuses.
func (c *command) warnOfUnchosenGroups(ctx context.Context, topics []string) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	chosen, _ := mirrorstate.NewPattern(c.spec.Choice.Groups)
	listed, share, unlisted := listGroups(ctx, c.source, allGroups())
	offsets, unread := readOffsets(ctx, c.source, slices.DeleteFunc(slices.Collect(maps.Keys(listed)), chosen.Matches), share, asCommitted)
	c.noteIfAny(offsets.GroupsIn(topics, func(string, plan.Offset) bool { return true }),
		"WARNING: the source's groups %s do not get their offsets here, because --groups leaves them out; if they move, they skip or repeat records")
	if err := cmp.Or(unlisted, firstOf(unread)); err != nil {
		c.note("it is not known whether groups that --groups leaves out read these topics: %v", err)
	}
}

func (c *command) warnOfTombstones(reports plan.Reports, topics []string) {
	c.noteIfAny(c.groups.BehindCompaction(time.Now(), c.world(), reports, topics), "WARNING: "+behindCompactionText)
}

// warnOfUnreadRecords warns if, after the promotion, retention.ms will delete records that a group has not read yet. The source may
// still have those records, because its segments roll at other offsets.
func (c *command) warnOfUnreadRecords(ctx context.Context, round *plan.Round, topics []string) {
	lowest := map[client.TopicPartition]plan.Need{}
	add := func(offsets plan.Offsets, counts func(group string, p client.TopicPartition) bool) {
		for group, offsets := range offsets {
			for p, o := range offsets {
				if _, isChosen := slices.BinarySearch(topics, p.Topic); isChosen && o.At < round.Mark(p) && counts(group, p) {
					lowest[p] = lowest[p].With(max(o.At, round.Start(p.Topic, p.Partition)))
				}
			}
		}
	}
	isCopied := func(group string, p client.TopicPartition) bool {
		_, has := round.Offsets[group][p]
		return has && !c.groups.HasMoved(group, p)
	}
	local, _, err := c.readLocalGroups(ctx, allGroups())
	add(round.Offsets, isCopied)
	add(local, func(group string, p client.TopicPartition) bool { return !isCopied(group, p) })
	for group, offsets := range round.Offsets { // A group may need all of a partition in which it has no offset yet.
		starts, seen := map[client.TopicPartition]plan.Offset{}, map[string]bool{}
		for p := range offsets {
			for i := int32(0); !seen[p.Topic] && i < round.Topics[p.Topic].Partitions; i++ {
				starts[client.TopicPartition{Topic: p.Topic, Partition: i}] = plan.Offset{At: max(round.Start(p.Topic, i), 0)}
			}
			seen[p.Topic] = true
		}
		add(plan.Offsets{group: starts}, func(group string, p client.TopicPartition) bool {
			_, isThere := offsets[p]
			_, isHere := local[group][p]
			return !isThere && !isHere
		})
	}
	var lagging []mirrorstate.Partition
	for p := range lowest {
		lagging = append(lagging, mirrorstate.Partition{Topic: p.Topic, Index: p.Partition, Start: lowest[p].Offset, End: round.Mark(p)})
	}
	var unread []string
	// A negative first.At means that retention keeps no record. Ignore that in a preview with --reverse, where the newest records
	// may just not be copied yet.
	for p, first := range c.findRetained(ctx, c.world(), lagging) {
		if err = cmp.Or(err, first.Err); first.Err == nil && (first.At < 0 && (c.Apply || c.Reverse == "") || lowest[p].Offset < first.At) {
			unread = append(unread, p.String())
		}
	}
	slices.Sort(unread)
	c.noteIfAny(unread, "WARNING: groups need old records of %s, which retention may delete after the promotion; raise it at the source first, or let them read there")
	if err != nil {
		c.note("WARNING: it is not known whether groups need old records that retention may delete after the promotion: %v", err)
	}
}

// resetShareStarts sets the start offsets of share groups to their copied values again, so that records which they acknowledged here
// during a test are delivered again. It skips a group that has local members.
func (c *command) resetShareStarts(ctx context.Context, topics []string) error {
	share := map[string]bool{}
	for name, group := range c.groups.ByName {
		if group.IsShare() {
			share[name] = true
		}
	}
	local, unread := readOffsets(ctx, c.local, slices.Collect(maps.Keys(share)), share, asCommitted)
	return cmp.Or(c.commit(ctx, c.groups.ShareStarts(c.world(), local, topics)), firstOf(unread))
}

func (c *command) noteMovedGroups(groups []string) {
	moved := c.groups.Moved()
	c.noteIfAny(slices.DeleteFunc(groups, func(name string) bool { return !slices.Contains(moved, name) }),
		"these groups already work in this cluster, and keep their own offsets: %s")
}

// describeProblems returns a warning for each current problem with copying topics, ACLs or records, because those still matter after a promotion.
func (c *command) describeProblems() (warnings []string) {
	for _, subject := range []string{"topics", "acls", "records"} {
		if problem := c.problems[subject]; problem != "" {
			warnings = append(warnings, "WARNING: "+problem)
		}
	}
	return warnings
}

// removeLinks turns the mirrors into writable topics. It stores the promotion first, so that a topic which is deleted later is not mirrored again.
func (c *command) removeLinks(ctx context.Context, w plan.World, reports plan.Reports, topics []string) error {
	links := map[string]config.MirrorLink{}
	for _, name := range topics {
		p := &plan.Promotion{At: time.Now().UTC(), Reverse: c.Reverse, Cluster: w.Local[name].Link.Cluster, SourceID: w.Local[name].Link.Topic, LocalID: w.Local[name].ID}
		p.IsPending, p.PromotionsBefore = true, c.node.Metadata().MirrorPromotions()
		for _, report := range w.Reported(reports, name) {
			p.Ends, p.Stable = append(p.Ends, report.End), append(p.Stable, report.Stable)
		}
		if was := w.UndonePromotion(name); was != nil { // A repair has undone an earlier promotion. The records after that one did not come from the source.
			for i := range min(len(p.Ends), len(was.Ends), len(was.Stable)) {
				p.Ends[i], p.Stable[i] = min(p.Ends[i], was.Ends[i]), min(p.Stable[i], was.Stable[i])
			}
		}
		if links[name] = (config.MirrorLink{}); c.Apply {
			c.topicOf(w, name).Promotion = p
		}
	}
	c.reply.Notes = append(c.reply.Notes, c.describeProblems()...)
	if c.Apply {
		if newest := c.rounds.Newest; newest != nil {
			w.NoteAgreed(newest.Offsets, newest.Offsets)
		}
		if err := c.storeWarnings(); err != nil {
			return err
		}
		for _, s := range c.reply.Sources {
			for _, p := range s.Partitions {
				promotion := c.topicOf(w, p.Topic).Promotion
				promotion.Told = append(promotion.Told, plan.CopyEnd{Partition: p.Index, End: p.End, Stable: p.Stable, IsComplete: p.IsComplete})
			}
		}
		if err := c.storeTopics(topics); err != nil {
			return err
		}
		if err := c.setLinks(ctx, w, links, false); err != nil {
			return fmt.Errorf("the promotion is not finished; run the command again: %w", err)
		}
		c.rounds.Forget(topics)
		for _, name := range topics {
			c.topics[name].Promotion.IsPending = false
		}
		if err := c.storeTopics(topics); err != nil {
			return fmt.Errorf("the promotion is not finished; run the command again: %w", err)
		}
	}
	for _, name := range topics {
		if c.Apply && c.Reverse != "" { // The source's topic now mirrors this one.
			c.reverseMirrors[name] = true
		}
		c.change("promote", "topic", name, "it now accepts writes")
	}
	return nil
}

// awaitLeaders waits until no leader treats a promoted topic as a mirror, because such a leader answers POLICY_VIOLATION, which
// producers do not retry. It covers all promoted topics, because an interrupted run of the command may have just promoted some.
func (c *command) awaitLeaders(ctx context.Context) {
	w := c.world()
	if err := await(ctx, catchUpTime, func() error {
		for key := range c.askLeaders(ctx, false).Partitions {
			if c.topics[key.Topic].IsPromoted() && !w.IsMirror(key.Topic) {
				return fmt.Errorf("the leader of %s-%d does not know of the promotion yet", key.Topic, key.Index)
			}
		}
		return nil
	}); err != nil {
		c.note("%v", err)
	}
}
