package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// roundStoreInterval is how old the stored time of the last round may be while no offset changes.
	roundStoreInterval = time.Minute
	parallelCommits    = 32
)

// askLeaders asks all brokers. A broker that does not answer has no reports.
func (r *runner) askLeaders(ctx context.Context, timestamps bool) plan.Reports {
	reports, _ := r.askBrokers(ctx, mirrorstate.Ask{Timestamps: timestamps}, 0)
	return reports
}

// askBrokers returns the error of one of the brokers that have failed. A patience of 0 is that for a request without any work.
func (r *runner) askBrokers(ctx context.Context, ask mirrorstate.Ask, patience time.Duration) (plan.Reports, error) {
	reports := plan.Reports{AskedAt: time.Now(), Partitions: map[mirrorstate.Key]mirrorstate.Partition{}}
	ask.Source = r.name
	answers, failures := client.AskBrokers(r.node.Metadata().Brokers(), func(id int32) ([]mirrorstate.Partition, error) {
		return r.local.AskMirrorLeader(ctx, id, ask, patience)
	})
	for _, partitions := range answers {
		for _, p := range partitions {
			reports.Add(p)
		}
	}
	if len(failures) == 0 {
		return reports, nil
	}
	return reports, failures[slices.Min(slices.Collect(maps.Keys(failures)))]
}

// tellBrokers sends each broker its requests, one after the other. They must have HintsOnly.
func (r *runner) tellBrokers(ctx context.Context, asks map[int32][]mirrorstate.Ask) error {
	_, failures := client.AskBrokers(slices.Collect(maps.Keys(asks)), func(id int32) (none struct{}, _ error) {
		for _, ask := range asks[id] {
			if _, err := r.local.AskMirrorLeader(ctx, id, ask, 0); err != nil {
				return none, fmt.Errorf("broker %d does not take the log starts and the histories of its mirrors: %w", id, err)
			}
		}
		return none, nil
	})
	if len(failures) == 0 {
		return nil
	}
	return failures[slices.Min(slices.Collect(maps.Keys(failures)))]
}

// hintBytes is about the size of a hint in a request.
func hintBytes(h mirrorstate.Hint) int {
	if h.History == nil {
		return len(h.Topic) + 100
	}
	return len(h.Topic) + len(h.History.Detail) + 400
}

// finish ends the newest round whose records are here, and answers the leaders.
func (r *runner) finish(ctx context.Context) error {
	w := r.world()
	if len(w.Mirrors()) == 0 && r.rounds.Waiting() == nil {
		r.heldBy, r.behindCleaner = "", nil
		r.groups.Drop(w, nil)
		return errors.Join(r.storeGroups(), r.noteReports(w, plan.Reports{}))
	}
	reports := r.askLeaders(ctx, false)
	if err := errors.Join(ctx.Err(), r.noteReports(w, reports), r.storeGroups()); err != nil {
		return err
	}
	var err error
	if round := r.rounds.Ready(reports); round != nil {
		err = r.endRound(ctx, round)
	}
	if r.heldBy = ""; r.rounds.Waiting() != nil && time.Since(r.rounds.Waiting().Began) > max(3*r.interval, 4*confirmTime) {
		// The oldest round may wait for something that has been mended since.
		r.heldBy = cmp.Or(r.rounds.Newest.CommitsHeldBy(reports), "the source has deleted records before they were copied")
		r.heldFor = time.Since(r.rounds.Waiting().Began)
	}
	r.behindCleaner = r.groups.BehindCompaction(time.Now(), w, reports, nil)
	return errors.Join(err, r.noteLacking(w, reports), r.sendHints(ctx, w, reports))
}

// noteLacking forgets a lack only if both sides have told all their log starts. A source often dies broker by broker.
func (r *runner) noteLacking(w plan.World, reports plan.Reports) error {
	err := r.checkNothingLacks(w, reports, nil)
	if err == nil && !r.rounds.Newest.KnowsStarts(reports) {
		return nil
	}
	r.setProblem("records", err)
	if spec := r.spec; spec.Lacking != r.problems["records"] {
		spec.Lacking = r.problems["records"]
		return r.storeSpec(spec)
	}
	return nil
}

// checkNothingLacks returns an error for the result of plan.Round.Lacking.
func (r *runner) checkNothingLacks(w plan.World, reports plan.Reports, topics []string) error {
	if r.rounds.Newest == nil {
		return nil
	}
	if lacking, text := r.rounds.Newest.Lacking(w, reports, topics); len(lacking) > 0 {
		return fmt.Errorf("records of the source are missing in %s: %s; moldau mirror recopy copies them again", units.Abridge(lacking), text)
	}
	return nil
}

// noteMirrors keeps one stored record for each mirror. So it finds those that somebody has deleted, with records for which
// earlier rounds have vouched.
func (r *runner) noteMirrors(w plan.World) error {
	var changed, promoted []string
	for name, t := range r.topics {
		switch isPending := t.IsPromoted() && t.Promotion.IsPending; {
		case isPending && w.HasLostPromoted(name), !t.IsPromoted() && (!w.IsMirror(name) || w.Local[name].Link.SinceMs != t.SinceMs):
			changed = append(changed, name)
		case isPending && !w.IsMirror(name): // The command has ended before it could store that.
			t.Promotion.IsPending, promoted = false, append(promoted, name)
		}
	}
	if err := r.noteDiscarded(slices.DeleteFunc(slices.Clone(changed), func(name string) bool { return w.Local[name].Link.Adopted })); err != nil {
		return err
	}
	if spec := r.spec; len(changed) > 0 && r.isStarted {
		spec.IsRecopying, r.rounds = true, plan.Rounds{}
		if err := r.storeSpec(spec); err != nil {
			return err
		}
	}
	for _, name := range changed {
		if link := w.Local[name].Link; w.IsMirror(name) && r.topics[name].IsRelinked(link) { // The command has ended before it could store that.
			r.relink(name, link)
		} else {
			delete(r.topics, name)
		}
	}
	for _, name := range w.Mirrors() {
		if !r.isStarted {
			break
		}
		was := r.topics[name]
		t := r.topicOf(w, name)
		if isLower := t.NoteRetention(w.Local[name]); t.NoteAdopted(w.Local[name]) || isLower || t != was {
			changed = append(changed, name)
		}
	}
	if err := errors.Join(r.storeGroups(), r.storeTopics(append(changed, promoted...))); err != nil || !r.isStarted {
		return err
	}
	return r.noteOwnID(w)
}

// noteDiscarded is for topics whose records are gone or about to go, and which are copied again.
func (r *runner) noteDiscarded(topics []string) error {
	if !r.isStarted || !r.mayHaveOwnRecords(topics) {
		return nil
	}
	r.groups.OnDiscarded()
	spec := r.spec
	spec.HasDiscarded = true // For the groups that no look has read yet.
	return errors.Join(r.storeGroups(), r.storeSpec(spec))
}

func (r *runner) mayHaveOwnRecords(topics []string) bool {
	taken := strings.Fields(r.spec.Taken)
	return slices.ContainsFunc(topics, func(name string) bool { return r.topics[name].MayHaveOwnRecords() || slices.Contains(taken, name) })
}

// relink keeps the groups that have moved here when the source of a mirror was restored. The caller must store the groups
// before the topic, because the next coordinator repeats this only while the topic has its old record.
func (r *runner) relink(name string, link config.MirrorLink) {
	r.topics[name] = r.topics[name].Relink(link)
	r.groups.Relink(name, link.SinceMs)
}

// noteOwnID finds out that this cluster was restored. The stored records then describe other logs than those that it has.
func (r *runner) noteOwnID(w plan.World) error {
	id := r.node.Metadata().ClusterID()
	if slices.Contains(r.ownIDs, id) {
		return nil
	}
	if len(r.ownIDs) > 0 {
		for _, name := range w.Mirrors() {
			r.topicOf(w, name).Doubt(time.Now())
		}
		if err := r.storeTopics(w.Mirrors()); err != nil {
			return err
		}
	}
	r.ownIDs = append(r.ownIDs, id)
	return r.store(map[string]any{r.key(ownIDsKind, ""): r.ownIDs})
}

// noteReports stores what the next leaders must know, and corrects the reports by what earlier leaders have found.
func (r *runner) noteReports(w plan.World, reports plan.Reports) error {
	if err := r.noteMirrors(w); err != nil {
		return err
	}
	var changed []string
	maps.DeleteFunc(r.setsRetention, func(name string, _ bool) bool { return !w.IsMirror(name) })
	maps.DeleteFunc(r.settings, func(name string, _ map[string]string) bool { return !w.IsMirror(name) })
	for _, p := range reports.Partitions {
		link := w.Local[p.Topic].Link
		if settings, isRead := r.settings[p.Topic]; w.IsMirror(p.Topic) && link.SinceMs == p.SinceMs {
			if !isRead {
				settings = w.Local[p.Topic].Settings
			}
			t := r.topicOf(w, p.Topic)
			reports.Partitions[p.Key] = t.CorrectReport(p)
			if isNew := t.Note(link, settings, time.Now(), p); t.NoteSynced(link, settings, r.rounds.Newest, reports.AskedAt, p) || isNew {
				changed = append(changed, p.Topic)
			}
		}
	}
	return r.storeTopics(changed)
}

// topicOf returns the record of a mirror. That of an earlier link does not count.
func (r *runner) topicOf(w plan.World, name string) *plan.Topic {
	if link := w.Local[name].Link; r.topics[name] == nil || r.topics[name].SinceMs != link.SinceMs {
		r.topics[name] = plan.NewTopic(link)
		r.topics[name].IsHandedOver = r.spec.IsHandingOver && link.Adopted && link.Paused
	}
	return r.topics[name]
}

func (r *runner) sendHints(ctx context.Context, w plan.World, reports plan.Reports) error {
	var asking []string
	for _, p := range reports.Partitions {
		if p.NeedsHistory {
			asking = append(asking, p.Topic)
		}
	}
	// The source may have begun to compact a topic since the last look at its settings.
	isFresh := r.source != nil && r.refreshSettings(ctx, slices.Compact(slices.Sorted(slices.Values(asking)))) == nil
	hints, needs, now := map[int32][]mirrorstate.Hint{}, r.groups.Needs(), time.Now()
	for _, p := range reports.Partitions {
		t, hint := w.Local[p.Topic], mirrorstate.Hint{Key: p.Key}
		if !w.IsMirror(p.Topic) || t.Link.SinceMs != p.SinceMs {
			continue
		}
		if settings, isRead := r.settings[p.Topic]; p.NeedsHistory && isFresh && isRead {
			hint.History = r.topicOf(w, p.Topic).History(now, t.Link, settings, p)
		}
		mayDelete := p.Reason == "" || p.Reason == mirrorstate.Waiting // It may wait for room. Its leader checks the source first.
		if start := r.rounds.Start(now, t, client.TopicPartition{Topic: p.Topic, Partition: p.Index}, needs); start > p.Start && mayDelete {
			hint.Start = start
		}
		if hint.History != nil || hint.Start > 0 {
			hints[p.Broker] = append(hints[p.Broker], hint)
		}
	}
	return r.giveHints(ctx, hints)
}

// giveHints takes the hints by broker.
func (r *runner) giveHints(ctx context.Context, hints map[int32][]mirrorstate.Hint) error {
	asks := map[int32][]mirrorstate.Ask{}
	for id, all := range hints {
		for some := range chunkBySize(all, hintBytes) {
			asks[id] = append(asks[id], mirrorstate.Ask{Source: r.name, Hints: some, HintsOnly: true})
		}
	}
	return r.tellBrokers(ctx, asks)
}

// endRound commits the offsets of a round whose records are here.
func (r *runner) endRound(ctx context.Context, round *plan.Round) error {
	var changed []string
	due := r.groups.Due(round.WithoutGroups(round.GroupsOfReplaced()), round.Mark)
	for name, seen := range round.Topics {
		if t := r.topics[name]; t != nil && t.SinceMs == seen.SinceMs && t.NoteRound(seen, len(due) > 0) {
			changed = append(changed, name)
		}
	}
	if err := r.storeTopics(changed); err != nil { // Before the groups can get ahead of a topic.
		return err
	}
	if err := r.commit(ctx, round, due); err != nil {
		return err // The round stays, and so do the records that the groups' older offsets need.
	}
	if r.rounds.End(round); round.Incomplete != nil {
		return nil
	}
	var vouched []string
	for name, seen := range round.Topics {
		if t := r.topics[name]; t != nil && !seen.IsGone() && t.SinceMs == seen.SinceMs && t.Vouch(round.Began) {
			vouched = append(vouched, name)
		}
	}
	if round == r.rounds.Newest { // Its commits have mended what its look has found.
		r.doubts.NoteNames(round, plan.Rewound, r.groups.Rewound(round))
	}
	r.doubts.OnEnded(round)
	if err := errors.Join(r.storeTopics(vouched), r.storeDoubts()); err != nil {
		return err
	}
	wasOutdated := r.spec.IsRoundOutdated() || r.spec.HasDiscarded && r.spec.Choice.Groups != ""
	r.spec.LastRound, r.spec.IsRecopying, r.spec.HasNewGroups = round.Began.UTC(), false, false
	r.spec.HasDiscarded = r.spec.HasDiscarded && (!round.FollowsDiscard || r.spec.Choice.Groups == "") // Such a round has read no group.
	if len(due) > 0 || wasOutdated || round.Began.Sub(r.storedRound) > roundStoreInterval {
		return r.storeSpec(r.spec)
	}
	return nil
}

// commit leaves the groups alone that work in this cluster.
func (r *runner) commit(ctx context.Context, round *plan.Round, due map[string][]plan.Commit) error {
	if err := r.storeGroups(); err != nil {
		return err
	}
	w, failed := r.world(), map[string]error{}
	var mu sync.Mutex
	var running sync.WaitGroup
	slots := make(chan struct{}, parallelCommits)
	for group, commits := range due {
		// A topic may have been made again since the round began.
		commits = slices.DeleteFunc(slices.Clone(commits), func(c plan.Commit) bool { return w.Local[c.Topic].Link.SinceMs != round.Topics[c.Topic].SinceMs })
		slots <- struct{}{}
		running.Go(func() {
			errs := r.commitGroup(ctx, w, group, round.Share[group], commits)
			<-slots
			mu.Lock()
			defer mu.Unlock()
			for _, c := range commits {
				switch err := errs(c.TopicPartition); {
				case err == nil:
					r.groups.OnCommitted(group, c)
				case errors.Is(err, kerr.UnknownMemberID), errors.Is(err, kerr.NonEmptyGroup), errors.Is(err, kerr.OffsetOutOfRange):
					r.groups.OnRefused(group, c, r.rounds.Newest)
				default:
					failed[group] = err
				}
			}
		})
	}
	running.Wait()
	if err := firstOf(failed); err != nil {
		return fmt.Errorf("offsets cannot be committed in this cluster: %w", err)
	}
	return r.storeGroups()
}

// commitGroup returns the outcome for each partition. The group's coordinator refuses the commit if it has members.
func (r *runner) commitGroup(ctx context.Context, w plan.World, group string, isShare bool, commits []plan.Commit) func(client.TopicPartition) error {
	if len(commits) == 0 {
		return nil
	}
	slices.SortFunc(commits, func(a, b plan.Commit) int { return a.Compare(b.TopicPartition) })
	// A commit must fit into one request, and into one batch. At the source, each member has committed only its own partitions.
	inHalves := func() func(client.TopicPartition) error {
		half := len(commits) / 2
		middle := commits[half].TopicPartition
		lower, upper := r.commitGroup(ctx, w, group, isShare, commits[:half]), r.commitGroup(ctx, w, group, isShare, commits[half:])
		return func(p client.TopicPartition) error {
			if p.Compare(middle) < 0 {
				return lower(p)
			}
			return upper(p)
		}
	}
	sizeBytes := 0
	for _, c := range commits {
		sizeBytes += len(c.Topic) + len(c.Metadata) + 40
	}
	if sizeBytes > maxRequestBytes && len(commits) > 1 {
		return inHalves()
	}
	if isShare {
		starts, was := map[client.TopicPartition]int64{}, map[client.TopicPartition]int64{}
		for _, c := range commits {
			starts[c.TopicPartition], was[c.TopicPartition] = c.At, c.If
		}
		err := r.local.ReplaceShareOffsets(ctx, group, starts, was)
		return func(client.TopicPartition) error { return err }
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	for _, c := range commits {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != c.Topic {
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: c.Topic, TopicID: w.Local[c.Topic].ID})
		}
		// With a leader epoch of the source, Java's consumer would wait for ever until this cluster has reached it.
		p, t := kmsg.OffsetCommitRequestTopicPartition{Partition: c.Partition, Offset: c.At, LeaderEpoch: -1, Metadata: &c.Metadata}, &req.Topics[len(req.Topics)-1]
		offsetcopy.IfOffset.Put(&p.UnknownTags, c.If)
		t.Partitions = append(t.Partitions, p)
	}
	resp, err := client.SendRequest[*kmsg.OffsetCommitResponse](ctx, r.local, req)
	outcome := func(p client.TopicPartition) error {
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			if t.Topic == p.Topic || t.TopicID == w.Local[p.Topic].ID {
				if i := slices.IndexFunc(t.Partitions, func(o kmsg.OffsetCommitResponseTopicPartition) bool { return o.Partition == p.Partition }); i >= 0 {
					return kerr.ErrorForCode(t.Partitions[i].ErrorCode)
				}
			}
		}
		return errors.New("the response does not have the partition")
	}
	isTooLarge := func(c plan.Commit) bool { return errors.Is(outcome(c.TopicPartition), kerr.InvalidCommitOffsetSize) }
	if len(commits) == 1 || !slices.ContainsFunc(commits, isTooLarge) {
		return outcome
	}
	return inHalves()
}
