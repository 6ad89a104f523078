package settings

import (
	"cmp"
	"log/slog"
	"maps"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	queuedBytes  = "queued.max.request.bytes"
	requestBytes = "socket.request.max.bytes"
	dedupeBytes  = "log.cleaner.dedupe.buffer.size"
)

// budgets has the settings whose defaults are too large for a node with less than 1 GiB of memory. Such a node
// gives each of them a part of its memory. The parts leave room for replicas, groups and the garbage collector.
var budgets = map[string]struct{ usual, parts int64 }{
	queuedBytes:             {256 << 20, 4},
	requestBytes:            {100 << 20, 8}, // The server keeps at least this much for requests that arrive.
	dedupeBytes:             {128 << 20, 8},
	config.RemoteCacheBytes: {64 << 20, 16},
}

// FitMemory lowers the budgets that are too large for a node with the given memory. 0 means unknown. It must be
// called before other goroutines read the settings.
func (s *Settings) FitMemory(bytes int64) {
	s.MemoryBytes = bytes
	s.Requests.FetchSessions.MemoryBytes = int(min(bytes/8, math.MaxInt32))
	s.Network.QueuedBytes, s.Network.MaxRequestBytes = s.Budget(s.Values, queuedBytes), int(s.Budget(s.Values, requestBytes))
}

// Budget returns the bytes for a setting in budgets. A value counts as given only if it is not the usual one, because
// Kafka's sample files repeat the defaults.
func (s *Settings) Budget(v config.SettingValueGetter, name string) int64 {
	b, given := budgets[name], v.Int(name)
	switch isDefault := given == b.usual || name == queuedBytes && given <= 0; {
	case !isDefault:
		return given
	case s.MemoryBytes == 0:
		return b.usual
	}
	return min(b.usual, s.MemoryBytes/b.parts)
}

// CoordinatorMemory returns the limit in bytes for all groups of the cluster, which is also that for all transactional
// ids. 0 means no limit.
func (s *Settings) CoordinatorMemory() int64 {
	const assumedBytes = 4 << 30 // Of a node whose memory is unknown.
	if given := s.Values.Int(config.CoordinatorMemoryBytes); given >= 0 {
		return given
	}
	return cmp.Or(s.MemoryBytes, assumedBytes) / 6
}

// LogLoweredBudgets says which budgets the memory has lowered.
func (s *Settings) LogLoweredBudgets(log *slog.Logger) {
	var lowered []any
	for _, name := range slices.Sorted(maps.Keys(budgets)) {
		if bytes := s.Budget(s.Values, name); bytes < budgets[name].usual && bytes != s.Values.Int(name) {
			lowered = append(lowered, slog.Int64(name, bytes))
		}
	}
	if len(lowered) > 0 {
		log.Info("memory limits were lowered to fit the available memory", slog.Int64("memory_bytes", s.MemoryBytes), slog.Group("now", lowered...))
	}
}
