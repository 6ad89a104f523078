package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/parallel"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// roundStoreInterval is how often the time of the last offset sync (Spec.LastRound) is stored while no group offset changes.
	roundStoreInterval = time.Minute
	parallelCommits    = 32
)

// askLeaders collects the status of each mirror partition from its local leader. The partitions of a broker that does not answer are left out.
func (r *runner) askLeaders(ctx context.Context, timestamps bool) plan.Reports {
	reports, _ := r.askBrokers(ctx, mirrorstate.Ask{Timestamps: timestamps}, 0)
	return reports
}

// askBrokers sends ask to all local brokers. It returns their reports on the mirror partitions, and the first error if any. patience is
// the timeout for each broker; 0 selects the default.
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

// askBrokersAbout is askBrokers for a request that names topics, which must be sorted. It splits a request that would be too large,
// and returns only the reports on those topics. It sends all parts even if a broker fails.
func (r *runner) askBrokersAbout(ctx context.Context, topics []string, patience time.Duration, newAsk func(some []string) mirrorstate.Ask) (_ plan.Reports, failure error) {
	all := plan.Reports{AskedAt: time.Now(), Partitions: map[mirrorstate.Key]mirrorstate.Partition{}}
	for some := range chunkNames(topics) {
		reports, err := r.askBrokers(ctx, newAsk(some), patience)
		// Prefer an error that a broker has answered, because the callers ignore a broker that is silent.
		if _, isAnswer := errors.AsType[*client.MirrorError](failure); !isAnswer {
			failure = cmp.Or(err, failure)
		}
		for _, p := range reports.Partitions {
			if _, isAsked := slices.BinarySearch(some, p.Topic); isAsked {
				all.Add(p)
			}
		}
	}
	return all, failure
}

// chunkNames splits a list of topics into parts that each fit into a request.
func chunkNames(topics []string) iter.Seq[[]string] {
	return client.ChunkBySize(topics, func(name string) int { return len(name) + 8 })
}

// tellBrokers sends each broker its requests in order. Each request must have HintsOnly set.
func (r *runner) tellBrokers(ctx context.Context, asks map[int32][]mirrorstate.Ask) error {
	return cmp.Or(parallel.Map(slices.Sorted(maps.Keys(asks)), len(asks), func(id int32) error {
		for _, ask := range asks[id] {
			if _, err := r.local.AskMirrorLeader(ctx, id, ask, 0); err != nil {
				return fmt.Errorf("broker %d does not take the log starts and the histories of its mirrors: %w", id, err)
			}
		}
		return nil
	})...)
}

func hintBytes(h mirrorstate.Hint) int {
	if h.History == nil {
		return len(h.Topic) + 100
	}
	return len(h.Topic) + len(h.History.Detail) + 400
}

// finish collects the partition leaders' reports, commits the newest group offsets whose records have been copied, and answers the leaders.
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
		// Explain why the newest snapshot of the source cannot have its group offsets committed. An older one may wait for a problem that is gone.
		r.heldBy = cmp.Or(r.rounds.Newest.CommitsHeldBy(reports), "the source has deleted records before they were copied")
		r.heldFor = time.Since(r.rounds.Waiting().Began)
	}
	r.behindCleaner = r.groups.BehindCompaction(time.Now(), w, reports, nil)
	return errors.Join(err, r.noteLacking(w, reports), r.sendHints(ctx, w, reports))
}

// noteLacking stores whether mirrors lack source records that no further fetch will bring. It clears that problem only if both clusters
// have reported all log start offsets, because a failing source often reports only some.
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

// checkNothingLacks returns an error if one of the topics lacks source records below its log end, which no further fetch will bring.
func (r *runner) checkNothingLacks(w plan.World, reports plan.Reports, topics []string) error {
	if r.rounds.Newest == nil {
		return nil
	}
	if lacking, text := r.rounds.Newest.Lacking(w, reports, topics); len(lacking) > 0 {
		return fmt.Errorf("records of the source are missing in %s: %s; moldau mirror recopy copies them again", units.Abridge(lacking), text)
	}
	return nil
}

// noteMirrors updates the stored state of the topics to match the mirrors that exist. If a mirror was deleted or replaced, it drops the
// group offsets that wait to be committed, and stores that the offsets copied so far may be ahead of the copied records.
func (r *runner) noteMirrors(w plan.World) error {
	var changed, promoted []string
	for name, t := range r.topics {
		isPending := t.IsPromoted() && t.Promotion.IsPending
		isStillMirror := isPending && (w.IsMirror(name) || t.Promotion.PromotionsBefore == r.node.Metadata().MirrorPromotions())
		switch {
		case isStillMirror && w.HasLostPromoted(name), !t.IsPromoted() && (!w.IsMirror(name) || w.Local[name].Link.SinceMs != t.SinceMs):
			changed = append(changed, name)
		case isPending && !w.IsMirror(name): // The promotion was interrupted after it made the topic writable.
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
		if link := w.Local[name].Link; w.IsMirror(name) && r.topics[name].IsRelinked(link) { // The start command was interrupted after it set the link.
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
	return r.noteLostState(w)
}

// noteDiscarded must be called before topics are copied again from the start. If the topics may have held records of local producers,
// it stores that any group may have lost its output.
func (r *runner) noteDiscarded(topics []string) error {
	if !r.isStarted || !r.mayHaveOwnRecords(topics) {
		return nil
	}
	r.groups.OnDiscarded()
	spec := r.spec
	// Groups that the mirror does not track yet may be affected too. This flag makes a later poll mark them.
	spec.HasDiscarded = true
	return errors.Join(r.storeGroups(), r.storeSpec(spec))
}

func (r *runner) mayHaveOwnRecords(topics []string) bool {
	taken := strings.Fields(r.spec.Taken)
	return slices.ContainsFunc(topics, func(name string) bool { return r.topics[name].MayHaveOwnRecords() || slices.Contains(taken, name) })
}

// relink carries the stored state of a mirror over to link, the topic's new mirror setting after the source was restored from a
// backup.
//
// The caller must store the groups before the topic. If it crashes in between, the topic's stored state is then still the old one,
// which makes the next coordinator repeat relink.
func (r *runner) relink(name string, link config.MirrorLink) {
	r.topics[name] = r.topics[name].Relink(link)
	r.groups.Relink(name, link.SinceMs)
}

// noteLostState makes all mirrors require `moldau mirror verify` again if the coordinator's stored state may be outdated, because a
// recorded difference from the source could then be missing. That is so after a restore, which gives the cluster a new id, and after
// __moldau_mirrors has lost records.
func (r *runner) noteLostState(w plan.World) error {
	m := r.node.Metadata()
	isNewID, lossMark := !slices.Contains(r.ownIDs, m.ClusterID()), m.LossMark(config.MirrorsTopic)
	if !isNewID && lossMark == r.lossMark {
		return nil
	}
	if isRestored := isNewID && len(r.ownIDs) > 0; isRestored || lossMark > r.lossMark {
		for _, name := range w.Mirrors() {
			if r.topicOf(w, name).RequireComparison(time.Now()); !isRestored {
				r.topics[name].RequireMatch(w.Local[name].Partitions)
			}
		}
		if err := r.storeTopics(w.Mirrors()); err != nil {
			return err
		}
	}
	if r.lossMark = lossMark; isNewID {
		r.ownIDs = append(r.ownIDs, m.ClusterID())
	}
	return r.store(map[string]any{r.key(ownIDsKind, ""): r.ownIDs, r.key(lossMarkKind, ""): lossMark})
}

// noteReports stores what the partitions' leaders have reported, such as a divergence from the source, because a later leader would not
// know it. It also adds to each report what earlier leaders of the partition have reported.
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

// topicOf returns the coordinator's state of a mirror. It starts a new one if there is none, or only that of an earlier mirror of the same name.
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
	// Read the settings again, because the source may have turned compaction on since the last poll.
	isFresh := r.source != nil && r.refreshSettings(ctx, union(asking)) == nil
	hints, needs, now := map[int32][]mirrorstate.Hint{}, r.groups.Needs(), time.Now()
	for _, p := range reports.Partitions {
		t, hint := w.Local[p.Topic], mirrorstate.Hint{Key: p.Key}
		if !w.IsMirror(p.Topic) || t.Link.SinceMs != p.SinceMs {
			continue
		}
		if settings, isRead := r.settings[p.Topic]; p.NeedsHistory && isFresh && isRead {
			hint.History = r.topicOf(w, p.Topic).History(now, t.Link, settings, p)
		}
		mayDelete := p.Reason == "" || p.Reason == mirrorstate.Waiting // A waiting partition may need the deletion to free disk space.
		if start := r.rounds.Start(now, t, client.TopicPartition{Topic: p.Topic, Partition: p.Index}, needs); start > p.Start && mayDelete {
			hint.Start = start
		}
		if hint.History != nil || hint.Start > 0 {
			hints[p.Broker] = append(hints[p.Broker], hint)
		}
	}
	return r.giveHints(ctx, hints)
}

func (r *runner) giveHints(ctx context.Context, hints map[int32][]mirrorstate.Hint) error {
	asks := map[int32][]mirrorstate.Ask{}
	for id, all := range hints {
		for some := range client.ChunkBySize(all, hintBytes) {
			asks[id] = append(asks[id], mirrorstate.Ask{Source: r.name, Hints: some, HintsOnly: true})
		}
	}
	return r.tellBrokers(ctx, asks)
}

// endRound commits the group offsets of round, a snapshot of the source whose records have all been copied.
func (r *runner) endRound(ctx context.Context, round *plan.Round) error {
	var changed []string
	due := r.groups.Due(round.WithoutGroups(round.GroupsOfReplaced()), round.Mark)
	for name, seen := range round.Topics {
		if t := r.topics[name]; t != nil && t.SinceMs == seen.SinceMs && t.NoteRound(seen, len(due) > 0) {
			changed = append(changed, name)
		}
	}
	if err := r.storeTopics(changed); err != nil { // Store the log ends that these offsets need before committing them, so that a later loss of records is noticed.
		return err
	}
	if err := r.commit(ctx, due); err != nil {
		return err // The commit is tried again later. Until then, the mirror keeps the records that the older offsets need.
	}
	if r.rounds.End(round); round.Incomplete != nil {
		return nil
	}
	var covered []string
	for name, seen := range round.Topics {
		if t := r.topics[name]; t != nil && !seen.IsGone() && t.SinceMs == seen.SinceMs && t.NoteCovered(round.Began) {
			covered = append(covered, name)
		}
	}
	if round == r.rounds.Newest { // The newest offsets are now committed here, so check again which groups are still ahead.
		r.warnings.NoteNames(round, plan.Rewound, r.groups.Rewound(round))
	}
	r.warnings.OnEnded(round)
	if err := errors.Join(r.storeTopics(covered), r.storeFailoverWarnings()); err != nil {
		return err
	}
	wasOutdated := r.spec.IsRoundOutdated() || r.spec.HasDiscarded && r.spec.Choice.Groups != ""
	r.spec.LastRound, r.spec.IsRecopying, r.spec.HasNewGroups = round.Began.UTC(), false, false
	// Clear HasDiscarded only after a poll that began with the flag set, because only such a poll has marked the groups that may
	// have lost their output.
	r.spec.HasDiscarded = r.spec.HasDiscarded && (!round.FollowsDiscard || r.spec.Choice.Groups == "")
	if len(due) > 0 || wasOutdated || round.Began.Sub(r.storedRound) > roundStoreInterval {
		return r.storeSpec(r.spec)
	}
	return nil
}

// commit sends the offset commits in due, which it may change. A commit that is rejected because the group has local members, or has committed here itself, is no error.
func (r *runner) commit(ctx context.Context, due map[string][]plan.Commit) error {
	if err := r.storeGroups(); err != nil {
		return err
	}
	w := r.world()
	for group, commits := range due {
		// Skip the local topics that were recreated after these offsets were read from the source.
		due[group] = slices.DeleteFunc(commits, func(c plan.Commit) bool { return w.Local[c.Topic].Link.SinceMs != c.SinceMs })
		slices.SortFunc(due[group], func(a, b plan.Commit) int { return a.Compare(b.TopicPartition) })
	}
	groups, failed := slices.Collect(maps.Keys(due)), map[string]error{}
	results := parallel.Map(groups, parallelCommits, func(group string) []error { return r.commitGroup(ctx, w, group, due[group]) })
	for i, group := range groups {
		for k, c := range due[group] {
			switch err := results[i][k]; {
			case err == nil:
				r.groups.OnCommitted(group, c)
			case errors.Is(err, kerr.UnknownMemberID), errors.Is(err, kerr.NonEmptyGroup), errors.Is(err, kerr.OffsetOutOfRange):
				r.groups.OnRefused(group, c)
			default:
				failed[group] = err
			}
		}
	}
	if err := firstOf(failed); err != nil {
		return fmt.Errorf("offsets cannot be committed in this cluster: %w", err)
	}
	return r.storeGroups()
}

// commitGroup commits the sorted offsets of one group, and returns the error of each commit. It halves a list that is too large for
// one request or batch. At the source, several members may each have committed only a part.
func (r *runner) commitGroup(ctx context.Context, w plan.World, group string, commits []plan.Commit) []error {
	if len(commits) == 0 {
		return nil
	}
	sizeBytes := 0
	for _, c := range commits {
		sizeBytes += len(c.Topic) + len(c.Metadata) + 40
	}
	if sizeBytes <= client.MaxRequestBytes || len(commits) == 1 {
		errs := r.sendCommits(ctx, w, group, commits)
		if len(commits) == 1 || !errors.Is(errors.Join(errs...), kerr.InvalidCommitOffsetSize) {
			return errs
		}
	}
	half := len(commits) / 2
	return append(r.commitGroup(ctx, w, group, commits[:half]), r.commitGroup(ctx, w, group, commits[half:])...)
}

func (r *runner) sendCommits(ctx context.Context, w plan.World, group string, commits []plan.Commit) []error {
	if commits[0].IsShare {
		starts, was := map[client.TopicPartition]int64{}, map[client.TopicPartition]int64{}
		for _, c := range commits {
			starts[c.TopicPartition], was[c.TopicPartition] = c.At, c.If
		}
		return slices.Repeat([]error{r.local.ReplaceShareOffsets(ctx, group, starts, was)}, len(commits))
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	for _, c := range commits {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != c.Topic {
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: c.Topic, TopicID: w.Local[c.Topic].ID})
		}
		// Commit no leader epoch. Given the source's epoch, a Java consumer would wait until the local partition reaches that epoch.
		p, t := kmsg.OffsetCommitRequestTopicPartition{Partition: c.Partition, Offset: c.At, LeaderEpoch: -1, Metadata: &c.Metadata}, &req.Topics[len(req.Topics)-1]
		offsetcopy.IfOffset.Put(&p.UnknownTags, c.If)
		offsetcopy.CommitMs.Put(&p.UnknownTags, c.IfCommitMs)
		t.Partitions = append(t.Partitions, p)
	}
	resp, err := client.SendRequest[*kmsg.OffsetCommitResponse](ctx, r.local, req)
	errs := slices.Repeat([]error{cmp.Or(err, errors.New("the response does not have the partition"))}, len(commits))
	if err != nil {
		return errs
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			isAnswered := func(c plan.Commit) bool {
				return c.Partition == p.Partition && (c.Topic == t.Topic || w.Local[c.Topic].ID == t.TopicID)
			}
			if i := slices.IndexFunc(commits, isAnswered); i >= 0 {
				errs[i] = kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}
	return errs
}
