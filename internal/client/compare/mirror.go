package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/parallel"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// A comparison treats the two clusters as replicas with these broker ids.
const atSource, atMirror = 0, 1

var sideNames = [...]string{atSource: "the source", atMirror: "the mirror"}

// Mirrored is a mirror partition to compare with its source.
type Mirrored struct {
	client.TopicPartition

	Link config.MirrorLink
	// IsWhole is true if the source does not compact the topic, so that both sides must have each record.
	IsWhole bool
	// IsPolicyUnknown is true if the source may or may not compact it. Only the source may lack records then.
	IsPolicyUnknown bool
}

// Mirrors compares mirror partitions with those of the source, as far as they have been copied.
// It does not call progress concurrently. The findings have no Brokers. The error is that of ctx.
func Mirrors(ctx context.Context, source, mirror *client.Client, partitions []Mirrored, progress func(Progress)) ([]Finding, error) {
	var metadata [2]sharedMetadata
	m := &meter{report: progress}
	onRead := func(bytes int) { m.add(Progress{DoneBytes: int64(bytes)}) }
	return compareEach(ctx, partitions, func(p Mirrored) []Finding {
		defer m.add(Progress{DonePartitions: 1})
		return inPasses(!p.IsWhole, maxLackingKeys, func(c *comparison) []Finding {
			return compareMirror(ctx, c, &leaderCursor{cl: source, metadata: &metadata[atSource], broker: atSource, Mirrored: p, onRead: onRead},
				&leaderCursor{cl: mirror, metadata: &metadata[atMirror], broker: atMirror, Mirrored: p, onRead: onRead})
		})
	})
}

// CheckSource returns an error unless it can fetch the first records of each partition from the source. The links must have the
// source's present topic ids. withGap names the uncompacted partitions that have no batch at their log start.
func CheckSource(ctx context.Context, source *client.Client, partitions []Mirrored) (withGap []string, _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var metadata sharedMetadata
	// Each partition needs only one fetch, so more can run at once.
	withGap = parallel.Map(partitions, 4*maxParallel, func(p Mirrored) string {
		cur := &leaderCursor{cl: source, metadata: &metadata, broker: atSource, Mirrored: p, onRead: func(int) {}, halvings: maxHalvings}
		hasFirst, err := false, cur.retry(ctx, cur.readBounds)
		if err == nil {
			err = cur.reread(ctx, cur.start)(min(cur.start+1, cur.end), func(b batch.Batch) { hasFirst = hasFirst || b.BaseOffset() <= cur.start && !b.IsFiller() })
		}
		if err != nil {
			cancel(fmt.Errorf("%v: %w", p.TopicPartition, err))
		} else if p.IsWhole && !p.IsPolicyUnknown && !hasFirst && cur.start < cur.end {
			return p.String()
		}
		return ""
	})
	return slices.DeleteFunc(withGap, func(name string) bool { return name == "" }), context.Cause(ctx)
}

func compareMirror(ctx context.Context, c *comparison, source, mirror *leaderCursor) []Finding {
	// Read the mirror's offsets first, so that they cannot be newer than the source's.
	err := mirror.retry(ctx, mirror.readBounds)
	if err == nil {
		err = source.retry(ctx, source.readBounds)
	}
	start, end := max(source.start, mirror.start), min(source.end, mirror.end)
	if err == nil {
		if mirror.end > source.end {
			c.report(Finding{From: source.end, To: mirror.end, Text: "the mirror has records after the source's end"})
		}
		if mirror.start > source.start && source.start < end {
			c.report(Finding{From: source.start, To: mirror.start, Text: "the mirror begins later than the source"})
		}
		source.next, mirror.next = start, start
		if err = compareCursors(ctx, c, end, source, mirror); err == nil && mirror.end > source.end {
			c.reportOpenTxns(end)
		}
		if mirror.split.found != nil {
			c.report(*mirror.split.found)
		}
	}
	if err == nil && len(c.lacking) > 0 {
		err = readLaterRecords(ctx, c, source, mirror)
	}
	for _, cur := range []*leaderCursor{source, mirror} {
		if err == nil {
			err = c.checkTombstones(cur.broker, cur.reread(ctx, start))
		}
	}
	if err != nil {
		c.report(Finding{From: min(source.next, mirror.next), To: max(mirror.end, 0), Text: err.Error(), Unchecked: !errors.Is(err, errGarbled)})
	}
	findings := c.finish(end)
	for i, f := range findings {
		findings[i] = Finding{Topic: source.Topic, Partition: source.Partition, From: f.From, To: f.To, Text: rewordForMirror(f), Unchecked: f.Unchecked}
	}
	return findings
}

// readLaterRecords reads the source's newest records, which may explain why compaction has removed a missing one. If they do, it
// waits until the mirror has them too, because until then the mirror serves an outdated value.
func readLaterRecords(ctx context.Context, c *comparison, source, mirror *leaderCursor) error {
	if err := source.retry(ctx, source.readBounds); err != nil {
		return err
	}
	before := c.countLacking()
	if err := compareCursors(ctx, c, source.end, source); err != nil || c.countLacking() == before {
		return err
	}
	for tries := 0; mirror.end < source.end; tries++ {
		if tries > retries {
			return errors.New("only later records of the source explain a difference, and they are not copied yet; compare again when LAG is near 0")
		}
		if err := cmp.Or(retry.Sleep(ctx, time.Duration(min(tries, 1))*retryPause), mirror.retry(ctx, mirror.readBounds)); err != nil {
			return err
		}
	}
	return nil
}

func rewordForMirror(f Finding) string {
	switch f.Text {
	case textDiffers:
		return "the records differ"
	case textSplitKey:
		return "only one cluster has the record, and no later one with its key: it was deleted or lost in the other cluster"
	case textLacks:
		return "only " + [...]string{"the mirror", "the source"}[f.Brokers[0]] + " has these records"
	case textTombstone:
		return sideNames[f.Brokers[0]] + " lacks this tombstone, and has an earlier value of its key"
	case textMarker:
		return sideNames[f.Brokers[0]] + " lacks this marker, and has records of its transaction"
	case textChecksum:
		return textChecksum + [...]string{" at the source", " in the mirror"}[f.Brokers[0]]
	}
	return f.Text
}

func compareCursors(ctx context.Context, c *comparison, end int64, cursors ...*leaderCursor) error {
	for {
		var filled []*cursor
		for _, cur := range cursors {
			for len(cur.ready) == 0 && cur.next < end {
				if err := cur.retry(ctx, cur.fetch); err != nil {
					return err
				}
			}
			filled = append(filled, &cur.cursor)
		}
		c.oldEnd = cursors[0].oldEnd
		at, versions := c.takeLowest(filled, end)
		if at >= end {
			return nil
		}
		// Compaction cannot explain a missing record that has no key.
		if c.compacted && slices.ContainsFunc(versions, func(v version) bool { return v.batch == nil }) {
			reportKeyless(c, versions)
		}
		if cursors[0].IsPolicyUnknown && len(versions) == 2 {
			reportFewerRecords(c, versions[atSource].batch, versions[atMirror].batch)
		}
		before := len(c.findings)
		if c.compare(versions); len(c.findings) > before {
			c.reportOpenTxns(at)
		}
		for _, v := range versions {
			if v.broker == atMirror && v.batch != nil {
				c.mirrorTxns.step(v.batch)
			}
		}
	}
}

// reportFewerRecords reports a batch that has fewer records in the mirror than at the source. Either batch may be nil.
func reportFewerRecords(c *comparison, source, mirror batch.Batch) {
	if source != nil && !source.IsControl() && source.RecordCount() > 0 && (mirror == nil || mirror.RecordCount() < source.RecordCount()) {
		c.report(Finding{From: source.BaseOffset(), To: source.NextOffset(), Text: "the mirror lacks records, and the source does not " +
			"tell whether it compacts the topic; grant the mirror's user DescribeConfigs, or use recopy"})
	}
}

func reportKeyless(c *comparison, versions []version) {
	for _, v := range versions {
		if v.batch == nil || v.batch.IsControl() {
			continue
		}
		records := v.batch.NewRecordScanner()
		if records.Next(io.Discard) && !records.HasKey() {
			c.report(Finding{From: v.batch.BaseOffset(), To: v.batch.NextOffset(), Text: "only " + sideNames[v.broker] + " has these records"})
		}
		records.Close()
	}
}

// leaderCursor reads a partition from its leader, as a consumer does.
type leaderCursor struct {
	Mirrored
	cursor // Its broker is atSource or atMirror.

	cl       *client.Client
	metadata *sharedMetadata
	onRead   func(bytes int)

	isLocated    bool
	leader       int32
	topicID      kafkaid.ID
	end          int64
	oldEnd       int64 // See comparison.
	emptyFetches int
	split        splitTxns
	halvings     int // How often the fetch size is halved, after failed fetches.
}

func (cur *leaderCursor) reread(ctx context.Context, from int64) readFunc {
	return func(end int64, visit func(batch.Batch)) error {
		for cur.next, cur.ready = from, nil; cur.next < end; cur.ready = nil {
			if err := cur.retry(ctx, cur.fetch); err != nil {
				return err
			}
			for _, b := range cur.ready {
				visit(b)
			}
		}
		return nil
	}
}

// retry calls do until it succeeds or fails for good, and finds the leader again after each error.
func (cur *leaderCursor) retry(ctx context.Context, do func(context.Context) error) error {
	for tries := 0; ; tries++ {
		err := cur.locate(ctx, tries > 0)
		if err == nil {
			err = do(ctx)
		}
		if err == nil {
			return nil
		}
		_, isCode := errors.AsType[*kerr.Error](err)
		isFinal := errors.Is(err, errGarbled) || errors.Is(err, errOtherTopic) || isCode && (!kerr.IsRetriable(err) || errors.Is(err, kerr.UnknownTopicOrPartition) && tries > 2)
		if cur.isLocated = false; isFinal || tries == retries || retry.Sleep(ctx, retryPause) != nil {
			return fmt.Errorf("%s cannot be read: %w", sideNames[cur.broker], err)
		}
	}
}

var errOtherTopic = errors.New("it is another cluster or topic than the one that was copied")

func (cur *leaderCursor) locate(ctx context.Context, hasFailed bool) error {
	if cur.isLocated {
		return nil
	}
	m, err := cur.metadata.read(ctx, cur.cl, cur.Topic, hasFailed)
	if err != nil {
		return err
	}
	for _, t := range m.Topics {
		if t.ErrorCode != 0 {
			return kerr.ErrorForCode(t.ErrorCode)
		}
		hasOtherID := cur.Link.Topic != "" && t.TopicID != (kafkaid.ID{}) && kafkaid.ID(t.TopicID).String() != cur.Link.Topic
		if cur.broker == atSource && (*cmp.Or(m.ClusterID, new("")) != cur.Link.Cluster || hasOtherID) {
			return errOtherTopic
		}
		for _, p := range t.Partitions {
			if p.Partition == cur.Partition && p.Leader >= 0 {
				cur.leader, cur.topicID, cur.isLocated = p.Leader, t.TopicID, true
				return nil
			}
		}
	}
	return kerr.LeaderNotAvailable
}

func (cur *leaderCursor) readBounds(ctx context.Context) error {
	for _, bound := range []struct {
		which int64
		into  *int64
	}{{client.Earliest, &cur.start}, {client.Latest, &cur.end}} {
		resp, err := client.SendToBroker[*kmsg.ListOffsetsResponse](ctx, cur.cl, cur.leader, newListOffsets(cur.Topic, cur.Partition, -1, bound.which))
		if err != nil {
			return err
		}
		if *bound.into, err = listedOffset(resp); err != nil {
			return err
		}
	}
	return nil
}

const maxHalvings = 6

// emptyFetchesForGap is how many empty responses in a row indicate a gap. They give a broker time to load tiered records.
const emptyFetchesForGap = 10

func (cur *leaderCursor) fetch(ctx context.Context) error {
	req, asked := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = cur.Partition, cur.next, fetchBytes>>cur.halvings
	req.MaxBytes, req.MinBytes, req.MaxWaitMillis = asked.PartitionMaxBytes, 1, 500
	req.UnknownTags.Set(tagged.WantLosses, nil) // Other brokers ignore the tag.
	req.Topics = []kmsg.FetchRequestTopic{{Topic: cur.Topic, TopicID: cur.topicID, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	var answer kmsg.Request = req
	if cur.topicID == (kafkaid.ID{}) {
		answer = fetchByName{req}
	}
	began := time.Now()
	resp, err := client.SendToBroker[*kmsg.FetchResponse](ctx, cur.cl, cur.leader, answer)
	if err == nil && time.Since(began) < time.Second {
		cur.halvings = max(cur.halvings-1, 0)
	}
	if err != nil {
		cur.halvings = min(cur.halvings+2, maxHalvings) // The network may be too slow for a fetch of this size.
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 { // A throttled response has no partitions.
		return cmp.Or(kerr.ErrorForCode(resp.ErrorCode), errBehind)
	}
	p := &resp.Topics[0].Partitions[0]
	switch err := kerr.ErrorForCode(p.ErrorCode); {
	case errors.Is(err, kerr.OffsetOutOfRange): // Retention may have deleted the records at the cursor.
		if err := cur.readBounds(ctx); err != nil || cur.start <= cur.next {
			return cmp.Or(err, errBehind)
		}
		cur.next = cur.start
		clear(cur.split.first) // The markers of the open transactions may be deleted too.
		return nil
	case err != nil:
		return err
	case p.PreferredReadReplica >= 0:
		return client.ErrRedirected
	case len(p.RecordBatches) == 0 && p.HighWatermark <= cur.next:
		return errBehind
	case len(p.RecordBatches) == 0 && resp.ThrottleMillis > 0: // The response was throttled. The client waits before its next request.
		return nil
	case len(p.RecordBatches) == 0:
		if cur.emptyFetches++; cur.emptyFetches < emptyFetchesForGap {
			return nil
		}
		mayBeLoading := cur.IsPolicyUnknown && client.MayBeTiered(ctx, cur.cl.Raw.Broker(int(cur.leader)), cur.Topic, cur.Partition, cur.next)
		if cur.emptyFetches = 0; cur.IsWhole || mayBeLoading || cur.broker == atMirror { // A mirror fills its gaps with empty batches, so it never answers empty.
			return fmt.Errorf("it gives no records at offset %d", cur.next)
		}
		cur.next = p.HighWatermark
		return nil
	}
	cur.onRead(len(p.RecordBatches))
	cur.emptyFetches = 0
	return cur.add(p.RecordBatches, p.HighWatermark)
}

// fetchByName limits a fetch to version 12, for a cluster that supports later versions but has no topic ids.
type fetchByName struct{ *kmsg.FetchRequest }

func (fetchByName) MaxVersion() int16 { return 12 }

// add queues the whole batches of a response, and resets the header fields that differ between a mirror and its source.
func (cur *leaderCursor) add(records []byte, highWatermark int64) error {
	before := cur.next
	for b, rest, err := batch.ParseFetched(records); err == nil && b.NextOffset() > cur.next; b, rest, err = batch.ParseFetched(rest) {
		if b.BaseOffset() > cur.next {
			if isConfirmed, err := b.ConfirmOffset(rest, highWatermark); err != nil || !isConfirmed && cur.next > before {
				break
			}
		}
		if b.IsFromOldMessage() {
			cur.oldEnd = b.NextOffset()
		}
		if cur.next = b.NextOffset(); b.CheckCRC() != nil {
			cur.ready = append(cur.ready, b)
		} else if !b.IsFiller() {
			cur.split.step(b)
			b.UnmarkMirrored()
			cur.ready = append(cur.ready, b)
		}
	}
	if cur.next == before {
		return errGarbled
	}
	return nil
}
