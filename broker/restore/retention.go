package restore

import (
	"fmt"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/settings"
)

// warnOfRetention names the topics whose records are all older than their retention by now. That is usual for a weekly cut.
func (r *nodeRestore) warnOfRetention() {
	const listed = 20
	live := settings.Live{Settings: r.settings}
	configOf, age := live.TopicConfigs(r.old), time.Since(r.times[r.cut.Name])
	var topics []string
	for t := range r.old.Topics() {
		c, hasRecords := configOf(t.Name).Log, false
		for _, p := range t.Partitions {
			log := r.cut.Partitions[idOf(t, p)]
			hasRecords = hasRecords || log.LogStart < log.End()
		}
		if hasRecords && c.Delete && c.RetentionAge >= 0 && c.RetentionAge < age {
			topics = append(topics, t.Name)
		}
	}
	if len(topics) > 0 {
		fmt.Fprintf(r.out, "WARNING: the cut is older than the retention of %d topics, so the restored cluster will delete their records: %s. "+
			"moldau restore topic keeps them.\n", len(topics), strings.Join(topics[:min(len(topics), listed)], ", "))
	}
}
