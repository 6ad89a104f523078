package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Equal offsets on both sides are enough for a round, because a later one repairs a mistake. None follows a promotion.
// This file has what a planned one must check beyond them.

// storageTime is how long a broker may take to list its objects, or to sync its logs.
const storageTime = 45 * time.Second

// errWaitsForBucket leaves the decision to the operator, because the mirror may have the only copy of its other records.
var errWaitsForBucket = errors.New("cannot be compared with the source without its last batch; fix the bucket, or " +
	"save the records that the source may lack and delete the topic here, which is then copied again")

// checkBuckets lets each leader look for its tiered records. The source has the only other copy of them.
func (c *command) checkBuckets(ctx context.Context, topics []string) error {
	return await(ctx, catchUpTime, func() error {
		w := c.world()
		reports, err := c.askBuckets(ctx, topics, storageTime)
		if err != nil {
			for _, p := range c.askLeaders(ctx, false).Partitions {
				if p.WaitsForBucket && slices.Contains(topics, p.Topic) { // A recopy would refuse.
					return finalError{fmt.Errorf("%w; %s-%d %w", err, p.Topic, p.Index, errWaitsForBucket)}
				}
			}
			return finalError{fmt.Errorf("%w; fix the bucket, or copy the topic again with moldau mirror recopy %s TOPIC", err, c.name)}
		}
		if why := plan.Unreported(w, reports, topics); why != "" {
			return errors.New(why)
		}
		return nil
	})
}

// askBuckets returns an error only if a broker has answered with one. A broker whose bucket hangs has no reports.
func (c *command) askBuckets(ctx context.Context, topics []string, patience time.Duration) (plan.Reports, error) {
	reports, err := c.askBrokers(ctx, mirrorstate.Ask{CheckBucket: topics}, patience)
	if _, isAnswer := errors.AsType[*client.MirrorError](err); isAnswer {
		return reports, fmt.Errorf("tiered records are not found: %w", err)
	}
	return reports, nil
}

// serveLeaders gives the leaders the answers that they wait for. The periodic work does not run while a command has the turn.
func (c *command) serveLeaders(ctx context.Context) (plan.Reports, error) {
	w, reports := c.world(), c.askLeaders(ctx, false)
	err := c.noteReports(w, reports)
	if err == nil {
		_ = c.sendHints(ctx, w, reports) // The caller sees which leaders still wait.
	}
	return reports, err
}

// awaitGaps returns nil when a comparison of the topics can decide. Before a partition has passed its gaps or has
// stopped at one, it may have keys whose tombstones it has merely not reached.
func (c *command) awaitGaps(ctx context.Context, topics []string) error {
	return await(ctx, catchUpTime, func() error {
		reports, err := c.serveLeaders(ctx)
		if err != nil {
			return finalError{err}
		}
		w := c.world()
		if stopped := plan.Stopped(w, reports, topics); stopped != "" {
			return finalError{errors.New(stopped)}
		}
		if at := w.BeforeGap(reports, topics); at != "" {
			return fmt.Errorf("%s has not copied all that the source has compacted; run the command again when LAG is near 0", at)
		}
		return nil
	})
}

// checkLastBatches is for topics without an id. Only the records show that the source has made one again with the same ends.
func (c *command) checkLastBatches(ctx context.Context, topics []string) error {
	w := c.world()
	if topics = slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return w.Local[name].Link.Topic != "" }); len(topics) == 0 {
		return nil
	}
	reports, _ := c.askBrokers(ctx, mirrorstate.Ask{Anchor: topics}, 0)
	if why := plan.Unreported(w, reports, topics); why != "" {
		return errors.New(why)
	}
	// A thin link needs long for many partitions, and a second run would begin anew. So only a standstill ends the wait.
	for asked, left := time.Now(), math.MaxInt; left > 0; {
		if err := await(ctx, catchUpTime, func() error {
			reports, err := c.serveLeaders(ctx)
			if err != nil {
				return finalError{err}
			}
			if stopped := plan.Stopped(w, reports, topics); stopped != "" {
				return finalError{errors.New(stopped)}
			}
			unheard := plan.UnheardSince(asked, w, reports, topics)
			if len(unheard) >= left {
				return fmt.Errorf("the source has not confirmed the last records of %s", unheard[0])
			}
			left = len(unheard)
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// checkEarlierPromotions looks at those of the named topics, or of all. The source may have gone on with a topic that was cut off.
// If groups move, it looks at all, because they may have written their results there.
func (c *command) checkEarlierPromotions(ctx context.Context, round *plan.Round, topics []string) error {
	w, movesGroups := c.world(), len(round.GroupsOf(topics)) > 0
	isAsked := func(name string) bool { return len(c.Topics) == 0 || slices.Contains(c.Topics, name) }
	promoted := slices.DeleteFunc(slices.Sorted(maps.Keys(c.topics)), func(name string) bool {
		return !c.topics[name].IsPromoted() || c.topics[name].Promotion.Reverse != "" || w.IsMirror(name) || !isAsked(name) && !movesGroups
	})
	if len(promoted) == 0 {
		return nil
	}
	unknown, err := c.watch(ctx, promoted)
	if err != nil {
		return c.doubt("the topics that were promoted earlier cannot be checked: "+err.Error(), "")
	}
	var hidden, givenUp, lacking []string
	for _, name := range promoted {
		p, isUnknown := c.topics[name].Promotion, slices.Contains(unknown, name)
		switch hasGoneOn := len(p.Beyond)+len(p.Shortened) > 0; {
		case c.echoes[name] || w.Source[name].Partitions == 0: // A new copy would not bring the records.
			if hasGoneOn && movesGroups && !w.HasLostPromoted(name) && !w.WereOwnAfter(topics, p.At) {
				givenUp = append(givenUp, name)
			} else if isUnknown && !c.echoes[name] {
				hidden = append(hidden, name)
			}
		case hasGoneOn || isUnknown || w.HasLostPromoted(name) && isAsked(name):
			lacking = append(lacking, name)
		}
	}
	if text := "WARNING: the mirror's user at the source no longer sees %s, which were promoted earlier; if producers " +
		"have kept writing there, those records are not here, and their groups are ahead"; len(hidden) > 0 {
		c.note(text, units.Abridge(hidden))
	}
	if len(givenUp) > 0 {
		if err := c.doubt("the source had gone on with "+units.Abridge(givenUp)+" after their promotion, so the groups that write to them would be ahead",
			"; reset the offsets of those at the source, and add --allow-inconsistent"); err != nil {
			return err
		}
	}
	if len(lacking) == 0 {
		return nil
	}
	advice := "or name only other topics that no group reads, or add --allow-inconsistent"
	if movesGroups {
		advice = "or add --allow-inconsistent if no group that fails over now writes to them, because it would be ahead of what it has written"
	}
	return c.doubt(units.Abridge(lacking)+" were promoted earlier, and may lack records that the source has",
		"; delete them here, with all that was written here since, and run moldau mirror start again, "+advice)
}

// doubt returns a refusal that only a person can decide to pass. With Loose it is a warning, because the person may have meant another one.
func (c *command) doubt(problem, advice string) error {
	if !c.Loose {
		return errors.New(problem + advice)
	}
	if note := "WARNING: ignored because of --allow-inconsistent: " + problem; !slices.Contains(c.reply.Notes, note) {
		c.note("%s", note)
	}
	return nil
}

// generationTime is short, because a bucket that hangs must not hold up a promotion after a disaster.
const generationTime = 5 * time.Second

// checkOwnsBucket returns why another cluster may own the bucket, or "". It asks the bucket, because an idle writer does not notice a restore.
func (c *command) checkOwnsBucket(ctx context.Context, topics []string) (problem, advice string) {
	if c.node.Metadata().IsTestRestore() {
		return "this cluster is a test restore (moldau restore --read-only), so it has no backup, and the real cluster can delete its tiered records",
			"; promote the real mirror, or add --allow-inconsistent to rehearse a failover"
	}
	ctx, cancel := context.WithTimeout(ctx, generationTime)
	defer cancel()
	switch local, err := c.localTopics(), c.node.Backup().CheckGeneration(ctx); {
	case errors.Is(err, host.ErrReplaced):
		return "another generation of this cluster has taken over its bucket, so this one has no backup, and the other can delete its tiered records",
			"; promote the other one, undo its restore with moldau restore undo, or add --allow-inconsistent"
	case err != nil && slices.ContainsFunc(topics, func(name string) bool { return config.IsTiered(local[name].Settings) }):
		return err.Error(), "; fix the bucket, or add --allow-inconsistent"
	}
	return "", ""
}

// refuseDoubts must follow a look. It names all doubts at once.
func (c *command) refuseDoubts(ctx context.Context, topics []string) error {
	var doubts []error
	if problem, advice := c.checkOwnsBucket(ctx, topics); problem != "" {
		doubts = append(doubts, c.doubt(problem, advice))
	}
	if behind := c.groups.Behind(nil, 1); len(behind) > 0 { // Any group may write to the topics.
		doubts = append(doubts, c.doubt(describeBehind(behind), ", or add --allow-inconsistent"))
	}
	if chained := slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return !c.chained[name] }); len(chained) > 0 {
		doubts = append(doubts, c.doubt("the source's topics "+units.Abridge(chained)+" are themselves mirrors, and may lack records of their own source", "; promote them there first, or add --allow-inconsistent"))
	}
	if disputed := c.groups.DisputedWriters(c.rounds.Newest, topics); len(disputed) > 0 {
		doubts = append(doubts, c.doubt(describeDisputed(disputed), "; --allow-inconsistent keeps them as they are"))
	}
	if text := c.describeBeyondEpoch(topics, plan.AtSource); text != "" {
		doubts = append(doubts, c.doubt(text, "; do that at the source, or add --allow-inconsistent"))
	}
	if strayed := c.doubts.Names(plan.Strayed, plan.AtSource); len(strayed) > 0 {
		doubts = append(doubts, c.doubt(describeStrayed(strayed), ", or add --allow-inconsistent"))
	}
	if err := c.checkSizes(ctx, topics); err != nil {
		doubts = append(doubts, c.doubt(err.Error(), "; wait until it is compacted, raise the setting at the source, or add --allow-inconsistent"))
	}
	if err := errors.Join(doubts...); err != nil {
		return refusePromotion("%s", strings.ReplaceAll(err.Error(), "\n", ". Also, "))
	}
	return nil
}

// checkSizes makes sure that retention, which begins with the promotion, deletes no key that the source keeps.
func (c *command) checkSizes(ctx context.Context, topics []string) error {
	tooLarge, err := c.findLarger(ctx, topics, plan.LocalTopic.CompactedSizeLimit)
	if err != nil {
		return fmt.Errorf("a mirror may be larger than its retention.bytes: %w", err)
	}
	for p := range tooLarge {
		return fmt.Errorf("%v is larger than its retention.bytes, which could delete keys that the source keeps", p)
	}
	return nil
}

// warnOfSizes is for all topics with retention.bytes. Empty batches and converted messages make a mirror larger than its source.
// It does not refuse, because a full topic is above its limit at the source, too.
func (c *command) warnOfSizes(ctx context.Context, topics []string) {
	tooLarge, err := c.findLarger(ctx, topics, plan.LocalTopic.SizeOnDiskLimit)
	w, isLarge := c.world(), map[string]bool{}
	for p := range tooLarge {
		isLarge[p.Topic] = true
	}
	var names []string
	for _, name := range topics {
		if limit := w.Local[name].SizeOnDiskLimit(); isLarge[name] || limit == 0 || limit > 0 && err != nil {
			names = append(names, name)
		}
	}
	if len(names) > 0 {
		c.note("WARNING: %s may be larger than their retention.bytes, which then deletes old records that the source keeps; raise it at the source first", units.Abridge(names))
	}
}

// warnOfAges counts the records that retention.ms deletes after a promotion. The source may keep them, because its
// default retention also counts from the write.
func (c *command) warnOfAges(ctx context.Context, topics []string) {
	w := c.world()
	topics = slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return c.hasDefaultRetention(w, name) })
	if len(topics) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, countTime)
	defer cancel()
	losses, err := c.local.LossByAge(ctx, topics)
	if err != nil {
		c.note("it is not known whether retention deletes records after the promotion: %v", err)
	}
	for _, l := range losses {
		c.note("WARNING: after the promotion, retention deletes from %s %v; to keep them, first raise its retention.ms, at the source if that runs", l.Topic, l)
	}
}

// findLarger returns the partitions of which a replica has more bytes on disk than a limit. A negative one is none.
func (c *command) findLarger(ctx context.Context, topics []string, limit func(plan.LocalTopic) int64) (map[client.TopicPartition]bool, error) {
	var set kadm.TopicsSet
	w := c.world()
	for _, name := range topics {
		for i := range w.Local[name].Partitions {
			if limit(w.Local[name]) >= 0 {
				set.Add(name, i)
			}
		}
	}
	if len(set) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	larger := map[client.TopicPartition]bool{}
	dirs, err := c.local.DescribeAllLogDirs(ctx, set)
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if p.Size > limit(w.Local[p.Topic]) {
				larger[client.TopicPartition{Topic: p.Topic, Partition: p.Partition}] = true
			}
		})
	})
	return larger, err
}

// checkMarksAreEnds makes sure that the source has acknowledged no record after the marks of a round.
func (c *command) checkMarksAreEnds(ctx context.Context, round *plan.Round, topics []string) error {
	m, err := c.readSource(ctx)
	if err != nil {
		return err
	}
	if err := c.checkBrokersAgree(ctx, m.brokers, round, topics); err != nil {
		return err
	}
	if c.Reverse != "" { // The handover has compared the ends of the logs.
		return nil
	}
	settings, err := readSettings(ctx, c.source, topics, []string{config.MinInsyncReplicas})
	if err != nil {
		return err
	}
	for _, name := range topics {
		for _, p := range m.partitions[name] {
			needed := len(p.Replicas)
			if least, err := strconv.Atoi(settings[name][config.MinInsyncReplicas].Value); err == nil {
				needed = min(needed, least)
			}
			if len(p.ISR) < needed {
				return fmt.Errorf("%s-%d has only %d in-sync replicas at the source, so its high watermark may hide the newest records; "+
					"start the others, or promote it as it is with --source-is-lost", name, p.Partition, len(p.ISR))
			}
		}
	}
	// A slow follower holds the high watermark, too, while acks=1 is answered. The check above is for a source that tells only that.
	ends := m.listOffsets(ctx, c.source, topics, logEnd)
	var unknown []string
	for _, name := range topics {
		for i, mark := range round.Topics[name].Marks {
			switch {
			case mark < 0: // The comparison with the copy refuses that.
			case i >= len(ends[name]) || ends[name][i] == mirrorstate.Unknown: // The metadata of a broker that lags may lack the partition.
				unknown = append(unknown, fmt.Sprintf("%s-%d", name, i))
			case ends[name][i] > mark:
				return fmt.Errorf("%s-%d has records from offset %d on at the source, which are new or not yet replicated; stop its producers, and run the command again", name, i, mark)
			}
		}
	}
	if len(unknown) > 0 {
		return c.doubt("the source did not report where the log of "+units.Abridge(unknown)+" ends", "; run the command again, or add --allow-inconsistent")
	}
	return nil
}

// checkBrokersAgree asks all brokers of the source. One that lags or is cut off still answers, with old leaders, partitions
// and settings. Only the others know better.
func (c *command) checkBrokersAgree(ctx context.Context, brokers []int32, round *plan.Round, topics []string) error {
	ownAtFirst := map[string]map[string]client.Setting{}
	for some := range slices.Chunk(brokers, 16) {
		views, failures := client.AskBrokers(some, func(id int32) (map[string]map[string]client.Setting, error) {
			resp, err := c.source.ReadMetadata(ctx, id, topics)
			if err != nil {
				return nil, err
			}
			for _, t := range resp.Topics {
				if name := *cmp.Or(t.Topic, new("")); round.IsOlder(name, leaderEpochs(t.Partitions)) || len(t.Partitions) > int(round.Topics[name].Partitions) {
					return nil, fmt.Errorf("it knows a newer leader or more partitions of %s", name)
				}
			}
			return readSettingsAt(ctx, c.source, id, topics, plan.SettingsToRead)
		})
		for id, err := range failures {
			return fmt.Errorf("the source's broker %d does not confirm the leaders that the mirror copies from: %w", id, err)
		}
		for _, view := range views {
			for name, settings := range view {
				// The brokers may have different defaults for good. A change of sides is changing the link just now.
				maps.DeleteFunc(settings, func(key string, s client.Setting) bool { return !s.IsOwn || key == config.Mirror && c.Reverse != "" })
				if first, has := ownAtFirst[name]; has && !maps.Equal(first, settings) {
					return fmt.Errorf("the source's brokers tell different settings of %s; run the command again when all are in touch with their controller", name)
				}
				ownAtFirst[name] = settings
			}
		}
	}
	now, err := readSettings(ctx, c.source, topics, plan.SettingsToRead) // A broker may have caught up only since the last look.
	for _, name := range topics {
		settings, isTold := now[name]
		if copied, _ := plan.CopiedSettings(valuesOf(settings)); err == nil && (!isTold || !maps.Equal(copied, c.settings[name])) {
			return fmt.Errorf("the settings of %s have changed at the source, or it did not report them; run the command again", name)
		}
	}
	return err
}

// secure makes the topics begin where the source's do, and syncs all replicas. The groups no longer need what the source
// has deleted. It returns the reports that came with the sync, if they show all records of the round, and the
// groups still have their offsets.
func (c *command) secure(ctx context.Context, round *plan.Round, topics []string) (reports plan.Reports, _ error) {
	err := await(ctx, catchUpTime, func() (err error) {
		before := c.askLeaders(ctx, false) // A follower syncs only what it has by then.
		if hints := round.StartHints(before, topics); len(hints) > 0 {
			return cmp.Or(c.giveHints(ctx, hints), errStartsBehind)
		}
		if err := c.checkOffsetsStay(ctx, round, topics); err != nil { // The sync would leave out a coordinator that is fenced.
			return err
		}
		reports, err = c.flush(ctx, storageTime)
		w := c.world()
		if why := cmp.Or(plan.Unreported(w, reports, topics), round.Unequal(reports, topics), plan.Stopped(w, reports, topics),
			round.Uncommitted(before, topics), round.Uncommitted(reports, topics)); why != "" {
			return errors.New(why)
		}
		if len(round.StartHints(reports, topics)) > 0 {
			return errStartsBehind
		}
		if err = cmp.Or(err, c.checkNothingLacks(w, reports, topics)); err != nil {
			return err
		}
		return c.checkOffsetsStay(ctx, round, topics)
	})
	return reports, err
}

// checkOffsetsStay reads the offsets of a round's groups here again. Until the sync, a power cut can take the last commits.
func (c *command) checkOffsetsStay(ctx context.Context, round *plan.Round, topics []string) error {
	local, unread := readOffsets(ctx, c.local, round.GroupsOf(topics), round.Share, withOrigins)
	if err := firstOf(unread); err != nil {
		return fmt.Errorf("the offsets in this cluster cannot be read again: %w", err)
	}
	if undone := c.groups.Undone(round, local, topics); len(undone) > 0 {
		return finalError{fmt.Errorf("the offsets of the groups %s have changed here, perhaps through a power failure", units.Abridge(undone))}
	}
	return nil
}

var errStartsBehind = errors.New("not all replicas have deleted the records that the source has deleted; a replica that is down counts if it may be elected, so start it")

// flush returns what the leaders had before their brokers synced.
func (c *command) flush(ctx context.Context, patience time.Duration) (plan.Reports, error) {
	reports, err := c.askBrokers(ctx, mirrorstate.Ask{Flush: true}, patience)
	if err != nil {
		err = fmt.Errorf("not all replicas are synced, so a power failure could lose records or offsets: %w", err)
	}
	return reports, err
}
