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

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

// start implements `moldau mirror start`, which also changes the patterns. Existing mirrors stay mirrors even if the new patterns omit them.
func (c *command) start(ctx context.Context) error {
	chosen, err := c.Choice.TopicPattern()
	groups, groupsErr := mirrorstate.NewPattern(c.Choice.Groups)
	if err = errors.Join(err, groupsErr); err != nil {
		return err
	}
	m, err := c.readAnyCluster(ctx)
	if err != nil {
		return err
	}
	w := c.world()
	if err := c.checkCluster(w, m.cluster); err != nil {
		return err
	}
	w.Source, w.Spec, w.Topics = m.topics, plan.Spec{Cluster: m.cluster, Choice: c.Choice, Paused: c.spec.Paused && !c.spec.Ended, LastRound: c.spec.LastRound}, nil
	if w.Spec.IsRecopying = c.spec.IsRecopying; !c.Existing && !c.spec.Ended { // Keep the warnings of earlier promotions, because those topics stay promoted.
		w.Spec.Warnings = c.spec.Warnings
	}
	w.ReverseMirrors = nil
	missing, existing := w.Unmirrored()
	if err := c.refreshSettings(ctx, slices.Concat(missing, existing)); err != nil {
		return err
	}
	c.noteIfAny(slices.DeleteFunc(slices.Clone(missing), func(name string) bool { return !c.reverseMirrors[name] }),
		"the source's topics %s are mirrors of topics that this cluster no longer has, and are not copied; if this cluster has lost them, promote them there with --source-is-lost")
	if missing, err = c.leaveOutReverseMirrors(missing); err != nil {
		c.note("%v", err)
	}
	was := c.world()
	isOwn := func(name string) bool {
		return c.reverseMirrors[name] || c.topics[name].IsPromoted() && c.topics[name].Promotion.Reverse == "" && !was.HasLostPromoted(name)
	}
	// With --existing, leave out a topic that was promoted before the source was restored, so that it stays writable. The exception
	// is a failback, which is recognized by this cluster having no mirror left.
	if c.Existing {
		existing = slices.DeleteFunc(existing, func(name string) bool {
			t := c.topics[name]
			stays := len(w.Mirrors()) > 0 && t.IsPromoted() && (t.Promotion.Cluster != m.cluster || t.Promotion.HasOutlivedCluster)
			if stays {
				c.note("WARNING: %s still accepts writes, because it was promoted before the source got another id; to copy it again, save its records, "+
					"delete it here, and repeat this command", name)
			}
			return stays
		})
		handedOver := c.world().HandedOver(w.Mirrors())
		existing = append(existing, slices.DeleteFunc(w.Mirrors(), func(name string) bool {
			return w.Local[name].Link.Cluster == m.cluster && !slices.Contains(handedOver, name) || !chosen.MatchesTopic(name) || w.Source[name].Partitions == 0
		})...)
		c.noteIfAny(slices.DeleteFunc(slices.Sorted(maps.Keys(w.Local)), func(name string) bool {
			return !chosen.MatchesTopic(name) || w.Local[name].Link.IsSet() || w.Source[name].Partitions > 0
		}), "the source does not have %s; if they were deleted there, delete them here, too")
	} else {
		if taken := slices.DeleteFunc(existing, isOwn); len(taken) > 0 {
			w.Spec.Taken = strings.Join(taken, " ")
			c.note("%s", c.describeTaken(taken))
		}
		existing = nil
	}
	if len(missing)+len(existing)+len(w.Mirrors()) == 0 {
		c.note("the source shows no topic to copy; the mirror's user needs Describe and Read permission on its topics")
	}
	links, err := c.planAdoption(ctx, w, existing)
	if existing = slices.Sorted(maps.Keys(links)); err == nil {
		err = c.checkOlderRecords(ctx, w, m, existing)
	}
	if err != nil {
		return err
	}
	if err := errors.Join(c.describeNewTopics(ctx, w, m, missing), c.describeGroupsAndACLs(ctx, w, groups, slices.Concat(missing, existing))); err != nil {
		return err
	}
	unreplaced, err := c.findUnreplaced(ctx, links)
	if err != nil {
		return err
	}
	c.describeOwnOffsets(ctx, w, groups, links)
	c.describeDiscarded(ctx, missing, existing)
	c.describeOtherName(w)
	c.describeLeftOutTopics(w, chosen)
	if !c.isStarted || w.Spec.Choice != c.spec.Choice || w.Spec.Cluster != c.spec.Cluster || c.spec.Ended {
		c.change("start", "mirror", c.name, "cluster %s, topics %s, groups %q", m.cluster, c.Choice.DescribeTopics(), c.Choice.Groups)
	}
	if w.Spec.Paused {
		c.note("the mirror is paused; new topics are created after moldau mirror resume")
	}
	if err := errors.Join(c.createUnlessPaused(ctx, w, missing, true), c.setLinks(ctx, w, links, true)); err != nil || !c.Apply {
		return err
	}
	if err := c.storeUnreplaced(w, unreplaced); err != nil {
		return err
	}
	return c.begin(ctx, w, missing, links)
}

// describeLeftOutTopics adds a note if the patterns omit _schemas, exclude an existing mirror, or match a reserved topic that is never copied.
func (c *command) describeLeftOutTopics(w plan.World, chosen mirrorstate.Pattern) {
	if _, has := w.Source[client.DefaultRegistryTopic]; has && !chosen.MatchesTopic(client.DefaultRegistryTopic) && !w.IsMirror(client.DefaultRegistryTopic) {
		c.note("the source has schemas in the topic %s, which --topics or --exclude leaves out; records that name a schema need it", client.DefaultRegistryTopic)
	}
	excluded, _ := mirrorstate.NewPattern(c.Choice.Exclude) // The start command has validated the pattern.
	c.noteIfAny(slices.DeleteFunc(w.Mirrors(), func(name string) bool { return !excluded.Matches(name) }),
		"%s are mirrors already, and --exclude does not stop them; delete them in this cluster, and they are not copied again")
	reserved := slices.DeleteFunc(slices.Sorted(maps.Keys(w.Source)), func(name string) bool {
		isOfBrokers := config.IsCoordinatorTopic(name) || config.IsJournalTopic(name) || name == config.ApacheTieringTopic
		return isOfBrokers || !chosen.Matches(name) || chosen.MatchesTopic(name)
	})
	c.noteIfAny(reserved, "topics that begin with two underscores are never copied: %s")
}

// findUnreplaced returns the partitions that cannot keep copying from a source that was restored from a backup. These have skipped
// old values that the source had compacted away, and have not yet copied the newer records that replaced them. The restored source
// may have the old values and not the new ones. Comparing the last batch would not reveal that.
func (c *command) findUnreplaced(ctx context.Context, links map[string]config.MirrorLink) (found []mirrorstate.Partition, _ error) {
	w := c.world()
	relinked := slices.DeleteFunc(w.Mirrors(), func(name string) bool {
		return !links[name].IsSet() || links[name].Cluster == w.Local[name].Link.Cluster
	})
	if len(relinked) == 0 {
		return nil, nil
	}
	var names []string
	found = w.Unreplaced(c.askLeaders(ctx, false), relinked...)
	for _, p := range found {
		at := client.TopicPartition{Topic: p.Topic, Partition: p.Index}
		if p.Reason == mirrorstate.NoLeader {
			return nil, fmt.Errorf("%v has gaps, and no leader here tells where it ends; run the command again when it has one", at)
		}
		names = append(names, at.String())
	}
	c.noteIfAny(names, "WARNING: %s stop as stale until moldau mirror recopy, because the source may have lost records for which compaction had removed older values")
	return found, nil
}

// storeUnreplaced stores that the partitions must stop as stale. Call it before setLinks, after which the leaders forget which offsets they skipped.
func (c *command) storeUnreplaced(w plan.World, partitions []mirrorstate.Partition) error {
	var changed []string
	for _, p := range partitions {
		c.topicOf(w, p.Topic).LoseReplacements(p.Index)
		changed = append(changed, p.Topic)
	}
	return c.storeTopics(changed)
}

func (c *command) checkCluster(w plan.World, cluster string) error {
	switch {
	case cluster == c.node.Metadata().ClusterID():
		return fmt.Errorf("the source %s has the id of this cluster; -b must name the cluster that gets the copies, and two clusters need two ids", c.name)
	case strings.ContainsFunc(cluster, func(r rune) bool { return r <= ' ' || r > '~' }) || len(cluster) > 255:
		return fmt.Errorf("the source has the id %.64q, which is not valid", cluster)
	case !c.Existing && slices.ContainsFunc(w.Mirrors(), func(name string) bool { return w.Local[name].Link.Cluster != cluster }):
		return fmt.Errorf("the source %s is now the cluster %s, and its mirrors come from %s; if it was restored from that cluster's backup, "+
			"they need moldau mirror start %[1]s with --existing",
			c.name, cluster, c.spec.Cluster)
	}
	return nil
}

// describeOtherName warns if the same cluster is already mirrored under another source name. That is a risk because a group's offsets
// are copied without waiting for the records that it has produced to the other source's topics.
func (c *command) describeOtherName(w plan.World) {
	for _, name := range slices.Sorted(maps.Keys(w.Local)) {
		if link := w.Local[name].Link; link.IsSet() && link.Cluster == w.Spec.Cluster && link.Source != w.Name {
			c.note("WARNING: the source %s is the same cluster, and has the mirror %s. The groups of one source do not wait for the topics of the other, "+
				"so a disaster lets a group skip records if it writes to those; copy all topics of a group under one name", link.Source, name)
			return
		}
	}
}

func (c *command) begin(ctx context.Context, w plan.World, missing []string, links map[string]config.MirrorLink) error {
	if err := c.noteDiscarded(missing); err != nil {
		return err
	}
	w.Spec.HasDiscarded = c.spec.HasDiscarded
	// The set of topics has changed, so the group offsets copied or read so far do not account for the records in all of them.
	if len(missing)+len(links) > 0 || !w.Spec.Choice.HasSameTopics(c.spec.Choice) {
		w.Spec.IsRecopying, c.rounds = w.Spec.IsRecopying || len(c.groups.ByName) > 0, plan.Rounds{}
	}
	if w.Spec.HasNewGroups = c.spec.HasNewGroups; w.Spec.Choice.Groups != c.spec.Choice.Groups { // Drop the waiting snapshots of the source, because they lack the added groups.
		w.Spec.HasNewGroups, c.rounds = true, plan.Rounds{}
	}
	outlived := c.promotedWhere(func(_ string, p *plan.Promotion) bool { return p.Cluster != w.Spec.Cluster })
	for _, name := range outlived {
		c.topics[name].Promotion.HasOutlivedCluster = true
	}
	if err := errors.Join(c.storeTopics(outlived), c.storeSpec(w.Spec)); err != nil {
		return err
	}
	if err := c.noteMirrors(w); err != nil { // If the stored state was lost, rebuild it for the existing mirrors before their settings change.
		return err
	}
	c.seen, c.slowAt = w.Source, time.Time{}
	if err := c.setLinks(ctx, w, links, false); err != nil {
		return err
	}
	for name, link := range links {
		if w.IsMirror(name) && w.Local[name].Link.Cluster != link.Cluster {
			c.relink(name, link)
		} else {
			c.topics[name] = plan.NewTopic(link)
		}
	}
	for _, name := range missing { // Forget any earlier promotion of these topics.
		delete(c.topics, name)
	}
	return errors.Join(c.storeGroups(), c.storeTopics(slices.AppendSeq(slices.Clone(missing), maps.Keys(links))), c.createUnlessPaused(ctx, w, missing, false))
}

func (c *command) createUnlessPaused(ctx context.Context, w plan.World, topics []string, validateOnly bool) error {
	if w.Spec.Paused {
		return nil
	}
	return c.createTopics(ctx, w, topics, validateOnly)
}

// planAdoption returns the settings that turn existing local topics into mirrors. Their leaders later compare the logs with the source's.
func (c *command) planAdoption(ctx context.Context, w plan.World, topics []string) (map[string]config.MirrorLink, error) {
	settings, err := readSettings(ctx, c.source, topics, plan.SettingsToRead)
	if err != nil {
		return nil, err
	}
	was := c.world()
	links, handedOver := map[string]config.MirrorLink{}, was.HandedOver(topics)
	var paused, own []string
	hasMirrors := len(w.Mirrors()) > 0
	for _, name := range topics {
		if err := checkNotPromoted(was, name); err != nil {
			return nil, err
		}
		here, isReverseMirror := w.Local[name], c.isOwnID(config.ParseMirrorLink(settings[name][config.Mirror].Value).Cluster)
		switch _, isTold := settings[name]; {
		case !isTold:
			return nil, fmt.Errorf("the source did not return the settings of %s; run the command again when all its leaders are available", name)
		case here.Link.IsSet() && !w.IsMirror(name):
			return nil, fmt.Errorf("the topic %s is a mirror of the source %s; promote it first", name, here.Link.Source)
		case isReverseMirror && hasMirrors && !here.Link.IsSet(): // The source mirrors this topic from here, so it must stay writable.
			own = append(own, name)
			continue
		case isReverseMirror:
			return nil, fmt.Errorf("the source's topic %s is a mirror of this cluster, so nobody could write to either; promote it there first", name)
		case here.Partitions > w.Source[name].Partitions:
			return nil, fmt.Errorf("the topic %s has %d partitions here, and only %d at the source; add the others there with moldau topics alter, "+
				"and run this command again", name, here.Partitions, w.Source[name].Partitions)
		}
		link := w.NewLink(name, time.Now())
		link.Adopted, link.Paused = true, w.Spec.Paused
		if here.Link.Restored || here.Link.Paused && !slices.Contains(handedOver, name) { // A topic that a restore or an operator has paused stays paused.
			link.Paused, link.Restored, paused = true, here.Link.Restored, append(paused, name)
		}
		links[name] = link
		c.change("convert", "topic", name, "to a read-only mirror; a partition whose records are not the source's stops as diverged, and keeps them; the others lose what the source deletes")
	}
	c.noteIfAny(own, "%s still accept writes here, because the source's topics are mirrors of them")
	c.noteIfAny(paused, "%s stay paused until moldau mirror resume")
	return links, nil
}

// describeOwnOffsets names the groups whose local offsets will be replaced by the source's, because they were committed before the
// topic became a mirror. A mirror that only switches to a restored source keeps the offsets that groups have committed here.
func (c *command) describeOwnOffsets(ctx context.Context, w plan.World, chosen mirrorstate.Pattern, links map[string]config.MirrorLink) {
	wasOwn := func(name string) bool {
		return w.Local[name].Link.Adopted || c.topics[name] != nil && c.topics[name].OwnSinceMs > 0
	}
	choosesMore := c.Choice.Groups != c.spec.Choice.Groups && len(w.Mirrors()) > 0
	if c.Choice.Groups == "" || len(links) == 0 && !choosesMore && !slices.ContainsFunc(w.Mirrors(), wasOwn) {
		return
	}
	local, share, err := c.readLocalGroups(ctx, chosen)
	own := local.Where(func(group string, p client.TopicPartition, o plan.Offset) bool {
		link, isAdopted := links[p.Topic]
		if was := w.Local[p.Topic].Link; isAdopted && !o.IsCopy && (!was.IsSet() || was.Cluster == link.Cluster) {
			return true
		}
		// Otherwise the topic must be a mirror already, and the group not copied so far.
		t := c.topics[p.Topic]
		isOlder := t != nil && o.CommitMs > 0 && o.CommitMs <= cmp.Or(t.OwnSinceMs, t.SinceMs)
		return w.IsMirror(p.Topic) && c.groups.ByName[group] == nil && (isOlder || share[group] && c.groups.ShareCopies.WouldReplace(w, group, p, o))
	})
	c.noteIfAny(own, "the groups %s have offsets here that those of the source replace, also with lower ones; leave a group out of --groups if it works here")
	if err != nil {
		c.note("the offsets of the source replace those that groups have here, and some of those groups cannot be read: %v", err)
	}
}

func (c *command) describeNewTopics(ctx context.Context, w plan.World, m *sourceMetadata, topics []string) error {
	settings, err := readSettings(ctx, c.source, topics, nil)
	if err != nil || len(topics) == 0 {
		return err
	}
	starts, ends, sizes := m.listOffsets(ctx, c.source, topics, earliest), m.listOffsets(ctx, c.source, topics, latest), c.readSizes(ctx, m, topics)
	var unread, dropped []string
	for _, name := range topics {
		var offsets int64
		for i, end := range ends[name] {
			offsets += max(end-max(starts[name][i], 0), 0)
		}
		size := ""
		if bytes, isKnown := sizes[name]; isKnown {
			size = ", " + units.FormatBytes(bytes)
		}
		c.change("create", "topic", name, "%s, %s%s", units.Count(w.Source[name].Partitions, "partition"), units.Count(offsets, "offset"), size)
		own, isAnswered := settings[name]
		copied, refused := plan.CopiedSettings(valuesOf(own))
		if dropped = append(dropped, refused...); isAnswered {
			c.settings[name] = copied
		}
		if isAnswered && copied == nil {
			unread = append(unread, name)
		}
		for setting, s := range own {
			if s.IsOwn && (setting == config.RemoteStorageEnable || !slices.Contains(plan.SettingsToRead, setting)) {
				dropped = append(dropped, setting+"="+s.Value)
			}
		}
	}
	c.noteIfAny(unread, unreadSettingsText)
	if len(dropped) > 0 {
		c.note("these settings of the source's topics are not copied: %s", strings.Join(union(dropped), ", "))
	}
	c.noteIfAny(c.unreadableTopics(ctx, topics),
		"the mirror's user at the source lacks Read permission on %s; they stay empty until it has that permission")
	return nil
}

// readSizes returns the size in bytes of each topic on the source's leaders. The result is empty without Describe permission on that cluster.
func (c *command) readSizes(ctx context.Context, m *sourceMetadata, topics []string) map[string]int64 {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var set kadm.TopicsSet
	leaders, sizes := map[client.TopicPartition]int32{}, map[string]int64{}
	for _, name := range topics {
		for _, p := range m.partitions[name] {
			set.Add(name, p.Partition)
			leaders[client.TopicPartition{Topic: name, Partition: p.Partition}] = p.Leader
		}
	}
	dirs, _ := c.source.DescribeAllLogDirs(ctx, set) // The sizes are only informative, so ignore errors.
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if leaders[client.TopicPartition{Topic: p.Topic, Partition: p.Partition}] == p.Broker && !p.IsFuture {
				sizes[p.Topic] += p.Size
			}
		})
	})
	return sizes
}

// unreadableTopics lists the topics that the mirror's user may not read at the source. It finds none before Kafka 2.3, which does not report that.
func (c *command) unreadableTopics(ctx context.Context, topics []string) (denied []string) {
	req := &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true}
	resp, err := client.SendToBroker[*kmsg.MetadataResponse](ctx, c.source, client.AnyBroker, req)
	if err != nil {
		return nil
	}
	for _, t := range resp.Topics {
		if t.Topic != nil && t.AuthorizedOperations > 0 && t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) == 0 && slices.Contains(topics, *t.Topic) {
			denied = append(denied, *t.Topic)
		}
	}
	return denied
}

func (c *command) describeGroupsAndACLs(ctx context.Context, w plan.World, chosen mirrorstate.Pattern, newTopics []string) error {
	var groups []string
	if c.Choice.Groups == "" {
		c.note("group offsets are not copied; add --groups '.*' if consumers will move to this cluster")
	} else {
		states, _, err := listGroups(ctx, c.source, chosen)
		if groups = slices.Sorted(maps.Keys(states)); err != nil {
			return fmt.Errorf("the source does not list its groups: %w", err)
		}
		c.note("the pattern matches %s; the mirror's user sees only the source's groups for which it has Describe permission", units.Count(len(groups), "group"))
	}
	if !c.Choice.ACLs {
		return nil
	}
	w.Local = maps.Clone(w.Local)
	for _, name := range newTopics {
		w.Local[name] = plan.LocalTopic{Link: config.MirrorLink{Source: w.Name}}
	}
	acls, err := c.planACLs(ctx, w, groups)
	var principals []string
	for _, a := range acls.create {
		c.change("create", "ACL", a.Principal, "%s", a.Right())
		principals = append(principals, a.Principal)
	}
	if len(principals) > 0 {
		c.note("passwords cannot be read from a source; these principals need credentials here: %s", strings.Join(union(principals), ", "))
	}
	for _, a := range acls.left {
		c.note("not copied as it is, because it covers more than the mirror's topics and groups: %s, %s", a.Principal, a.Right())
	}
	return err
}
