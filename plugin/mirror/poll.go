package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

// pollIfNeeded polls the source if it is being mirrored, and checks whether the source has new records in recently promoted topics.
// While the mirror is paused, it copies only settings and ACLs.
func (r *runner) pollIfNeeded(ctx context.Context) error {
	w, watched := r.world(), r.watchedTopics()
	copies := !r.spec.Paused && !r.spec.Ended || slices.ContainsFunc(w.Mirrors(), func(name string) bool { return !w.Local[name].Link.Paused })
	if copies {
		_, err := r.poll(ctx, false)
		if err != nil || len(watched) == 0 {
			return err
		}
	}
	if !copies && !r.spec.Ended && r.isSlowPollDue() {
		r.pollDuringPause(ctx)
	}
	if len(watched) == 0 {
		r.disconnect()
		return nil
	}
	unknown, err := r.watch(ctx, watched)
	if err == nil {
		err = r.findLeftBehind(ctx)
	}
	if !errors.Is(ctx.Err(), context.Canceled) { // A canceled context only means that a command has interrupted the poll.
		if r.unwatched = err; err == nil && len(unknown) > 0 {
			r.unwatched = fmt.Errorf("the source did not report the ends of %s, because a permission or a leader is missing", units.Abridge(unknown))
		}
	}
	if err != nil { // Report no problem, because the source may have been shut down after the promotion.
		r.disconnect()
	}
	return nil
}

func (r *runner) isSlowPollDue() bool {
	return time.Since(r.slowAt) >= config.MirrorSettingsIntervals*r.interval
}

// pollDuringPause copies ACLs and some settings while the mirror is paused. Clients can still read the topics, so a permission revoked at
// the source must be revoked here too. The topics can also still be promoted, so they get the setting changes that make them delete less.
func (r *runner) pollDuringPause(ctx context.Context) {
	_, err := r.readSource(ctx)
	if r.slowAt = time.Now(); err != nil {
		if r.spec.Choice.ACLs {
			r.slowAt = time.Time{}
			r.setProblem("acls", fmt.Errorf("the ACLs are not copied: %w", err))
		}
		return
	}
	w := r.world()
	r.warnings.NoteUncopied(w)
	if r.storeFailoverWarnings() != nil { // After a failed write, this broker no longer acts as the coordinator.
		return
	}
	mirrors := slices.DeleteFunc(w.Mirrors(), func(name string) bool { return !isAtSource(w, name) })
	if err = r.refreshSettings(ctx, mirrors); err == nil {
		err = r.copySettings(ctx, w, mirrors)
	}
	if r.setProblem("topics", err); !r.spec.Choice.ACLs {
		return
	}
	chosen, _ := mirrorstate.NewPattern(r.spec.Choice.Groups)
	r.listed, _, _ = listGroups(ctx, r.source, chosen) // After an error, syncACLs uses only the groups that the mirror already tracks.
	r.setProblem("acls", r.syncACLs(ctx))
}

// readSource reads the source's metadata. It fails if the configured address now leads to a cluster with another id.
func (r *runner) readSource(ctx context.Context) (*sourceMetadata, error) {
	m, err := r.readAnyCluster(ctx)
	if err != nil {
		return nil, err
	}
	if m.cluster != r.spec.Cluster {
		return nil, fmt.Errorf("the address of the source leads to the cluster %.64q, and the mirror belongs to %q", m.cluster, r.spec.Cluster)
	}
	r.seen = m.topics
	return m, nil
}

// poll creates and updates the mirror topics, and takes a snapshot of the source's offsets (a plan.Round). isFinal is true before a
// promotion: poll then reads all settings, and marks the snapshot as incomplete if a group has an offset in an open transaction.
func (r *runner) poll(ctx context.Context, isFinal bool) (_ *plan.Round, err error) {
	defer func() {
		if err != nil {
			r.disconnect()
			r.slowAt = time.Time{} // Read the settings at the next poll, because they may change during the outage.
		}
	}()
	m, err := r.readSource(ctx)
	if err != nil {
		return nil, err
	}
	isSlow := isFinal || r.isSlowPollDue()
	r.setProblem("topics", r.syncTopics(ctx, isSlow))
	w := r.world()
	r.roundNumber++
	round := &plan.Round{Number: r.roundNumber, Began: time.Now(), Topics: map[string]plan.RoundTopic{}, FollowsDiscard: r.spec.HasDiscarded}

	// Read log starts, then group offsets, then high watermarks, so that all a group produced before its commit lies below those high watermarks.
	starts := m.listOffsets(ctx, r.source, w.Mirrors(), earliest)
	local, err := r.readGroups(ctx, w, round, isFinal)
	if err != nil {
		return nil, err
	}
	before := m
	if len(round.Offsets) > 0 || isFinal { // Read the metadata again, because a group may have produced to a new topic or partition.
		if m, err = m.readAgain(ctx, r.source, round.Number, isFinal); err != nil {
			return nil, err
		}
		w.Source, r.seen = m.topics, m.topics
	}
	marks := m.listOffsets(ctx, r.source, w.Mirrors(), latest)
	m.forgetMarksOfNewLeaders(before, marks)
	if round.MarkedAt = time.Now(); ctx.Err() != nil {
		return nil, ctx.Err()
	}

	if r.spec.Choice.Groups != "" && round.Incomplete == nil && m.lacksGroupCoordinator() {
		round.Incomplete = errors.New("the offsets of some groups are not copied: a partition of the source's __consumer_offsets has no leader on which its brokers agree")
	}
	// If a partition of __share_group_state has no leader, Apache Kafka reports no error, but claims that share groups have no start offsets.
	if len(round.Share) > 0 && round.Incomplete == nil && slices.Contains(leaderIDs(m.partitions["__share_group_state"]), -1) {
		round.Incomplete = errors.New("the offsets of some groups are not copied: a partition of the source's __share_group_state has no leader")
	}
	describeTopics(w, m, round, starts, marks)
	r.warnings.NoteNames(round, plan.Strayed, round.Strayed)
	r.warnings.NoteUncopied(w)
	// Look for rewound groups twice. Before Observe, the comparison is with the previous poll. After it, the comparison is with the
	// present local offsets.
	rewound := r.groups.Rewound(round)
	r.groups.Observe(round, local)
	r.warnings.NoteNames(round, plan.Rewound, slices.Concat(rewound, r.groups.Rewound(round)))
	if err := r.storeGroups(); err != nil { // Store the offsets now, so that the next coordinator can tell whether a group commits in both clusters.
		return nil, err
	}
	r.areEpochsDue = r.areEpochsDue || isSlow || round.MayHaveLostOffsets(r.rounds.Newest)
	r.areOrphansDue = r.areOrphansDue || round.LacksOffsetsOf(r.rounds.Newest)
	r.rounds.Add(round)
	r.renewRounds(ctx, round)
	r.setProblem("groups", round.Incomplete)
	if isSlow {
		r.slowAt = time.Now()
		r.setProblem("acls", r.syncACLs(ctx))
	}
	if isSlow || r.areOrphansDue { // Check now, because advancing the log starts may delete the output of a group that the source has deleted.
		r.findOrphans(ctx, round, isFinal)
	}
	if r.areEpochsDue { // Check now, so that the warnings are stored before these offsets are committed here.
		err := r.findBeyondEpoch(ctx, round)
		if r.areEpochsDue = err != nil || round.Incomplete != nil && !isSlow; isFinal && round.Incomplete == nil {
			round.Incomplete = err
		}
	}
	return round, r.storeFailoverWarnings()
}

func describeTopics(w plan.World, m *sourceMetadata, round *plan.Round, starts, marks map[string][]int64) {
	missing, taken := w.Unmirrored()
	for _, name := range taken { // Group offsets must wait for these topics too, because a group may produce to them.
		round.Topics[name] = plan.RoundTopic{Problem: "this cluster has another topic of that name"}
	}
	for _, name := range missing {
		round.Topics[name] = plan.RoundTopic{Problem: "its mirror has not been made yet"}
	}
	for _, name := range w.Mirrors() {
		here := w.Local[name]
		t := plan.RoundTopic{SinceMs: here.Link.SinceMs, IsAdopted: here.Link.Adopted, Partitions: here.Partitions}
		if stored := w.Topics[name]; stored != nil && stored.SinceMs == t.SinceMs {
			t.OwnSinceMs = stored.OwnSinceMs
		}
		switch there, exists := w.Source[name]; {
		case !exists:
			t.Problem, t.IsAbsent = "the source does not show the topic", true
		case !here.Follows(w.Spec.Cluster, there):
			t.Problem, t.IsReplaced = "the source has deleted the topic and made it again", true
		case there.Partitions != here.Partitions:
			t.Problem = fmt.Sprintf("it has %d partitions at the source, and %d here", there.Partitions, here.Partitions)
		default:
			t.Starts, t.Marks, t.Epochs = starts[name], marks[name], leaderEpochs(m.partitions[name])
		}
		round.Topics[name] = t
	}
}

// readGroups reads the source's group offsets into round. It returns the same groups' offsets in this cluster, which it reads first.
func (r *runner) readGroups(ctx context.Context, w plan.World, round *plan.Round, stable bool) (local plan.Offsets, _ error) {
	chosen, _ := mirrorstate.NewPattern(r.spec.Choice.Groups) // The start command has validated the pattern.
	states, share, unlisted := listGroups(ctx, r.source, chosen)
	// Also ask for the known groups that are not listed, because ListGroups silently omits those whose coordinator is down.
	names := slices.Collect(maps.Keys(states))
	for name, group := range r.groups.ByName {
		if _, isListed := states[name]; !isListed {
			if names = append(names, name); group.IsShare() {
				share[name] = true
			}
		}
	}
	var pending map[string]error
	if stable { // Look for open transactions first, so that the reads below see the offsets of those that end meanwhile.
		pending = findPendingOffsets(ctx, r.source, w, slices.DeleteFunc(slices.Clone(names), func(name string) bool { return share[name] || !chosen.Matches(name) }))
		unlisted = cmp.Or(unlisted, listGroupsAgain(ctx, r.source, chosen, states)) // New groups may have appeared, because the previous step can take minutes.
	}
	local, unread := readOffsets(ctx, r.local, names, share, withOrigins)
	if err := firstOf(unread); err != nil && len(unread) == len(names) {
		return nil, fmt.Errorf("the offsets in this cluster cannot be read: %w", err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return unread[name] != nil })
	for _, name := range names {
		if local[name] == nil {
			local[name] = map[client.TopicPartition]plan.Offset{}
		}
	}
	// Do not read a group at the source if --groups no longer matches it. Its local offsets were read above only to notice when an
	// operator deletes it here.
	names = slices.DeleteFunc(names, func(name string) bool { return !chosen.Matches(name) })
	maps.DeleteFunc(share, func(name string, _ bool) bool { return !chosen.Matches(name) })
	offsets, unreadThere := readOffsets(ctx, r.source, names, share, map[bool]readKind{false: asCommitted, true: onlyStable}[stable])
	_, mayBeChained := w.StrayedInChains(offsets, local, func(string) bool { return true })
	unasked := r.refreshSettings(ctx, union(w.MayBeReverseMirrors(offsets, local), mayBeChained)) // This updates w.ReverseMirrors and r.chained.
	if err := r.storeTopics(w.NoteAgreed(offsets, local)); err != nil {
		return nil, err
	}
	var untold error
	round.Strayed, untold = r.findStrayed(ctx, w, offsets, local, share)
	offsets.Keep(func(topic string, index int32) bool {
		return w.IsMirror(topic) && index >= 0 && index < w.Local[topic].Partitions
	})
	r.listed, round.Offsets, round.Share = states, offsets, share
	if err := cmp.Or(unlisted, firstOf(unread), firstOf(unreadThere), firstOf(pending), unasked, untold); err != nil {
		round.Incomplete = fmt.Errorf("the offsets of some groups are not copied: %w", err)
	}
	listed := map[string]bool{}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(states)), r.groups.Moved(), slices.Collect(maps.Keys(offsets)),
		slices.Collect(maps.Keys(unread)), slices.Collect(maps.Keys(unreadThere))) {
		listed[name] = true
	}
	// Deleting a topic deletes its group offsets at the source. Keep tracking such a group, so that a failover still gives it offsets.
	for name, group := range r.groups.ByName {
		wasSeen := r.rounds.Newest != nil && r.rounds.Newest.Offsets[name] != nil
		hasLostTopic := slices.ContainsFunc(slices.Collect(maps.Keys(group)), func(topic string) bool { return !isAtSource(w, topic) })
		listed[name] = listed[name] || chosen.Matches(name) && (wasSeen || hasLostTopic)
	}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(unread)), slices.Collect(maps.Keys(unreadThere))) {
		r.groups.KeepTopics(w, name)
	}
	r.groups.Drop(w, listed)
	return local, nil
}

// findStrayed lists the groups that still commit at the source in topics that this cluster does not mirror from it, such as promoted ones, sorted.
func (r *runner) findStrayed(ctx context.Context, w plan.World, source, local plan.Offsets, share map[string]bool) ([]string, error) {
	strayed, inReverseMirrors := w.StrayedBelow(source, local)
	isChained := func(topic string) bool { return r.chained[topic] }
	inChains, _ := w.StrayedInChains(source, local, isChained)
	// A source that has mirror topics runs Moldau, so it can report whether a client or a mirror committed each offset, except for share groups.
	origins, untold := readOffsets(ctx, r.source, slices.DeleteFunc(union(inReverseMirrors, inChains), func(name string) bool { return share[name] }), nil, withOrigins)
	inChains, _ = w.StrayedInChains(origins, local, isChained)
	for _, name := range inReverseMirrors {
		for p, there := range origins[name] {
			if w.ReverseMirrors[p.Topic] && !w.IsMirror(p.Topic) && !there.IsCopy && there.At < local[name][p].At {
				strayed = append(strayed, name)
			}
		}
	}
	return union(strayed, inChains, w.Strayed(source, local)), firstOf(untold)
}

// findOrphans records a warning for each group whose offsets the source has deleted. It does not delete their local copies, which
// may be the only ones left. With isFinal, it also checks the groups that --groups no longer matches.
func (r *runner) findOrphans(ctx context.Context, round *plan.Round, isFinal bool) {
	if r.areOrphansDue = round.Incomplete != nil; round.Incomplete != nil || r.spec.Choice.Groups == "" && !isFinal {
		r.warnings.Note(round, plan.Orphan, nil)
		return
	}
	chosen, _ := mirrorstate.NewPattern(r.spec.Choice.Groups)
	listed := chosen
	if isFinal {
		listed = allGroups()
	}
	local, share, err := r.readLocalGroups(ctx, listed)
	known := r.warnings.Names(plan.Orphan, plan.AtSource)
	for name, offsets := range local {
		_, isKnown := slices.BinarySearch(known, name)
		wasCopied := round.Share[name] || r.groups.ShareCopies.ByName[name] != nil
		isOwnShare := share[name] && !wasCopied && !isKnown // A share group never seen at the source is a local one.
		maps.DeleteFunc(offsets, func(_ client.TopicPartition, o plan.Offset) bool {
			return isOwnShare || !o.IsCopy && !chosen.Matches(name)
		})
	}
	if r.areOrphansDue = err != nil; err == nil { // After an error, keep the known warnings, and retry at the next poll.
		known = nil
		r.groups.ShareCopies.Forget(func(name, _ string, _ int64) bool { return listed.Matches(name) && !share[name] })
	}
	r.warnings.NoteNames(round, plan.Orphan, append(known, round.Orphans(local)...))
}

// readLocalGroups returns the offsets that the matching groups have in this cluster. After an error, some groups may be missing from the result.
func (r *runner) readLocalGroups(ctx context.Context, chosen mirrorstate.Pattern) (_ plan.Offsets, share map[string]bool, _ error) {
	listed, share, unlisted := listGroups(ctx, r.local, chosen)
	local, unread := readOffsets(ctx, r.local, slices.Collect(maps.Keys(listed)), share, withOrigins)
	return local, share, cmp.Or(unlisted, firstOf(unread))
}

func allGroups() mirrorstate.Pattern {
	all, _ := mirrorstate.NewPattern(".*")
	return all
}

func firstOf(errs map[string]error) error {
	if len(errs) == 0 {
		return nil
	}
	name := slices.Min(slices.Collect(maps.Keys(errs)))
	return fmt.Errorf("group %s: %w", name, errs[name])
}

func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}
