package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/compare"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

// command is a running `moldau mirror` command. It has exclusive use of the runner until it returns.
type command struct {
	*runner
	mirrorstate.Command

	reply *mirrorstate.Reply
}

func (r *runner) serve(ctx context.Context, asked mirrorstate.Command, reply *mirrorstate.Reply) error {
	take := r.takeTurn
	if asked.SourceIsLost {
		take = func(ctx context.Context) (func(), error) { return r.takeTurnAfterLoss(ctx, asked.Apply) }
	}
	release, err := take(ctx)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if asked.MaxTime() > mirrorstate.MaxCommandTime {
		r.endCommand.Store(&cancel)
	}
	if err := r.noteMirrors(r.world()); err != nil {
		return err
	}
	c := &command{r, asked, reply}
	c.Topics = union(c.Topics)
	do := map[mirrorstate.Action]func(context.Context) error{
		mirrorstate.Start: c.start, mirrorstate.Pause: c.pauseOrResume, mirrorstate.Resume: c.pauseOrResume, mirrorstate.Recopy: c.recopy,
		mirrorstate.Promote: c.promote, mirrorstate.HandOver: c.handOver, mirrorstate.Follow: c.follow,
	}[c.Action]
	if do == nil {
		return fmt.Errorf("this broker does not know the action %q; upgrade it", c.Action)
	}
	if err = do(ctx); c.Apply && len(reply.Changes) > 0 {
		r.log.Info("mirror changed by a command", slog.String("action", string(c.Action)), slog.Int("changes", len(reply.Changes)), slog.Any("err", err))
	}
	if err != nil && errors.Is(context.Cause(ctx), errGaveWay) {
		return errGaveWay
	}
	return err
}

func (c *command) change(action, kind, name, format string, args ...any) {
	c.reply.Changes = append(c.reply.Changes, mirrorstate.Change{Action: action, Kind: kind, Name: name, What: fmt.Sprintf(format, args...)})
}

func (c *command) note(format string, args ...any) {
	c.reply.Notes = append(c.reply.Notes, fmt.Sprintf(format, args...))
}

// noteIfAny adds a note to the command's reply unless names is empty. The format is as for appendIfAny.
func (c *command) noteIfAny(names []string, format string, args ...any) {
	c.reply.Notes = appendIfAny(c.reply.Notes, names, format, args...)
}

// isAsked reports whether the command names the topic, or applies to all topics.
func (c *command) isAsked(topic string) bool {
	return len(c.Topics) == 0 || slices.Contains(c.Topics, topic)
}

// selectMirrors returns the named topics, or all mirrors of the source if none is named. It fails if a named topic is no such mirror.
func selectMirrors(w plan.World, named []string) ([]string, error) {
	if len(named) == 0 {
		return w.Mirrors(), nil
	}
	if i := slices.IndexFunc(named, func(name string) bool { return !w.IsMirror(name) }); i >= 0 {
		return nil, notFoundError(fmt.Sprintf("this cluster has no mirror %s of the source %s", named[i], w.Name))
	}
	return named, nil
}

func (c *command) checkStarted(w plan.World) error {
	if !c.isStarted && len(w.Mirrors()) == 0 {
		return notFoundError(fmt.Sprintf("this cluster does not mirror the source %s; -b must name the cluster that has the copies", c.name))
	}
	return nil
}

// await calls check until it returns nil or a finalError, or until limit has passed. It returns the last result.
func await(ctx context.Context, limit time.Duration, check func() error) error {
	for deadline := time.Now().Add(limit); ; {
		err := check()
		if final, isFinal := errors.AsType[finalError](err); isFinal {
			return final.error
		}
		if err == nil || time.Now().After(deadline) || retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return err
		}
	}
}

type finalError struct{ error }

// checkNotPromoted returns an error if a repair of the metadata has turned a promoted topic into a mirror again.
func checkNotPromoted(w plan.World, name string) error {
	if w.UndonePromotion(name) == nil {
		return nil
	}
	return fmt.Errorf("the topic %s was promoted, and a repair of the metadata has undone that; as a mirror it would repeat the deletions of its old source, "+
		"so promote it again, by name and with --source-is-lost", name)
}

func (c *command) pauseOrResume(ctx context.Context) error {
	w, paused := c.world(), c.Action == mirrorstate.Pause
	topics, err := selectMirrors(w, c.Topics)
	if err = errors.Join(c.checkStarted(w), err); err != nil {
		return err
	}
	if handedOver := w.HandedOver(topics); len(handedOver) > 0 && !paused {
		return fmt.Errorf(handedOverText, units.Abridge(handedOver))
	}
	links, restored := map[string]config.MirrorLink{}, w.PausedByRestore()
	for _, name := range topics {
		if err := checkNotPromoted(w, name); err != nil && !paused {
			return err
		}
		// A restore pauses all mirrors, and marks them as Restored. Pausing such a topic by name turns that into an ordinary pause.
		isConfirmation := len(c.Topics) > 0 && slices.Contains(restored, name)
		if link := w.Local[name].Link; link.Paused != paused || isConfirmation {
			link.Paused, link.Restored = paused, false
			links[name] = link
			c.change(string(c.Action), "topic", name, "")
		}
	}
	spec := c.spec
	if spec.Paused = paused; len(c.Topics) == 0 && c.isStarted && spec != c.spec {
		if c.change(string(c.Action), "source", c.name, "also its new topics"); c.Apply {
			err = c.storeSpec(spec)
		}
	}
	if paused && len(links) > 0 {
		c.note("no offsets of groups are copied while a topic is paused, and a compacted topic can become stale after its delete.retention.ms")
	}
	if err != nil || !c.Apply {
		return err
	}
	c.slowAt = time.Time{} // Poll the settings at once, because they may have changed during the pause.
	return c.setLinks(ctx, w, links, false)
}

// recopy implements `moldau mirror recopy`. It replaces mirrors by empty topics, which are then copied from the source's log start.
func (c *command) recopy(ctx context.Context) error {
	if err := c.checkStarted(c.world()); err != nil {
		return err
	}
	// Check that the source still has the topics, because otherwise the mirrors that would be deleted are the only copy.
	if _, err := c.readSource(ctx); err != nil {
		return err
	}
	if c.rounds.Newest == nil { // Poll first, because finding missing records needs the source's log starts.
		if _, err := c.poll(ctx, false); err != nil {
			return err
		}
	}
	w := c.world()
	topics, err := selectMirrors(w, c.Topics)
	if err != nil {
		return err
	}
	reports, chosen := c.askLeaders(ctx, false), []string{}
	for _, name := range topics {
		offsets, hasOwnTxn := int64(0), false
		t, isStopped := w.Local[name], c.checkNothingLacks(w, reports, []string{name}) != nil
		for _, p := range w.Reported(reports, name) {
			isStopped = isStopped || p.Reason == mirrorstate.Diverged || p.Reason == mirrorstate.Stale
			offsets, hasOwnTxn = offsets+p.End-p.Start, hasOwnTxn || p.HasOwnTxn
		}
		switch exists := w.Source[name].Partitions > 0; {
		case !exists && len(c.Topics) > 0:
			return fmt.Errorf("the source does not have the topic %s, so this is its only copy; promote it with --source-is-lost, or delete it", name)
		case hasOwnTxn && (isStopped || len(c.Topics) > 0):
			return fmt.Errorf("%s has an open transaction of this cluster, at which a consumer stops; wait until it has ended, and then save the records after it", name)
		case exists && (isStopped || len(c.Topics) > 0):
			chosen = append(chosen, name)
			c.change("replace", "topic", name, "its %d offsets and the offsets of its groups are deleted here, and it is copied again", offsets)
			if t.Settings[config.Table] != "" { // The topic has an Iceberg table, even if its updates are turned off.
				c.note("the table of %s keeps its rows and stops, so flush it first; for a new one, with only the records that the source still has, run afterwards: moldau tables drop %[1]s", name)
			}
		}
	}
	if len(chosen) == 0 {
		c.note("no topic is diverged or stale; name the topics to copy again")
		c.repeatWarnings()
		return nil
	}
	if handedOver := w.HandedOver(chosen); len(handedOver) > 0 {
		return fmt.Errorf(handedOverText, units.Abridge(handedOver))
	}
	if err := c.checkSourceGivesRecords(ctx, w, chosen); err != nil {
		return fmt.Errorf("nothing was deleted, because this may be the only copy: %w", err)
	}
	if err := c.createTopics(ctx, w, chosen, true); err != nil {
		return fmt.Errorf("nothing was deleted, because the new topics cannot be made; they keep the settings that you have given them here: %w", err)
	}
	if err := c.awaitVerdicts(ctx, chosen); errors.Is(err, errWaitsForBucket) {
		return fmt.Errorf("nothing was deleted: %w", err)
	} else if err != nil {
		return fmt.Errorf("nothing was deleted: %w; save its records if it stops as diverged, and run the command again; to give them up, delete the topic here", err)
	}
	if len(c.groups.ByName) > 0 {
		c.note("until the new copy has caught up, a disaster lets the groups that write to these topics skip records")
	}
	if c.describeDiscarded(ctx, chosen, chosen); !c.mayHaveOwnRecords(chosen) && c.spec.Choice.Groups != "" {
		c.warnOfPromotedInput(chosen) // The source may have lost output that these groups had already committed.
		c.noteIfAny(c.groups.Moved(),
			"WARNING: the groups %s keep their own offsets in other topics; if the source no longer has what they have written to these topics, delete them here")
	}
	c.warnOfOwnOffsets(ctx, chosen)
	if c.note("records that the source does not have are gone afterwards; save them first with moldau consume"); !c.Apply {
		return nil
	}
	if err := cmp.Or(c.storeWarnings(), c.noteDiscarded(chosen)); err != nil {
		return err
	}
	spec := c.spec
	spec.IsRecopying, spec.Lacking = true, "" // The next poll checks again whether records of the source are missing.
	delete(c.problems, "records")
	if err := c.storeSpec(spec); err != nil {
		return err
	}
	// Drop the group offsets that wait to be copied, because they wait for records of the topics that are now replaced.
	c.rounds = plan.Rounds{}
	if err := c.createTopics(ctx, w, chosen, false); err != nil {
		return fmt.Errorf("not all topics were replaced, but some may be; moldau mirror status shows which: %w", err)
	}
	now := c.localTopics()
	if i := slices.IndexFunc(chosen, func(name string) bool { return now[name].ID == w.Local[name].ID }); i >= 0 {
		return fmt.Errorf("%s was not replaced, because the source did not report its settings now; run the command again", chosen[i])
	}
	return nil
}

// warnOfOwnOffsets warns about groups that have committed offsets in the topics here, because replacing the topics deletes those offsets.
func (c *command) warnOfOwnOffsets(ctx context.Context, topics []string) {
	local, share, err := c.readLocalGroups(ctx, allGroups())
	moved := c.groups.Moved()
	own := local.GroupsIn(topics, func(group string, o plan.Offset) bool {
		// A share group's offset does not show who has set it. It counts as the group's own unless the mirror tracks the group, and
		// has not seen it commit here.
		return !o.IsCopy && (!share[group] || c.groups.ByName[group] == nil || slices.Contains(moved, group))
	})
	c.noteIfAny(own, "WARNING: the groups %s lose their own offsets in the topics that are copied again, and get those of the source or none; so they can repeat or skip records")
	if err != nil {
		c.note("some groups here cannot be read, and may lose offsets of their own: %v", err)
	}
}

// describeDiscarded warns about groups that may lose their output when the given topics are replaced by a new copy. Such a group
// keeps its offsets in its input topics, so it would not produce the output again. converted lists the topics that the same command
// turns into mirrors.
func (c *command) describeDiscarded(ctx context.Context, topics, converted []string) {
	if !c.mayHaveOwnRecords(topics) {
		return
	}
	local, _, err := c.readLocalGroups(ctx, allGroups())
	chosen, _ := mirrorstate.NewPattern(c.Choice.Groups) // The start command has validated the pattern, and recopy has an empty one.
	w := c.world()
	unknown := local.Where(func(group string, p client.TopicPartition, o plan.Offset) bool {
		givesWay := !w.IsMirror(p.Topic) && slices.Contains(converted, p.Topic) && chosen.Matches(group)
		return !o.IsCopy && c.groups.ByName[group][p.Topic] == nil && !givesWay
	})
	c.noteIfAny(unknown, "WARNING: the groups %s have offsets here that the mirror does not follow; if they have written to the topics that are copied again, they are then ahead of their results; "+
		"no promotion notices that, so reset their offsets")
	if err != nil {
		c.note("WARNING: some groups here cannot be read, and may be ahead of their results afterwards: %v", err)
	}
	c.noteIfAny(c.groups.Moved(),
		"the groups %s work in this cluster; if they have written to these topics, delete them here, so that they get the source's offsets")
	c.warnOfPromotedInput(converted)
}

// warnOfPromotedInput warns that copying topics again deletes a group's output, while the group keeps its offsets in promoted input
// topics. It leaves out the topics in converted, which this command turns into mirrors.
func (c *command) warnOfPromotedInput(converted []string) {
	promoted := slices.DeleteFunc(slices.Sorted(maps.Keys(c.localTopics())), func(name string) bool { return !c.topics[name].IsPromoted() || slices.Contains(converted, name) })
	c.noteIfAny(promoted, "WARNING: a group that has offsets in %s, and has written to the topics that are copied again, is then ahead of its results; "+
		"no promotion notices that, so reset its offsets")
}

// awaitVerdicts waits until the leader of each partition has compared its log with the source's. A recopy deletes the local
// topics, and must not do so while it is unknown whether they have records that the source lacks.
func (c *command) awaitVerdicts(ctx context.Context, topics []string) error {
	return c.awaitReports(ctx, func(w plan.World, reports plan.Reports) error {
		for _, p := range w.Reported(reports, topics...) {
			name, i := p.Topic, p.Index
			if w.Local[name].Link.Paused && p.End > p.Start { // A paused partition does not notice that the source has lost records.
				return finalError{fmt.Errorf("%s is paused, so it is not known whether the source has its records; run moldau mirror resume %s %[1]s", name, c.name)}
			}
			if p.Committed < p.End && w.HasStopped(name, i) {
				return fmt.Errorf("no consumer can read %s-%d from offset %d on, because it has too few in-sync replicas", name, i, p.Committed)
			}
			if p.WaitsForBucket {
				return fmt.Errorf("%s; %s-%d %w", p.Detail, name, i, errWaitsForBucket)
			}
			isMisled := p.Reason == mirrorstate.OtherCluster && w.Local[name].Link.Cluster == c.spec.Cluster // The leader has a wrong address for the source.
			if isMisled || slices.Contains([]mirrorstate.Reason{mirrorstate.NoLeader, mirrorstate.Starting, mirrorstate.Waiting, mirrorstate.Unreachable, mirrorstate.Denied}, p.Reason) {
				return fmt.Errorf("%s-%d is %s", name, i, plan.Explain(p))
			}
		}
		return nil
	})
}

// checkSourceGivesRecords fetches the first records of each partition from the source, because a source that has lost tiered segments
// still reports their offsets. It also rereads the source's settings of the topics.
func (c *command) checkSourceGivesRecords(ctx context.Context, w plan.World, topics []string) error {
	if err := c.refreshSettings(ctx, topics); err != nil {
		return err
	}
	var partitions []compare.Mirrored
	for _, name := range topics {
		for i := range w.Source[name].Partitions {
			partitions = append(partitions, compare.Mirrored{
				Topic: name, Partition: i, Link: w.NewLink(name, time.Now()),
				IsWhole: !plan.Compacts(c.settings[name]), IsPolicyUnknown: c.settings[name] == nil,
			})
		}
	}
	withGap, err := compare.CheckSource(ctx, c.source, partitions)
	if err == nil && len(withGap) > 0 {
		c.note("WARNING: the source lacks the first records of %s, through corruption or an earlier compaction; the mirror may be their only copy, which moldau mirror verify shows", units.Abridge(withGap))
	}
	return err
}
