package registry

import (
	"context"
	"errors"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/plugin/internal/journal"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// maxSkipLines limits the log lines about skipped records. The metric counts them all.
const maxSkipLines = 20

// view is the state of the registry after some committed records. It is immutable.
type view = journal.View[*state.Image]

// replayer is the journal.Machine of the registry.
type replayer struct {
	image      *state.Image // It changes.
	metrics    *metrics
	registerer prometheus.Registerer
	log        *slog.Logger
	skipLines  int
}

func (r *replayer) Apply(offset, timestampMillis int64, in *batch.Record) {
	if err := r.image.Apply(recordOf(in), timestampMillis); err != nil {
		r.noteSkipped(offset, err)
	}
}

func (r *replayer) Publish() *state.Image {
	r.metrics.versions.Set(float64(r.image.VersionCount()))
	r.metrics.current.Set(1)
	return r.image.Clone()
}

func (r *replayer) Notice(e journal.Event) {
	switch e.Kind {
	case journal.Started:
		r.metrics.register(r.registerer)
	case journal.Deleted:
		r.log.Warn("the topic of the schema registry was deleted, and all schemas with it")
		r.image = r.image.Emptied(false)
	case journal.Diverged:
		r.log.Error("the topic of the schema registry has lost records; register the lost schemas again with their ids, in the mode IMPORT",
			slog.Int64("was_read_to", e.Offset), runbook.SchemasLost.Attr())
		r.image = r.image.Emptied(true)
	case journal.Absent:
		r.image = r.image.Emptied(true)
	case journal.Trimmed:
		r.log.Warn("the first records of the topic of the schema registry were deleted; schemas are missing unless compaction did that",
			slog.Int64("log_start", e.Offset))
	case journal.Corrupt:
		r.noteSkipped(e.Offset, e.Err)
	case journal.Failed:
		r.metrics.current.Set(0)
	case journal.Unavailable:
		r.log.Warn("the schema registry cannot read its topic, and serves only the schemas that it knows", slog.Any("err", e.Err))
	}
}

func recordOf(in *batch.Record) record.Record {
	r := record.Record{Key: in.Key, Value: in.Value}
	for _, h := range in.Headers {
		switch string(h.Key) {
		case record.UserHeader:
			r.User = string(h.Value)
		case record.ForeignHeader:
			r.HasForeignText = true
		}
	}
	return r
}

func (r *replayer) noteSkipped(offset int64, why error) {
	reason, level := "corrupt", slog.LevelError
	if errors.Is(why, state.ErrUnknownType) {
		reason, level = "unknown_type", slog.LevelWarn
	}
	r.metrics.skipped.WithLabelValues(reason).Inc()
	if r.skipLines++; r.skipLines <= maxSkipLines {
		r.log.LogAttrs(context.Background(), level, "the schema registry skipped a record; `moldau consume` shows it",
			slog.Int64("offset", offset), slog.Any("err", why), runbook.SchemasLost.Attr())
	}
}
