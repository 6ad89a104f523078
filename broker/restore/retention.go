package restore

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/protocol/config"
)

// warnOfRetention warns of data that the restored cluster would delete at once: partitions whose records are all past
// their retention by now, and the old rows of tables that have a retention.
func (r *nodeRestore) warnOfRetention(ctx context.Context, p *plan) {
	const listed = 20
	live := settings.Live{Settings: r.settings}
	configOf := live.TopicConfigs(p.image)
	var topics, tables []string
	for t := range r.old.Topics() {
		c, own := configOf(t.Name).Log, live.Layers(p.image)
		// A mirror applies the topic's own retention only once it is promoted. Use that retention, so that the warning covers a
		// promotion.
		if own.Topic = p.image.ResourceConfig(controller.KindTopic, t.Name); own.Topic[config.Mirror] != "" {
			c.RetentionAge = own.TopicSettingGetter().DurationFromMillis(config.RetentionMs)
		}
		if own.TopicSettingGetter().Int(config.TableRetention) >= 0 { // Include a disabled table, which deletes rows once it is enabled.
			tables = append(tables, t.Name)
		}
		for _, at := range t.Partitions {
			if c.Delete && c.RetentionAge >= 0 && !c.RetentionFromWrite && r.isAllBefore(ctx, idOf(t, at), time.Now().Add(-c.RetentionAge).UnixMilli()) {
				topics = append(topics, t.Name)
				break
			}
		}
	}
	if len(topics) > 0 {
		fmt.Fprintf(r.out, "WARNING: the restored cluster will delete all records in some partitions of %s, because they are past their retention: %s. "+
			"Use moldau restore topic to keep these records.\n", units.Count(len(topics), "topic"), strings.Join(topics[:min(len(topics), listed)], ", "))
	}
	if len(tables) > 0 {
		fmt.Fprintf(r.out, "WARNING: %d tables get the %s of the restore point, and remove older rows as soon as they "+
			"run: %s. If you have raised it since, start without moldau.tables.url, and set it again first.\n", len(tables), config.TableRetention, strings.Join(tables[:min(len(tables), listed)], ", "))
	}
}

// isAllBefore reports whether a partition has records, and all are older than limitMs. A record without a timestamp
// counts as being from the time of the restore point.
func (r *nodeRestore) isAllBefore(ctx context.Context, id catalog.ID, limitMs int64) bool {
	log, pointMs, newest := r.point.Partitions[id], r.times[r.point.Name].UnixMilli(), int64(0)
	for _, e := range log.Extents {
		if e.Size > 0 {
			newest = max(newest, cmp.Or(e.NewestMs, pointMs))
		}
	}
	if newest >= limitMs {
		return false
	}
	// Also check the tiered segments. Ignore an error in reading their list (the manifest), because the restore's preview reports it separately.
	if t, err := r.openTiered(ctx, r.point.Name.Generation, id, log); err == nil && t.start < t.end {
		for _, e := range append(t.within(t.manifest.Pages), t.within(t.manifest.Entries)...) {
			newest = max(newest, cmp.Or(max(e.MaxTimestampMs, 0), pointMs))
		}
	}
	return newest > 0 && newest < limitMs
}
