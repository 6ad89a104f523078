package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A failover with --reverse swaps the roles of two Moldau clusters, so that at most one accepts writes at any time. The coordinator
// of the new primary drives it, with its login at the source. For example, B mirrors A, and has copied up to offset 990:
//
//  1. B sends HandOver. A turns its topic into a paused mirror of B, which stops the producers. A waits for open transactions to
//     end, fsyncs, and replies that its log ends at 1000.
//  2. B copies up to 1000, checks that A's high watermark is 1000 too, and promotes its topic. Producers continue on B at 1000.
//  3. B sends Follow. A resumes its mirror, and copies from B from 1000 on.
//
// If the command fails between steps 1 and 2, both topics are read-only until the operator runs it again.

// askSource runs a command at the source. If the topics do not fit into one request, it runs the command once for each part of them.
func (c *command) askSource(ctx context.Context, ask mirrorstate.Command) (all mirrorstate.Reply, _ error) {
	if err := c.connect(); err != nil {
		return all, err
	}
	ask.Source, ask.Cluster, ask.Apply = c.Reverse, c.node.Metadata().ClusterID(), c.Apply
	parts := slices.Collect(chunkNames(ask.Topics))
	if len(parts) == 0 {
		parts = [][]string{nil}
	}
	all.Ends = map[string][]int64{}
	for _, ask.Topics = range parts {
		ctx, cancel := context.WithTimeout(ctx, 3*catchUpTime)
		reply, err := c.source.Mirror(ctx, ask)
		if cancel(); err != nil {
			return all, fmt.Errorf("the source %s responded: %s", c.name, err.Error()) // Do not wrap the error, or a topic that the source lacks would be reported as missing in this cluster.
		}
		maps.Copy(all.Ends, reply.Ends)
		all.Notes = append(all.Notes, reply.Notes...)
	}
	return all, nil
}

// askSourceToFollow asks the old primary to mirror the promoted topics from this cluster, including those promoted by an interrupted earlier run.
func (c *command) askSourceToFollow(ctx context.Context) error {
	w := c.world()
	topics := c.promotedWhere(func(name string, p *plan.Promotion) bool {
		return p.Reverse == c.Reverse && !p.IsFollowed && !w.IsMirror(name)
	})
	choice := c.spec.Choice
	// If only some topics fail over, the old primary mirrors just those. But if groups are copied, it keeps the whole --topics
	// pattern, because those groups may write to any matching topic.
	if !c.spec.Ended && choice.Groups == "" {
		choice.Topics = ""
	}
	chosen, _ := choice.TopicPattern() // The start command has validated the pattern.
	both := slices.DeleteFunc(slices.Sorted(maps.Keys(w.Local)), func(name string) bool {
		t := c.topics[name]
		return !t.IsPromoted() || t.Promotion.Reverse != "" || w.Source != nil && w.Source[name].Partitions == 0 || !chosen.MatchesTopic(name) && !slices.Contains(c.Topics, name)
	})
	c.noteIfAny(both, "WARNING: %s were promoted without --reverse, so both clusters have topics of these names, and the former "+
		"source receives no group offsets; its moldau mirror status says what to do")
	if len(topics) == 0 && (len(c.Topics) > 0 || !c.spec.Ended) { // After a full failover, the old primary needs the --topics pattern even if no topic was promoted.
		return nil
	}
	reply, err := c.askSource(ctx, mirrorstate.Command{Action: mirrorstate.Follow, Topics: topics, Choice: choice})
	if err != nil {
		return fmt.Errorf("the topics are promoted, but the former source does not mirror them yet; run the command again: %w", err)
	}
	c.reply.Notes = append(c.reply.Notes, reply.Notes...)
	if len(topics) > 0 {
		c.change("start", "mirror", c.Reverse, "in the cluster %s, with %d topics", c.spec.Cluster, len(topics))
	}
	if !c.Apply {
		return nil
	}
	for _, name := range topics {
		c.topics[name].Promotion.IsFollowed = true
	}
	return c.storeTopics(topics)
}

// handOver runs on the old primary. It turns the topics into paused mirrors of the new primary, and replies with their log end offsets.
func (c *command) handOver(ctx context.Context) error {
	m, err := c.readAnyCluster(ctx)
	if err != nil {
		return err
	}
	if m.cluster != c.Cluster {
		return fmt.Errorf("its source %s is the cluster %s, and not %s", c.name, m.cluster, c.Cluster)
	}
	w := c.world()
	if err := c.checkCluster(w, m.cluster); err != nil {
		return err
	}
	if err := c.checkJoinedChoice(ctx, w); err != nil {
		return err
	}
	w.Source, w.Spec.Cluster = m.topics, m.cluster
	if err := c.checkSidesHaveNotChanged(ctx, w); err != nil {
		return err
	}
	links := map[string]config.MirrorLink{}
	for _, name := range c.Topics {
		here, exists := w.Local[name]
		switch {
		case !exists || here.Partitions != w.Source[name].Partitions:
			return fmt.Errorf("its topic %s has %d partitions, and it sees %d at its source %s", name, here.Partitions, w.Source[name].Partitions, c.name)
		case here.Link.IsSet() && !w.IsMirror(name):
			return fmt.Errorf("its topic %s is itself a mirror of %s", name, here.Link.Source)
		case !here.Link.IsSet() || !here.Follows(m.cluster, w.Source[name]): // A repeated handover keeps the topic's mirror setting, unless the new primary has recreated its topic since.
			here.Link = w.NewLink(name, time.Now())
		}
		// Mark the mirror as Adopted, so that its leaders compare their logs with the new primary's before they copy. The new
		// primary could be promoted without this cluster's last records.
		here.Link.Paused, here.Link.Adopted, here.Link.Restored = true, true, w.Local[name].Link.Restored
		links[name] = here.Link
	}
	if err := c.setLinks(ctx, w, links, true); err != nil || !c.Apply {
		return err
	}
	spec := c.spec
	if !c.isStarted || spec.Cluster != m.cluster {
		spec = plan.Spec{Cluster: m.cluster, Ended: true}
	}
	spec.IsHandingOver = true
	if err := c.storeSpec(spec); err != nil {
		return err
	}
	if err := c.setLinks(ctx, w, links, false); err != nil {
		return err
	}
	for _, name := range c.Topics { // Forget any earlier promotion of these topics.
		c.topics[name] = plan.NewTopic(links[name])
		c.topics[name].IsHandedOver = true
		c.change("stop", "producers of", name, "")
	}
	spec.IsHandingOver = false
	if err := errors.Join(c.storeTopics(c.Topics), c.storeSpec(spec)); err != nil {
		return err
	}
	err = await(ctx, catchUpTime, func() error {
		if err := c.readFinalEnds(w, c.askLeaders(ctx, false), links); err != nil {
			return err
		}
		reports, err := c.flush(ctx, catchUpTime) // Sync now, because transaction markers may have been written after the link was set.
		return cmp.Or(err, c.readFinalEnds(w, reports, links))
	})
	if err == nil {
		err = await(ctx, catchUpTime, func() error { return c.noteShareStarts(ctx, links) })
	}
	if err = errors.Join(err, c.storeGroups()); err != nil {
		return err
	}
	// The new primary reads our group offsets next. A group that commits here after this moment keeps its offsets, because it still runs here.
	for _, name := range c.Topics {
		c.topics[name].HandedOverEnds, c.topics[name].OwnSinceMs = c.reply.Ends[name], time.Now().UnixMilli()
	}
	return c.storeTopics(c.Topics)
}

// noteShareStarts remembers where this cluster's share groups stand in the topics of links. Later progress is then known to be their own.
func (c *command) noteShareStarts(ctx context.Context, links map[string]config.MirrorLink) error {
	_, share, unlisted := listGroups(ctx, c.local, allGroups())
	starts, unread := readOffsets(ctx, c.local, slices.Collect(maps.Keys(share)), share, asCommitted)
	if err := cmp.Or(unlisted, firstOf(unread)); err != nil {
		return fmt.Errorf("its share groups cannot be read: %w", err)
	}
	c.groups.ShareCopies.NoteHandover(starts, links)
	return nil
}

// checkSidesHaveNotChanged rejects a HandOver command that arrives after its failover has ended, because nothing would resume the topics it pauses.
func (c *command) checkSidesHaveNotChanged(ctx context.Context, w plan.World) error {
	following := slices.DeleteFunc(slices.Clone(c.Topics), func(name string) bool { return !w.IsMirror(name) || w.Local[name].Link.Paused })
	if err := c.refreshSettings(ctx, following); err != nil {
		return err
	}
	if i := slices.IndexFunc(following, func(name string) bool { return !c.reverseMirrors[name] && !c.chained[name] }); i >= 0 {
		return fmt.Errorf("its topic %s already follows %s, where it does not see a mirror", following[i], c.name)
	}
	return nil
}

// checkJoinedChoice runs on an old primary that already mirrors other topics from the new primary. A cluster has only one set of
// --topics and --groups patterns for each source, so the Follow command will merge the patterns of the two directions. The check fails
// if the merged patterns would overwrite the offsets of a group that runs in both clusters.
func (c *command) checkJoinedChoice(ctx context.Context, w plan.World) error {
	here, there := c.spec.Choice, c.Choice
	handedOver := slices.Concat(c.Topics, w.HandedOver(w.Mirrors())) // Include the topics that an interrupted run of the command has handed over.
	isHandedOver := func(name string) bool { return slices.Contains(handedOver, name) }
	switch {
	case !c.isStarted || c.spec.Ended || c.spec.Cluster != c.Cluster:
		return nil
	case here.ACLs != there.ACLs:
		return errors.New("it mirrors this cluster, too, and only one direction copies ACLs; first give both clusters the same --acls with moldau mirror start")
	case here.Exclude != there.Exclude:
		return errors.New("it mirrors this cluster, too, and the two directions exclude different topics; first give both clusters the same --exclude with moldau mirror start")
	case here.Groups == there.Groups:
		return nil
	}
	joined, err := mirrorstate.NewPattern(either(here.Groups, there.Groups))
	if err != nil {
		return err
	}
	ours, _ := mirrorstate.NewPattern(here.Groups) // The start commands have validated both patterns.
	theirs, _ := mirrorstate.NewPattern(there.Groups)
	local, _, err := c.readLocalGroups(ctx, joined)
	if err != nil {
		return fmt.Errorf("its groups cannot be read: %w", err)
	}
	for group, offsets := range local {
		for p := range offsets {
			if isHandedOver(p.Topic) && !theirs.Matches(group) || !isHandedOver(p.Topic) && w.IsMirror(p.Topic) && !ours.Matches(group) {
				return fmt.Errorf("its group %s would get the offsets that this cluster has in %s, because one selection of "+
					"groups applies to all its mirrors; first change --groups with moldau mirror start: leave the group out in "+
					"both clusters if each site runs it for itself, and select it in both only if it fails over", group, p.Topic)
			}
		}
	}
	return nil
}

// readFinalEnds puts the log end offsets into the reply. It fails until each leader knows that its topic is a mirror, and its whole log is committed.
func (c *command) readFinalEnds(w plan.World, reports plan.Reports, links map[string]config.MirrorLink) error {
	ends := map[string][]int64{}
	for _, name := range c.Topics {
		for i := range w.Local[name].Partitions {
			switch p := reports.Of(name, i, links[name].SinceMs); {
			case p.Reason == mirrorstate.NoLeader:
				return fmt.Errorf("%s-%d has no leader", name, i)
			case p.Committed < p.End:
				return fmt.Errorf("%s-%d has records that its replicas have not copied", name, i)
			case p.Stable < p.End, p.HasOwnTxn:
				return fmt.Errorf("%s-%d has a transaction that is open since offset %d", name, i, p.Stable)
			default:
				ends[name] = append(ends[name], p.End)
			}
		}
	}
	c.reply.Ends = ends
	return nil
}

// follow runs on the old primary, and resumes the mirrors that handOver has paused. It skips topics that were deleted since. If some
// were promoted since, it resumes the others and returns an error.
func (c *command) follow(ctx context.Context) error {
	w := c.world()
	writable := slices.DeleteFunc(slices.Clone(c.Topics), func(name string) bool { here, exists := w.Local[name]; return !exists || here.Link.IsSet() })
	if err := c.resumeHandedOver(ctx); err != nil || len(writable) == 0 {
		return err
	}
	return fmt.Errorf("its topics %s were promoted there, too, so both clusters accept writes; stop the producers in one cluster, and run there: moldau mirror start SOURCE --existing", units.Abridge(writable))
}

func (c *command) resumeHandedOver(ctx context.Context) error {
	w, links := c.world(), map[string]config.MirrorLink{}
	var quoted, restored, paused []string
	for _, name := range c.Topics {
		if here, exists := w.Local[name]; exists && !here.Link.IsSet() && !c.topics[name].IsPromoted() { // A restore has undone the handover.
			return fmt.Errorf("its topic %s is not a mirror, so both clusters accept writes; stop the producers there, and run there: moldau mirror start %s --existing", name, c.name)
		}
		if w.IsMirror(name) && w.Local[name].Link.Cluster != c.Cluster {
			return fmt.Errorf("its topic %s was handed over to a cluster with another id; after a restore, run there: moldau mirror start %s --existing", name, c.name)
		}
		if link := w.Local[name].Link; w.IsMirror(name) {
			switch isPaused, hasEnds := w.PausedByHandover(name); {
			case link.Restored: // Stay paused, or the mirror could delete the records that the restore has recovered.
				restored = append(restored, name)
			case link.Paused && !isPaused:
				paused = append(paused, name)
			// Resume the mirror. If the handover was complete, both logs are equal, so clear Adopted, which would make the leaders
			// require proof of that.
			default:
				link.Paused, link.Adopted = false, link.Adopted && !hasEnds
				c.change("resume", "topic", name, "")
			}
			links[name], quoted = link, append(quoted, regexp.QuoteMeta(name))
		}
	}
	c.noteIfAny(restored, "WARNING: the former source was restored, so %s stay paused there; save the records that this cluster has deleted, and then run there: moldau mirror resume %s", c.name)
	c.noteIfAny(paused, "WARNING: %s stay paused at the former source, because they were paused before this failover; run there: moldau mirror resume %s", c.name)
	spec := plan.Spec{Cluster: c.Cluster, Choice: c.Choice}
	if spec.Choice.Topics == "" { // A partial failover mirrors only the named topics.
		spec.Choice.Topics = strings.Join(quoted, "|")
	}
	mirrorsOthers := !c.spec.Ended && c.spec.Cluster == c.Cluster
	if mirrorsOthers {
		was, more := c.spec.Choice, spec.Choice
		spec = c.spec
		spec.Choice = mirrorstate.Choice{ // checkJoinedChoice has made sure that both have the same Exclude.
			Topics: either(was.Topics, more.Topics), Exclude: was.Exclude, Groups: either(was.Groups, more.Groups), ACLs: was.ACLs || more.ACLs,
		}
	}
	_, err := spec.Choice.TopicPattern()
	_, groupsErr := mirrorstate.NewPattern(spec.Choice.Groups)
	if err = errors.Join(err, groupsErr); err != nil || len(links) == 0 && (len(c.Topics) > 0 || !mirrorsOthers) || !c.Apply {
		return err
	}
	if mirrorsOthers && c.Choice.Topics != "" && spec.Choice.Topics != c.spec.Choice.Topics { // Drop the waiting snapshots of the source, because they lack the added topics.
		spec.IsRecopying, c.rounds = true, plan.Rounds{}
	}
	if mirrorsOthers && spec.Choice.Groups != c.spec.Choice.Groups {
		spec.HasNewGroups, c.rounds = true, plan.Rounds{}
	}
	changed := w.HandedOver(slices.Collect(maps.Keys(links)))
	w.Spec.Choice = spec.Choice
	if err := c.adoptACLs(ctx, w, changed); err != nil {
		return err
	}
	for _, name := range changed {
		c.topics[name].IsHandedOver, c.topics[name].OwnSinceMs = false, cmp.Or(c.topics[name].OwnSinceMs, links[name].SinceMs)
		if c.groups.Forget(func(_, topic string, _ int64) bool { return topic == name }); links[name].Restored { // The restored log may be shorter than at the handover.
			c.topics[name].HandedOverEnds = nil
		}
	}
	for name, t := range c.topics { // Forget the old promotions of deleted topics, so that the new mirror copies those topics again.
		if _, exists := w.Local[name]; c.spec.Ended && !exists && t.IsPromoted() {
			delete(c.topics, name)
			changed = append(changed, name)
		}
	}
	if err := errors.Join(c.storeTopics(changed), c.storeGroups(), c.storeSpec(spec)); err != nil {
		return err
	}
	return c.setLinks(ctx, w, links, false)
}

func either(a, b string) string {
	if a == "" || b == "" || strings.HasSuffix("|"+a, "|"+b) {
		return cmp.Or(a, b)
	}
	return a + "|" + b
}
