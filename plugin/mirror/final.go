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
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file has the last checks of a planned promotion. They are stricter than the periodic checks, because nothing is copied afterwards.

// storageTime is how long a broker may take to list its tiered segments in the bucket, or to fsync its logs.
const storageTime = 45 * time.Second

// errWaitsForBucket means that a leader cannot read its last batch from the bucket. The operator must act, because the mirror may be the only copy.
var errWaitsForBucket = errors.New("cannot be compared with the source without its last batch; fix the bucket, or " +
	"save the records that the source may lack and delete the topic here, which is then copied again")

// checkBuckets makes each leader check that its tiered segments exist, while the source still has a copy of their records.
func (c *command) checkBuckets(ctx context.Context, topics []string) error {
	return await(ctx, catchUpTime, func() error {
		w := c.world()
		reports, err := c.askBuckets(ctx, topics, storageTime)
		if err != nil {
			for _, p := range c.askLeaders(ctx, false).Partitions {
				if p.WaitsForBucket && slices.Contains(topics, p.Topic) { // Do not advise a recopy, which would fail too.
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

// askBuckets asks the leaders to check their tiered segments. A broker that does not answer in time causes no error, only missing reports.
func (c *command) askBuckets(ctx context.Context, topics []string, patience time.Duration) (plan.Reports, error) {
	reports, err := c.askBrokersAbout(ctx, topics, patience, func(some []string) mirrorstate.Ask { return mirrorstate.Ask{CheckBucket: some} })
	if _, isAnswer := errors.AsType[*client.MirrorError](err); isAnswer {
		return reports, fmt.Errorf("tiered records are not found: %w", err)
	}
	return reports, nil
}

// awaitReports is await for a check of the partition leaders' reports. It also stores the reports and answers them, because the
// periodic work, which normally does that, pauses during a command.
func (c *command) awaitReports(ctx context.Context, check func(plan.World, plan.Reports) error) error {
	return await(ctx, catchUpTime, func() error {
		w, reports := c.world(), c.askLeaders(ctx, false)
		if err := c.noteReports(w, reports); err != nil {
			return finalError{err}
		}
		_ = c.sendHints(ctx, w, reports) // Ignore the error: the check fails while a leader still waits.
		return check(c.world(), reports)
	})
}

// awaitGaps waits until each partition has copied past the offsets that the source is known to have compacted. Before that, `moldau
// mirror verify` could report differences for keys whose tombstones have merely not arrived yet.
func (c *command) awaitGaps(ctx context.Context, topics []string) error {
	return c.awaitReports(ctx, func(w plan.World, reports plan.Reports) error {
		if stopped := plan.Stopped(w, reports, topics); stopped != "" {
			return finalError{errors.New(stopped)}
		}
		if at := w.BeforeGap(reports, topics); at != "" {
			return fmt.Errorf("%s has not copied all that the source has compacted; run the command again when LAG is near 0", at)
		}
		return nil
	})
}

// checkLastBatches makes the leaders compare their last batches with the source's again, in topics for which the source has no topic
// id. Otherwise a topic that the source has recreated with the same end offsets would go unnoticed.
func (c *command) checkLastBatches(ctx context.Context, topics []string) error {
	w := c.world()
	if topics = slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return w.Local[name].Link.Topic != "" }); len(topics) == 0 {
		return nil
	}
	reports, _ := c.askBrokersAbout(ctx, topics, 0, func(some []string) mirrorstate.Ask { return mirrorstate.Ask{Anchor: some} })
	if why := plan.Unreported(w, reports, topics); why != "" {
		return errors.New(why)
	}
	// Comparing many partitions takes long on a slow network, so keep waiting as long as the number of unconfirmed partitions falls.
	for asked, left := time.Now(), math.MaxInt; left > 0; {
		if err := c.awaitReports(ctx, func(_ plan.World, reports plan.Reports) error {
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

// checkEarlierPromotions returns an error if the source has records that are missing from a topic promoted earlier. It checks the topics
// that the command names. If groups fail over now, it checks all promoted topics, because those groups may have produced to any of them.
func (c *command) checkEarlierPromotions(ctx context.Context, round *plan.Round, topics []string) error {
	w, movesGroups := c.world(), len(round.GroupsOf(topics)) > 0
	promoted := c.promotedWhere(func(name string, p *plan.Promotion) bool {
		return p.Reverse == "" && !w.IsMirror(name) && (c.isAsked(name) || movesGroups)
	})
	if len(promoted) == 0 {
		return nil
	}
	unknown, err := c.watch(ctx, promoted)
	if err != nil {
		return c.refuseUnlessLoose("the topics that were promoted earlier cannot be checked: "+err.Error(), "")
	}
	var hidden, givenUp, lacking []string
	for _, name := range promoted {
		p, isUnknown := c.topics[name].Promotion, slices.Contains(unknown, name)
		switch hasGoneOn := len(p.Beyond)+len(p.Shortened) > 0; {
		case c.reverseMirrors[name] || w.Source[name].Partitions == 0: // The source no longer has its own version of the topic, so a recopy would not help.
			if hasGoneOn && movesGroups && !w.HasLostPromoted(name) && !w.WereOwnAfter(topics, p.At) {
				givenUp = append(givenUp, name)
			} else if isUnknown && !c.reverseMirrors[name] {
				hidden = append(hidden, name)
			}
		case hasGoneOn || isUnknown || w.HasLostPromoted(name) && c.isAsked(name):
			lacking = append(lacking, name)
		}
	}
	c.noteIfAny(hidden, "WARNING: the mirror's user at the source no longer sees %s, which were promoted earlier; if producers "+
		"have kept writing there, those records are not here, and their groups are ahead")
	if len(givenUp) > 0 {
		if err := c.refuseUnlessLoose("the source had gone on with "+units.Abridge(givenUp)+" after their promotion, so the groups that write to them would be ahead",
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
	return c.refuseUnlessLoose(units.Abridge(lacking)+" were promoted earlier, and may lack records that the source has",
		"; delete them here, with all that was written here since, and run moldau mirror start again, "+advice)
}

// refuseUnlessLoose returns the problem as an error. With --allow-inconsistent, it adds a warning to the reply and returns nil.
func (c *command) refuseUnlessLoose(problem, advice string) error {
	if !c.Loose {
		return errors.New(problem + advice)
	}
	if note := "WARNING: ignored because of --allow-inconsistent: " + problem; !slices.Contains(c.reply.Notes, note) {
		c.note("%s", note)
	}
	return nil
}

// generationTime limits the check of who owns the backup bucket. It is short, so that a hanging bucket cannot delay a failover.
const generationTime = 5 * time.Second

// checkOwnsBucket returns a problem if another cluster may have taken over this cluster's backup bucket, as a cluster restored from
// that backup does. It reads the bucket, because an idle cluster does not notice a takeover.
func (c *command) checkOwnsBucket(ctx context.Context) (problem, advice string) {
	if c.node.Metadata().IsTestRestore() {
		return "this cluster is a test restore (moldau restore --read-only), so it has no backup, and the real cluster can delete its tiered records",
			"; promote the real mirror, or add --allow-inconsistent to rehearse a failover"
	}
	ctx, cancel := context.WithTimeout(ctx, generationTime)
	defer cancel()
	switch err := c.node.Backup().CheckGeneration(ctx); {
	case errors.Is(err, host.ErrReplaced):
		return "another generation of this cluster has taken over its bucket, so this one has no backup, and the other can delete its tiered records",
			"; promote the other one, undo its restore with moldau restore undo, or add --allow-inconsistent"
	case err != nil:
		return err.Error(), "; fix the bucket, or add --allow-inconsistent"
	}
	return "", ""
}

// checkSourceIsNotReplaced asks a Moldau source whether a cluster was restored from its backup. That cluster would keep accepting
// writes after the promotion, and may have newer records. topic is any mirrored topic.
func (c *command) checkSourceIsNotReplaced(ctx context.Context, topic string) error {
	req := kmsg.NewPtrDescribeClusterRequest()
	mirrorstate.ReplacedField.Put(&req.UnknownTags, topic)
	versions, err := client.SendToBroker[*kmsg.ApiVersionsResponse](ctx, c.source, client.AnyBroker, &kmsg.ApiVersionsRequest{ClientSoftwareName: "moldau", ClientSoftwareVersion: "0"})
	if err == nil && !kversion.FromApiVersionsResponse(versions).HasKey(req.Key()) { // Kafka before 2.8 lacks the request.
		return nil
	}
	answer := mirrorstate.MayBeReplaced
	if resp, err := client.SendToBroker[*kmsg.DescribeClusterResponse](ctx, c.source, client.AnyBroker, req); err == nil {
		answer, _ = mirrorstate.ReplacedField.Get(&resp.UnknownTags) // The answer is empty if the source is not Moldau.
	}
	switch answer {
	case mirrorstate.Replaced:
		return c.refuseUnlessLoose("a restored cluster has taken over the source's bucket, and may have newer records", "; make that one the source, or stop it and add --allow-inconsistent")
	case mirrorstate.MayBeReplaced:
		return c.refuseUnlessLoose("the source cannot tell whether a restore has replaced it", "; fix its bucket, or add --allow-inconsistent if you have not restored it")
	}
	return nil
}

// refuseIfUnsafe returns one error that lists all risks of a promotion, unless --allow-inconsistent is set. The caller must poll the source first.
func (c *command) refuseIfUnsafe(ctx context.Context, topics []string) error {
	var risks []error
	if problem, advice := c.checkOwnsBucket(ctx); problem != "" {
		risks = append(risks, c.refuseUnlessLoose(problem, advice))
	}
	risks = append(risks, c.checkSourceIsNotReplaced(ctx, topics[0]))
	refuseIfAny := func(names []string, format, advice string) {
		for _, problem := range appendIfAny(nil, names, format) {
			risks = append(risks, c.refuseUnlessLoose(problem, advice))
		}
	}
	// Any group may produce to the promoted topics, so all groups count.
	refuseIfAny(c.groups.Behind(1), behindText, ", or add --allow-inconsistent")
	refuseIfAny(c.groups.Disputed(c.rounds.Newest), disputedText, "; --allow-inconsistent keeps them as they are")
	refuseIfAny(c.warnings.Names(plan.Strayed, plan.AtSource), strayedText, ", or add --allow-inconsistent")
	refuseIfAny(slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return !c.chained[name] }),
		"the source's topics %s are themselves mirrors, and may lack records of their own source", "; promote them there first, or add --allow-inconsistent")
	refuseIfAny(c.listBeyondEpoch(topics, plan.AtSource), beyondEpochText, "; do that at the source, or add --allow-inconsistent")
	if err := c.checkSizes(ctx, topics); err != nil {
		risks = append(risks, c.refuseUnlessLoose(err.Error(), "; wait until it is compacted, raise the setting at the source, or add --allow-inconsistent"))
	}
	if err := errors.Join(risks...); err != nil {
		return refusePromotion("%s", strings.ReplaceAll(err.Error(), "\n", ". Also, "))
	}
	return nil
}

// checkSizes returns an error if a compacted mirror exceeds retention.bytes, which after the promotion could delete keys that the source keeps.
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

// warnOfSizes warns about topics that may exceed retention.bytes. A mirror can be larger than its source, because it adds empty batches
// and converts old message formats. This is no error, because a topic at its size limit exceeds it at the source too.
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
	c.noteIfAny(names, "WARNING: %s may be larger than their retention.bytes, which then deletes old records that the source keeps; raise it at the source first")
}

// warnOfAges warns about the records that retention.ms will delete after the promotion, and that the source may still keep.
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

// findLarger returns the partitions with a replica whose size on disk exceeds the topic's limit. A negative limit means none.
func (c *command) findLarger(ctx context.Context, topics []string, limit func(plan.LocalTopic) int64) (map[client.TopicPartition]bool, error) {
	w, limits := c.world(), map[string]int64{}
	for _, name := range topics {
		if bytes := limit(w.Local[name]); bytes >= 0 {
			limits[name] = bytes
		}
	}
	if len(limits) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	larger := map[client.TopicPartition]bool{}
	dirs, err := c.local.DescribeAllLogDirs(ctx, nil) // Ask for all partitions, because a request that names them could be too large.
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if bytes, has := limits[p.Topic]; has && p.Size > bytes {
				larger[client.TopicPartition{Topic: p.Topic, Partition: p.Partition}] = true
			}
		})
	})
	return larger, err
}

// checkMarksAreEnds returns an error if the source may have acknowledged records above the high watermarks that were read into round.
func (c *command) checkMarksAreEnds(ctx context.Context, round *plan.Round, topics []string) error {
	m, err := c.readSource(ctx)
	if err != nil {
		return err
	}
	if err := c.checkBrokersAgree(ctx, m.brokers, round, topics); err != nil {
		return err
	}
	// With --reverse, the source has already stopped its producers and reported its log end offsets, which the caller has checked.
	if c.Reverse != "" {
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
	// With acks=1, a leader acknowledges records above its high watermark, so compare its log end offset too.
	ends := m.listOffsets(ctx, c.source, topics, logEnd)
	var unknown []string
	for _, name := range topics {
		for i, mark := range round.Topics[name].Marks {
			switch {
			case mark < 0: // The high watermark is unknown. The caller refuses that later, with Round.Unequal.
			case i >= len(ends[name]) || ends[name][i] == mirrorstate.Unknown: // Outdated metadata may lack the partition.
				unknown = append(unknown, fmt.Sprintf("%s-%d", name, i))
			case ends[name][i] > mark:
				return fmt.Errorf("%s-%d has records from offset %d on at the source, which are new or not yet replicated; stop its producers, and run the command again", name, i, mark)
			}
		}
	}
	if len(unknown) > 0 {
		return c.refuseUnlessLoose("the source did not report where the log of "+units.Abridge(unknown)+" ends", "; run the command again, or add --allow-inconsistent")
	}
	return nil
}

// checkBrokersAgree returns an error unless all brokers of the source confirm the leaders, partitions and settings of the topics. A
// single broker is not enough, because an isolated one still answers with outdated metadata.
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
				// Ignore defaults, which may differ between brokers, and the setting config.Mirror, which a failover with --reverse is changing now.
				maps.DeleteFunc(settings, func(key string, s client.Setting) bool { return !s.IsOwn || key == config.Mirror && c.Reverse != "" })
				if first, has := ownAtFirst[name]; has && !maps.Equal(first, settings) {
					return fmt.Errorf("the source's brokers tell different settings of %s; run the command again when all are in touch with their controller", name)
				}
				ownAtFirst[name] = settings
			}
		}
	}
	now, err := readSettings(ctx, c.source, topics, plan.SettingsToRead) // Read the settings again, because the last poll may have asked an outdated broker.
	for _, name := range topics {
		settings, isTold := now[name]
		if copied, _ := plan.CopiedSettings(valuesOf(settings)); err == nil && (!isTold || !maps.Equal(copied, c.settings[name])) {
			return fmt.Errorf("the settings of %s have changed at the source, or it did not report them; run the command again", name)
		}
	}
	return err
}

// makeDurable is the last step before a planned promotion, and makes sure that a power cut cannot undo the copy. It advances the
// local log starts to the source's, and fsyncs all replicas. It then checks that the logs still end at the high watermarks in round,
// a snapshot of the source, and that the groups still have their offsets. reports describes the logs at the fsync.
func (c *command) makeDurable(ctx context.Context, round *plan.Round, topics []string) (reports plan.Reports, _ error) {
	err := await(ctx, catchUpTime, func() (err error) {
		before := c.askLeaders(ctx, false) // Check the high watermarks before the fsync too, because a follower syncs only the records that it already has.
		if hints := round.StartHints(before, topics); len(hints) > 0 {
			return cmp.Or(c.giveHints(ctx, hints), errStartsBehind)
		}
		// Read the group offsets before the fsync too. The read fails if a group's coordinator is fenced, while the fsync would skip
		// that broker without an error.
		if err := c.checkOffsetsStay(ctx, round, topics); err != nil {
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

// checkOffsetsStay returns an error if the local offsets of the groups in round have changed, as when a power cut undoes a commit.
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

// flush makes all brokers fsync their mirrors and group offsets. The reports describe the logs just before the fsync.
func (c *command) flush(ctx context.Context, patience time.Duration) (plan.Reports, error) {
	reports, err := c.askBrokers(ctx, mirrorstate.Ask{Flush: true}, patience)
	if err != nil {
		err = fmt.Errorf("not all replicas are synced, so a power failure could lose records or offsets: %w", err)
	}
	return reports, err
}
