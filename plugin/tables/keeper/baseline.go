package keeper

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

const (
	sourceEndTimeout = 30 * time.Second
	// maxSourceEndAge limits the age of the end offset that a mirror reports for its source. Records above that offset count as
	// written after the table was turned on, so an outdated offset would make old records look new.
	maxSourceEndAge = 2 * time.Second
)

// KafkaLog is a Log that sends Kafka requests to a broker.
type KafkaLog struct{ checkedread.Kafka }

// Baseline implements Log.
func (log KafkaLog) Baseline(ctx context.Context, s *Source, l checkedread.Leader) (position.Baseline, error) {
	end, err := log.ListOffset(ctx, s.partition(l), client.Latest)
	if err != nil {
		return position.Baseline{}, err
	}
	b := position.Baseline{End: end}
	if s.CompactingSource != "" {
		b.SourceEnd, b.HasSourceEnd = log.sourceEnd(ctx, s, l)
	}
	if end == 0 {
		return b, nil
	}
	got, err := log.Fetch(ctx, s.partition(l), checkedread.Request{Offset: end, LastEpoch: -1, MaxBytes: checkedread.OneBatch})
	if err == nil && (got.Fork != nil || got.Start > end) { // The log has changed since ListOffsets.
		err = kerr.OffsetOutOfRange
	}
	if err != nil {
		return position.Baseline{}, err
	}
	b.CompactedEnd = got.CompactedEnd
	return b, nil
}

// sourceEnd returns the high watermark of the remote partition that l mirrors. ok is false unless l's leader has seen it recently.
func (log KafkaLog) sourceEnd(ctx context.Context, s *Source, l checkedread.Leader) (end int64, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, sourceEndTimeout)
	defer cancel()
	for _, p := range log.MirrorReports(ctx, l.Broker, s.CompactingSource) {
		isCurrent := p.Reason == "" && p.ConfirmedAgo >= 0 && p.ConfirmedAgo <= maxSourceEndAge
		if p.Topic == s.Topic && p.Index == l.Partition && isCurrent {
			return p.SourceEnd, true
		}
	}
	return 0, false
}

// MirrorReports returns the state of each mirror partition of a source that a broker leads. It returns none after an error, because
// the callers ask again with their next job.
func (log KafkaLog) MirrorReports(ctx context.Context, broker int32, source string) (reports []mirrorstate.Partition) {
	req := kmsg.NewPtrDescribeClusterRequest()
	mirrorstate.AskField.Put(&req.UnknownTags, mirrorstate.Ask{Source: source})
	if resp, err := log.Kafka(ctx, broker, req); err == nil {
		reports, _ = mirrorstate.ReportField.Get(&resp.(*kmsg.DescribeClusterResponse).UnknownTags)
	}
	return reports
}

// learnSourceEnd completes c.To.Baseline for a compacted mirror topic. The baseline needs the end offset of the mirror's source, to
// tell which records are newer than the table. That offset is missing if the mirror was not copying when the table was turned on.
// After a failure, the next append tries again.
func (a *appending) learnSourceEnd(ctx context.Context, c *cursor) {
	if a.source.CompactingSource == "" || c.To.Baseline.HasSourceEnd {
		return
	}
	if now, err := a.Log.Baseline(ctx, a.source, c.Leader); err == nil {
		c.To.Baseline.SourceEnd, c.To.Baseline.HasSourceEnd = now.SourceEnd, now.HasSourceEnd
	}
}

// noteCompacted is called when the cursor is about to skip to the offset next, because the offsets in between have no records. It
// adds those to c.Gaps that the table has missed through compaction; see plan.Missed. It extends the last entry of c.Gaps if it can,
// because removed and remaining records may alternate very often.
func (c *cursor) noteCompacted(f *checkedread.Response, next int64, isMirror bool) {
	if next <= c.To.Offset {
		return
	}
	g := plan.Missed(c.To.Baseline, f.SkipLost(c.To.Offset), next, f.CompactedEnd, isMirror)
	if g.Partition = c.Partition; g.Compacted == 0 {
		return
	}
	if n := len(c.Gaps); n > 0 && c.Gaps[n-1].Compacted > 0 {
		c.Gaps[n-1] = c.Gaps[n-1].Join(g)
	} else {
		c.Gaps = append(c.Gaps, g)
	}
}
