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

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// maxRecords limits the metadata records that one request causes, to half of the controller's limit.
	maxRecords = 5000
	// recordsPerTopic is how many metadata records a topic and its settings are assumed to cause, without its partitions. It is set
	// too high on purpose: a request then has at most 100 topics, which keeps it below client.MaxRequestBytes.
	recordsPerTopic = 50
	changeTimeoutMs = 8000
)

// syncTopics creates missing mirrors and adds missing partitions. With allSettings, it also copies the settings of all existing mirrors.
func (r *runner) syncTopics(ctx context.Context, allSettings bool) error {
	w := r.world()
	if err := r.noteMirrors(w); err != nil { // Record that a mirror was deleted before this function creates it again.
		return err
	}
	w.ReverseMirrors = nil // Forget which source topics mirror this cluster, because the source may have promoted one.
	missing, taken := w.Unmirrored()
	read := slices.DeleteFunc(w.Mirrors(), func(name string) bool {
		_, isKnown := r.settings[name]
		return isKnown && !allSettings || !isAtSource(w, name)
	})
	if err := r.refreshSettings(ctx, slices.Concat(missing, taken, read)); err != nil {
		return err
	}
	if spec := r.spec; spec.Taken != r.world().NoteTaken() {
		spec.Taken = r.world().NoteTaken()
		if err := r.storeSpec(spec); err != nil {
			return err
		}
	}
	var silence error
	if untold := slices.DeleteFunc(slices.Clone(read), func(name string) bool { _, isTold := r.settings[name]; return isTold }); len(untold) > 0 {
		silence = fmt.Errorf("the source did not report the settings of %s; a leader there may be down", units.Abridge(untold))
	}
	if r.spec.Paused {
		missing = nil
	}
	missing, unclear := r.leaveOutReverseMirrors(missing)
	if err := r.noteDiscarded(missing); err != nil {
		return err
	}
	return errors.Join(r.copySettings(ctx, w, read), unclear, r.createTopics(ctx, w, missing, false), r.growTopics(ctx, w), silence)
}

// isAtSource reports whether the source's metadata still has the topic that a mirror has copied, and not a recreated one of that name.
func isAtSource(w plan.World, name string) bool {
	there, exists := w.Source[name]
	return exists && w.Local[name].Follows(w.Spec.Cluster, there)
}

// copySettings applies the source's topic settings to the mirrors, and tells the brokers up to which offsets they may compact them. The
// caller must have just called refreshSettings.
func (r *runner) copySettings(ctx context.Context, w plan.World, topics []string) error {
	var limits []mirrorstate.CleanLimit
	var changed []string
	changes, lowest := map[string]map[string]*string{}, r.groups.Needs()
	for _, name := range topics {
		limits = append(limits, r.rounds.CleanLimits(time.Now(), r.interval, w, name, r.settings[name], lowest)...)
		addChanges(changes, name, w.DueSettings(name, r.wantedSettings(name)))
		endsHere := changes[name][config.CleanupPolicy] != nil && plan.Compacts(w.Local[name].Settings) && !plan.Compacts(r.settings[name])
		if settings, isTold := r.settings[name]; isTold && r.topicOf(w, name).NoteCompaction(time.Now(), settings, endsHere) {
			changed = append(changed, name)
		}
	}
	if err := r.storeTopics(changed); err != nil {
		return err
	}
	asks := map[int32][]mirrorstate.Ask{}
	for some := range client.ChunkBySize(limits, func(l mirrorstate.CleanLimit) int { return len(l.Topic) + 150 }) {
		for _, id := range r.node.Metadata().Brokers() {
			asks[id] = append(asks[id], mirrorstate.Ask{Source: r.name, CleanLimits: some, HintsOnly: true})
		}
	}
	_ = r.tellBrokers(ctx, asks) // Ignore errors, because a broker without the new limits merely compacts later.
	err := r.alterTopics(ctx, w, changes, false)
	if _, isRefusal := errors.AsType[*kerr.Error](err); isRefusal { // One rejected setting fails all changes of a topic, so retry with the safe ones.
		local, fewer := r.localTopics(), map[string]map[string]*string{}
		for name := range changes {
			addChanges(fewer, name, plan.SettingsThatKeepMore(local[name], r.wantedSettings(name)))
		}
		_ = r.alterTopics(ctx, w, fewer, false) // Ignore this error, because the function returns that of the first attempt.
	}
	local := r.localTopics()
	changed = nil
	for _, name := range topics {
		if t, lacks := r.topicOf(w, name), r.settings[name] == nil || len(plan.ChangedSettings(local[name], r.settings[name])) > 0; r.wantedSettings(name) != nil && t.LacksSettings != lacks {
			t.LacksSettings, changed = lacks, append(changed, name)
		}
		if t := r.topicOf(w, name); r.settings[name] != nil && t.NoteChained(time.Now(), w.Local[name], r.chained[name]) {
			changed = append(changed, name)
		}
		if err != nil && changes[name] != nil { // Forget the source's settings, so that the next poll tries again and the problem stays in the status.
			delete(r.settings, name)
		}
	}
	return errors.Join(err, r.storeTopics(changed))
}

// wantedSettings returns the settings that a mirror should have, or nil if the source has not answered for the topic.
func (r *runner) wantedSettings(name string) map[string]string {
	copied, isRead := r.settings[name]
	if isRead && copied == nil { // The source hides its settings, so delete nothing.
		return plan.SafeSettings(name)
	}
	return copied
}

func addChanges(changes map[string]map[string]*string, topic string, settings map[string]string) {
	for setting, value := range settings {
		if changes[topic] == nil {
			changes[topic] = map[string]*string{}
		}
		changes[topic][setting] = &value
	}
}

// leaveOutReverseMirrors removes the source's topics that are, or may be, mirrors of this cluster. unclear names a topic for which the
// operator must decide whether to copy it back. The caller must have called refreshSettings for the topics.
func (r *runner) leaveOutReverseMirrors(topics []string) (_ []string, unclear error) {
	topics = slices.DeleteFunc(topics, func(name string) bool {
		if t := r.topics[name]; t.IsPromoted() && t.Promotion.Reverse != "" && r.settings[name] == nil {
			unclear = fmt.Errorf("the source's topic %s may be a mirror of one that was deleted here; delete it there, or grant the mirror's user DescribeConfigs on it", name)
			return true
		}
		if r.unclearReverseMirrors[name] {
			unclear = fmt.Errorf("the source's topic %s is a mirror of this cluster, which lacks it; after a restore or a "+
				"failed failover it may be the only copy; to get it back, promote it there with --source-is-lost; if it was "+
				"deleted here, delete it there, too", name)
		}
		return r.reverseMirrors[name] || r.unclearReverseMirrors[name]
	})
	return topics, unclear
}

// refreshSettings reads the settings of topics at the source into r.settings, and notes which topics are mirrors there. A topic's entry
// becomes nil if the permission is missing, and is deleted after any other error.
func (r *runner) refreshSettings(ctx context.Context, topics []string) error {
	found, err := readSettings(ctx, r.source, topics, plan.SettingsToRead)
	if err != nil || len(topics) == 0 {
		for _, name := range topics { // A promotion must not rely on outdated settings.
			delete(r.settings, name)
		}
		return err
	}
	local := r.localTopics()
	for _, name := range topics {
		if _, isTold := found[name]; !isTold { // The source did not answer for this topic. Keep the last answer on whether it is a mirror there.
			delete(r.settings, name)
			continue
		}
		link := config.ParseMirrorLink(found[name][config.Mirror].Value)
		isOurs := r.isOwnID(link.Cluster)
		// A failover with --reverse first turns the old primary's topic into a paused, adopted mirror. Until the promotion here,
		// that topic has the original records, so it must not be taken for a mere copy.
		mayBeHandedOver := link.Adopted && link.Paused && !r.topics[name].IsPromoted()
		delete(r.reverseMirrors, name)
		delete(r.unclearReverseMirrors, name)
		delete(r.chained, name)
		switch _, isHere := local[name]; {
		case !isOurs && link.IsSet():
			r.chained[name] = true
		case !isOurs:
		case !isHere && mayBeHandedOver || link.Cluster != r.node.Metadata().ClusterID():
			r.unclearReverseMirrors[name] = true
		case !mayBeHandedOver:
			r.reverseMirrors[name] = true
		}
		// A restore of this cluster has undone a promotion, so each cluster mirrors the other. Treat the source's topic as a copy that may lack records.
		if isOurs && link.Cluster != r.node.Metadata().ClusterID() && local[name].Link.Source == r.name {
			r.chained[name] = true
		}
		r.settings[name], _ = plan.CopiedSettings(valuesOf(found[name]))
		r.setsRetention[name] = found[name][config.RetentionMs].IsOwn
	}
	return nil
}

// isOwnID reports whether a cluster id is this cluster's, or was before a restore. r.ownIDs alone is not enough, because it is
// restored from a backup too, and lacks the ids of later restores. So isOwnID also accepts any earlier generation of the id (see
// package lineage), except that of a test restore.
func (r *runner) isOwnID(cluster string) bool {
	return cluster == r.node.Metadata().ClusterID() || slices.Contains(r.ownIDs, cluster) ||
		lineage.Succeeds(r.node.Metadata().ClusterID(), cluster) && !lineage.Of(cluster).Drill
}

type topicErrors struct {
	first error
	count int
}

func (e *topicErrors) add(topic string, code int16, message *string) {
	if err := client.ErrorFromCode(code, message); err != nil {
		e.first, e.count = cmp.Or(e.first, fmt.Errorf("topic %s: %w", topic, err)), e.count+1
	}
}

func (e *topicErrors) err() error {
	if e.count > 1 {
		return fmt.Errorf("%w (and %d more topics)", e.first, e.count-1)
	}
	return e.first
}

// createTopics creates a mirror for each of the topics whose source settings have been read. A mirror that already exists in w is
// replaced by an empty one. It returns when this broker's metadata has the new topics.
func (r *runner) createTopics(ctx context.Context, w plan.World, topics []string, validateOnly bool) error {
	var errs topicErrors
	links, made := map[string]config.MirrorLink{}, map[string]config.MirrorLink{}
	for len(topics) > 0 && ctx.Err() == nil {
		req := &kmsg.CreateTopicsRequest{TimeoutMillis: changeTimeoutMs, ValidateOnly: validateOnly}
		for records := 0; len(topics) > 0 && (records == 0 || records+recordsPerTopic+int(w.Source[topics[0]].Partitions) <= maxRecords); topics = topics[1:] {
			name := topics[0]
			copied := r.wantedSettings(name)
			if copied == nil || w.Source[name].Partitions == 0 { // The source may still be creating the topic.
				continue
			}
			// The controller limits the partitions in one request. growTopics adds the rest at the next poll of the source.
			t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: min(w.Source[name].Partitions, maxRecords), ReplicationFactor: -1}
			replaced := ""
			if w.IsMirror(name) {
				t.ReplicationFactor = w.Local[name].Replicas // Keep it, because the topic also keeps its min.insync.replicas.
				replaced = w.Local[name].Settings[config.Mirror]
			}
			mirrorstate.IfLink.Put(&t.UnknownTags, replaced)
			mirrorstate.IfPromotions.Put(&t.UnknownTags, r.promotions())
			settings := map[string]string{}
			maps.Copy(settings, w.Local[name].Settings) // A recopy keeps the operator's own settings, such as tiering.
			maps.Copy(settings, copied)
			links[name] = w.NewLink(name, time.Now())
			settings[config.Mirror] = links[name].String()
			for _, setting := range slices.Sorted(maps.Keys(settings)) {
				t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: setting, Value: new(settings[setting])})
			}
			req.Topics, records = append(req.Topics, t), records+recordsPerTopic+int(t.NumPartitions)
		}
		if len(req.Topics) == 0 {
			break
		}
		// Send the request with r.life and not ctx, so that an operator's command cannot cancel it. Only its response proves that a
		// mirror began empty, and so needs no `moldau mirror verify`.
		resp, err := r.request(r.life, host.AnyBroker, req)
		if err != nil {
			return fmt.Errorf("mirrors cannot be made: %w", err)
		}
		for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
			if t.ErrorCode == 0 && !validateOnly {
				made[t.Topic] = links[t.Topic]
				r.log.Info("mirror topic created", slog.String("topic", t.Topic))
			}
			if t.ErrorCode != kerr.TopicAlreadyExists.Code { // The next poll finds out whether the existing topic is a mirror.
				errs.add(t.Topic, t.ErrorCode, t.ErrorMessage)
			}
		}
	}
	if len(made) == 0 {
		return errors.Join(errs.err(), ctx.Err())
	}
	if err := r.awaitLinks(r.life, made); err != nil {
		return errors.Join(errs.err(), err)
	}
	local := r.localTopics()
	for name, link := range made {
		r.topics[name] = plan.NewTopic(link)
		r.topics[name].TrustEmpty(0, local[name].Partitions)
	}
	return errors.Join(errs.err(), r.storeTopics(slices.Collect(maps.Keys(made))), ctx.Err())
}

func (r *runner) growTopics(ctx context.Context, w plan.World) error {
	var errs topicErrors
	for _, name := range w.Grown() {
		t := kmsg.CreatePartitionsRequestTopic{Topic: name, Count: min(w.Source[name].Partitions, w.Local[name].Partitions+maxRecords)}
		mirrorstate.IfLink.Put(&t.UnknownTags, w.Local[name].Settings[config.Mirror])
		if r.topicOf(w, name).TrustEmpty(w.Local[name].Partitions, t.Count) { // Store that the new partitions begin empty before creating them, because the response may get lost.
			if err := r.storeTopics([]string{name}); err != nil {
				return err
			}
		}
		resp, err := r.request(ctx, host.AnyBroker, &kmsg.CreatePartitionsRequest{TimeoutMillis: changeTimeoutMs, Topics: []kmsg.CreatePartitionsRequestTopic{t}})
		if err != nil {
			return fmt.Errorf("partitions cannot be added: %w", err)
		}
		for _, t := range resp.(*kmsg.CreatePartitionsResponse).Topics {
			errs.add(t.Topic, t.ErrorCode, t.ErrorMessage)
		}
	}
	return errs.err()
}

// alterTopics changes topic settings, but only if a topic's setting config.Mirror is still as in w. A nil value deletes a setting.
func (r *runner) alterTopics(ctx context.Context, w plan.World, changes map[string]map[string]*string, validateOnly bool) error {
	var errs topicErrors
	for some := range slices.Chunk(slices.Sorted(maps.Keys(changes)), maxRecords/recordsPerTopic) {
		req := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: validateOnly}
		for _, name := range some {
			t := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}
			mirrorstate.IfLink.Put(&t.UnknownTags, w.Local[name].Settings[config.Mirror])
			if changes[name][config.Mirror] != nil {
				mirrorstate.IfPromotions.Put(&t.UnknownTags, r.promotions())
			}
			for setting, value := range changes[name] {
				change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: setting, Value: value}
				if value == nil {
					change.Op = kmsg.IncrementalAlterConfigOpDelete
				}
				t.Configs = append(t.Configs, change)
			}
			req.Resources = append(req.Resources, t)
		}
		resp, err := r.request(ctx, host.AnyBroker, req)
		if err != nil {
			return fmt.Errorf("the settings of topics cannot be changed: %w", err)
		}
		for _, t := range resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			errs.add(t.ResourceName, t.ErrorCode, t.ErrorMessage)
		}
	}
	return errs.err()
}

// hasDefaultRetention reports whether a mirror's retention.ms is only a copy of the default that both clusters share. A promotion
// removes that setting, so that the topic uses this cluster's default retention.
func (r *runner) hasDefaultRetention(w plan.World, name string) bool {
	d, _ := config.LookupTopicSetting(config.RetentionMs)
	return w.Local[name].Settings[d.Name] == d.Default && !r.setsRetention[name] && !r.node.Metadata().HasDefaultFor(d.Name)
}

// setLinks sets config.Mirror on topics; a zero link removes it, which makes the topic writable. It returns when this broker sees the change.
func (r *runner) setLinks(ctx context.Context, w plan.World, links map[string]config.MirrorLink, validateOnly bool) error {
	changes := map[string]map[string]*string{}
	for name, link := range links {
		if changes[name] = map[string]*string{config.Mirror: nil}; link.IsSet() {
			changes[name][config.Mirror] = new(link.String())
		} else if r.hasDefaultRetention(w, name) {
			changes[name][config.RetentionMs] = nil
		}
	}
	if err := r.alterTopics(ctx, w, changes, validateOnly); err != nil || validateOnly {
		return err
	}
	return r.awaitLinks(ctx, links)
}

// awaitLinks waits until the topics have the links in this broker's metadata.
func (r *runner) awaitLinks(ctx context.Context, links map[string]config.MirrorLink) error {
	return await(ctx, requestTimeout, func() error {
		local := r.localTopics()
		for name, link := range links {
			if local[name].Link != link {
				return fmt.Errorf("the change of the topic %s has not reached broker %d", name, r.node.ID)
			}
		}
		return nil
	})
}
