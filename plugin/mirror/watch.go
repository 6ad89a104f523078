package mirror

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
)

// After a promotion, a forgotten producer may still write to the source. This file detects its records.

// promotedWhere lists the promoted topics for which matches returns true, sorted.
func (r *runner) promotedWhere(matches func(name string, p *plan.Promotion) bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.topics)), func(name string) bool {
		return !r.topics[name].IsPromoted() || !matches(name, r.topics[name].Promotion)
	})
}

func (r *runner) watchedTopics() []string {
	return r.promotedWhere(func(_ string, p *plan.Promotion) bool { return r.spec.Watches(p, time.Now()) })
}

// watch records in which promoted topics the source has records that were never copied. unknown lists the topics for which the source
// did not report all high watermarks, sorted, except the topics that the source has deleted.
func (r *runner) watch(ctx context.Context, topics []string) (unknown []string, _ error) {
	m, err := r.readSource(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.refreshSettings(ctx, topics); err != nil { // This also finds the source's topics that mirror this cluster. New records in those are no problem.
		return nil, errors.Join(err, r.noteHidden(ctx, topics))
	}
	w := r.world()
	deleted, err := r.findDeleted(ctx, slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return w.Source[name].Partitions > 0 }))
	if err != nil {
		return nil, errors.Join(err, r.noteHidden(ctx, topics))
	}
	var found, changed []string
	for name, ends := range m.listOffsets(ctx, r.source, topics, latest) {
		// The topic is no longer a promoted one, because the preceding poll has created a new mirror of that name.
		if !r.topics[name].IsPromoted() {
			continue
		}
		if slices.Contains(ends, mirrorstate.Unknown) || len(ends) < len(r.topics[name].Promotion.Ends) && !deleted[name] {
			unknown = append(unknown, name)
		}
		if p, isHidden := r.topics[name].Promotion, len(unknown) > 0 && unknown[len(unknown)-1] == name && !w.ReverseMirrors[name]; p.IsHidden != isHidden && ctx.Err() == nil {
			p.IsHidden, changed = isHidden, append(changed, name)
		}
		if !w.IsMirror(name) && !w.ReverseMirrors[name] && r.topics[name].Promotion.Watch(ends) {
			found = append(found, name)
		}
	}
	if len(found) > 0 {
		r.log.Error("the source may have records that promoted topics lack; moldau mirror status tells the offsets",
			slog.String("topics", units.Abridge(found)), runbook.MirrorStopped.Attr())
	}
	slices.Sort(unknown)
	return unknown, errors.Join(ctx.Err(), r.storeTopics(append(changed, found...)))
}

// noteHidden stores that the source is reachable but the promoted topics cannot be checked for new records, so that a later promotion warns of that.
func (r *runner) noteHidden(ctx context.Context, topics []string) error {
	var changed []string
	for _, name := range topics {
		if t := r.topics[name]; t.IsPromoted() && !t.Promotion.IsHidden && !r.reverseMirrors[name] && !errors.Is(ctx.Err(), context.Canceled) {
			t.Promotion.IsHidden, changed = true, append(changed, name)
		}
	}
	return r.storeTopics(changed)
}

// findDeleted reports which topics the source has deleted. It asks by name, because a full listing also omits topics that the user may not describe.
func (r *runner) findDeleted(ctx context.Context, topics []string) (deleted map[string]bool, _ error) {
	if len(topics) == 0 {
		return deleted, nil
	}
	resp, err := r.source.ReadMetadata(ctx, client.AnyBroker, topics)
	if err != nil {
		return nil, err
	}
	deleted = map[string]bool{}
	for _, t := range resp.Topics {
		deleted[*cmp.Or(t.Topic, new(""))] = t.ErrorCode == kerr.UnknownTopicOrPartition.Code
	}
	return deleted, nil
}

// findLeftBehind finds the source's topics that match --topics but appeared after all mirrors were promoted, as a forgotten producer may create.
func (r *runner) findLeftBehind(ctx context.Context) error {
	if !r.spec.Ended {
		r.leftBehind = nil
		return nil
	}
	w := r.world()
	w.Spec.Ended, w.ReverseMirrors = false, nil
	missing, taken := w.Unmirrored()
	found := slices.DeleteFunc(slices.Concat(missing, taken), func(name string) bool { return r.topics[name].IsPromoted() })
	if err := r.refreshSettings(ctx, found); err != nil {
		return err
	}
	r.leftBehind = slices.DeleteFunc(found, func(name string) bool { return r.reverseMirrors[name] })
	return nil
}
