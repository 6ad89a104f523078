package broker

import (
	"context"

	"github.com/moldau-broker/moldau/logstore"
)

// runLogCleaner runs the log cleaner until ctx ends. All its settings except log.cleaner.enable
// and log.cleaner.threads can be changed while it runs.
func (r *runningNode) runLogCleaner(ctx context.Context) {
	if !r.settings.values.Bool("log.cleaner.enable") || r.settings.values.Int("log.cleaner.threads") == 0 {
		return
	}
	r.store.RunCleaner(ctx, r.cleanerConfig)
}

func (r *runningNode) cleanerConfig() logstore.CleanerConfig {
	v := staticAndDynamicSettings(r.settings.static, r.control.image.Load(), r.meta.NodeID).BrokerSettingGetter()
	return logstore.CleanerConfig{
		MapBytes:       v.Int("log.cleaner.dedupe.buffer.size"),
		MapLoad:        v.Float("log.cleaner.io.buffer.load.factor"),
		BytesPerSecond: v.Float("log.cleaner.io.max.bytes.per.second"),
		Backoff:        v.NonZeroDuration("log.cleaner.backoff.ms"),
	}
}
