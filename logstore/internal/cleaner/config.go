package cleaner

import (
	"cmp"
	"math"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
)

// Config limits the resources of compaction. The zero value of a field means its
// default.
type Config struct {
	// MapBytes limits the memory of the key-to-offset map of a compaction round. Each key takes 24
	// bytes, regardless of its length. While the map is being resized, it temporarily needs 50% more,
	// and its bitmaps of offsets take up to an eighth more.
	// Default 128 MiB. It corresponds to Kafka's log.cleaner.dedupe.buffer.size.
	MapBytes int64
	// MapLoad is the maximum load factor of the key-to-offset map, from 0 to 1. Default 0.9. It
	// corresponds to Kafka's log.cleaner.io.buffer.load.factor.
	MapLoad float64
	// BytesPerSecond limits reads and writes together. Default: no limit. It corresponds to Kafka's
	// log.cleaner.io.max.bytes.per.second.
	BytesPerSecond float64
	// Backoff is how long to wait if no log needs compaction. Default 15 s, at least 100 ms. It
	// corresponds to Kafka's log.cleaner.backoff.ms.
	Backoff time.Duration
}

// minBackoff is the lower limit of Config.Backoff. It prevents an idle log cleaner from
// running in a busy loop.
const minBackoff = 100 * time.Millisecond

func (c Config) withDefaults() Config {
	c.MapBytes = cmp.Or(c.MapBytes, 128<<20)
	c.MapLoad = cmp.Or(c.MapLoad, 0.9)
	c.BytesPerSecond = cmp.Or(c.BytesPerSecond, math.Inf(1))
	c.Backoff = max(cmp.Or(c.Backoff, 15*time.Second), minBackoff)
	return c
}

// Settings are those of a topic that concern compaction.
type Settings struct {
	compact.Settings

	DeleteRetention    time.Duration
	SizeLimits         compact.SegmentSizeLimits
	IndexIntervalBytes int64
}
