package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// This file schedules the fetches of all partitions, finds their leaders and retries. It does not use the client's
// consumer, which does not report its position in a partition that ends with aborted or compacted records.

const (
	fetchBytes     = 8 << 20
	partitionBytes = 2 << 20
	// peekBytes limits the first fetch of a search for one record or batch. It is small because the first batch usually has the answer.
	peekBytes = 128 << 10
	fetchWait = 500 * time.Millisecond
)

// fetch yields the records of all partitions in chunks, from [Partition.Next] to [Partition.End], and reads one chunk ahead. An error ends
// the sequence. The partitions take turns, because retention could delete the oldest records of a partition that had to wait for all others.
func fetch(ctx context.Context, cl *client.Client, s *State) iter.Seq2[chunk, error] {
	return func(yield func(chunk, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		chunks := make(chan chunk, 1)
		f := newFetcher(cl, s)
		for _, p := range s.Partitions {
			f.left = append(f.left, &cursor{at: p, tracksCompacted: true, maxBytes: partitionBytes})
		}
		f.use = func(_ *cursor, c chunk) error {
			select {
			case chunks <- c:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		var err error
		go func() {
			defer close(chunks)
			if err = f.checkAfterConnect(ctx, f.left); err == nil { // Check even the partitions that have nothing left to read.
				err = f.run(ctx)
			}
		}()
		isWanted := true
		for c := range chunks {
			if isWanted = isWanted && yield(c, nil); !isWanted {
				cancel()
			}
		}
		if cancel(); isWanted && err != nil {
			yield(chunk{}, err)
		}
	}
}

type fetcher struct {
	cl             *client.Client
	topic, topicID string
	isUncommitted  bool // Chunks also have the records of open and aborted transactions.
	// use receives each chunk that a cursor has passed. It may lower the cursor's end to stop reading that partition. Its errors are final.
	use func(*cursor, chunk) error

	id      kafkaid.ID
	left    []*cursor // The partitions that were served longest ago come first.
	moves   int       // How often a cursor has moved.
	movedAt time.Time // When a cursor last moved, or a leader last reported that it has no records.
}

func newFetcher(cl *client.Client, s *State) *fetcher {
	return &fetcher{cl: cl, topic: s.Topic, topicID: s.TopicID}
}

type cursor struct {
	at          Partition // How far the cursor has read, and where it stops.
	reader      *cursor   // For a cursor that only checks the last batch: the cursor that has read that batch.
	connects    int64     // The client's count of connections when at.Batch was last compared.
	maxBytes    int32
	leader      int32
	leaderEpoch int32     // From the metadata. Each fetch names it, and so fails if it is outdated.
	emptySince  time.Time // Since when the leader has sent no records for no known reason, or zero.
	lastMove    int       // The value of fetcher.moves when the cursor last moved.

	tracksCompacted bool // The cursor records the compacted ranges that it passes.
	skipsCompacted  bool // Assume that compaction has also removed records before the cursor.
}

func (c *cursor) position() position.End {
	at := position.End{Offset: c.at.Next, Epoch: c.at.Epoch, Open: c.at.Open, Compacted: []position.CompactedRange{c.at.Compacted}}
	if c.at.ReadEpoch != nil {
		at.ReadEpoch = *c.at.ReadEpoch
	} else if c.at.Epoch < 0 { // Nothing tells which truncations came after the read, so take none of them.
		at.ReadEpoch = c.leaderEpoch
	}
	return at
}

// finalError wraps an error that a retry cannot fix.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

func (f *fetcher) run(ctx context.Context) error {
	f.movedAt = time.Now()
	var trouble error
	for round, idle := 0, 0; ; round++ {
		if f.left = slices.DeleteFunc(f.left, func(c *cursor) bool { return c.at.Next >= c.at.End }); len(f.left) == 0 {
			return nil
		}
		if idle > 0 && time.Since(f.movedAt) > f.cl.Timeout {
			c := f.left[0]
			return fmt.Errorf("partition %d stays at offset %d of %d: %w", c.at.Partition, c.at.Next, c.at.End, cmp.Or(trouble, errors.New("its leader sends no records")))
		}
		if idle > 0 {
			_ = retry.Sleep(ctx, pause(idle)) // The round notices the end of ctx.
		}
		movesBefore := f.moves
		trouble = f.fetchRound(ctx, round == 0 || trouble != nil, idle > 0)
		if _, isFinal := errors.AsType[finalError](trouble); ctx.Err() != nil || isFinal {
			return cmp.Or(ctx.Err(), trouble)
		}
		slices.SortStableFunc(f.left, func(a, b *cursor) int { return cmp.Compare(a.lastMove, b.lastMove) })
		if idle++; f.moves > movesBefore {
			idle = 0
		}
	}
}

// fetchRound sends one Fetch request to each leader for all its unfinished partitions, or one request for each partition if oneByOne is set. If
// findLeaders is set, it looks up the leaders first. It returns the first error, but only a finalError or the end of ctx skips the other requests.
func (f *fetcher) fetchRound(ctx context.Context, findLeaders, oneByOne bool) (trouble error) {
	if findLeaders {
		if err := f.findLeaders(ctx); err != nil {
			return err
		}
	}
	var requests [][]*cursor
	byLeader := map[int32]int{}
	for _, c := range f.left {
		if i, ok := byLeader[c.leader]; ok && !oneByOne {
			requests[i] = append(requests[i], c)
		} else {
			byLeader[c.leader], requests = len(requests), append(requests, []*cursor{c})
		}
	}
	for _, cursors := range requests {
		err := f.fetchFrom(ctx, cursors)
		if _, isFinal := errors.AsType[finalError](err); isFinal || ctx.Err() != nil {
			return err
		}
		trouble = cmp.Or(trouble, err)
	}
	return trouble
}

// findTopic asks a broker for the cluster id and the topic's metadata. It never uses the client's cache.
func findTopic(ctx context.Context, cl *client.Client, broker int32, name string) (cluster string, _ *kmsg.MetadataResponseTopic, _ error) {
	resp, err := cl.ReadMetadata(ctx, broker, []string{name})
	switch {
	case err != nil:
		return "", nil, err
	case len(resp.Topics) != 1 || resp.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code:
		return "", nil, ErrNoTopic
	}
	return *cmp.Or(resp.ClusterID, new("")), &resp.Topics[0], kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

var errMadeAgain = finalError{errors.New("the topic was deleted and made again")}

func (f *fetcher) findLeaders(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, f.cl.Timeout)
	defer cancel()
	_, topic, err := findTopic(ctx, f.cl, client.AnyBroker, f.topic)
	if err != nil {
		return err
	}
	if f.id = topic.TopicID; kadm.TopicID(f.id).String() != f.topicID {
		return errMadeAgain
	}
	partitions := map[int32]kmsg.MetadataResponseTopicPartition{}
	for _, p := range topic.Partitions {
		partitions[p.Partition] = p
	}
	for _, c := range f.left {
		p, ok := partitions[c.at.Partition]
		if c.leader != p.Leader || c.leaderEpoch != p.LeaderEpoch {
			c.connects = -1 // Compare the last batch again, because no leader can check the epoch of old messages.
		}
		if c.leader, c.leaderEpoch = p.Leader, p.LeaderEpoch; !ok {
			c.leader = -1
		}
	}
	return nil
}

func (f *fetcher) fetchFrom(ctx context.Context, cursors []*cursor) (trouble error) {
	if cursors[0].leader < 0 {
		return kerr.LeaderNotAvailable
	}
	parts := make([]checkedread.Part, len(cursors))
	for i, c := range cursors {
		parts[i] = checkedread.Part{Partition: f.partitionOf(c), Offset: c.at.Next, LastEpoch: c.at.Epoch, MaxBytes: c.maxBytes, IsUncommitted: f.isUncommitted}
	}
	all, err := checkedread.Through(f.cl).FetchAll(ctx, parts, fetchBytes, fetchWait)
	if err == nil {
		err = f.checkResponse(ctx, cursors, all)
	}
	if err != nil {
		return err
	}
	for i, c := range cursors {
		// An empty result says nothing about the log if other partitions may have filled the response, or if a quota has throttled it.
		err := f.take(ctx, c, all.Parts[i], len(cursors) == 1 && !all.IsThrottled)
		if errors.Is(err, checkedread.ErrCorrupt) || errors.Is(err, kerr.TopicAuthorizationFailed) {
			err = finalError{err}
		}
		if _, isFinal := errors.AsType[finalError](err); isFinal || ctx.Err() != nil {
			return fmt.Errorf("reading partition %d at offset %d: %w", c.at.Partition, c.at.Next, cmp.Or(err, ctx.Err()))
		}
		trouble = cmp.Or(trouble, err)
	}
	return trouble
}

func (f *fetcher) partitionOf(c *cursor) checkedread.Partition {
	return checkedread.Partition{Topic: f.topic, TopicID: f.id, Partition: c.at.Partition, Broker: c.leader, Epoch: c.leaderEpoch}
}

// checkResponse fails if the records may come from a recreated topic of the same name, or from a log that has replaced the last batch read.
func (f *fetcher) checkResponse(ctx context.Context, cursors []*cursor, all checkedread.Results) error {
	var served []*cursor
	for i, c := range cursors {
		if len(all.Parts[i].Batches) > 0 {
			served = append(served, c)
		}
	}
	if !all.IsByName || len(served) == 0 {
		return f.checkAfterConnect(ctx, served)
	}
	// This Fetch version names the topic without its id, so the records may come from a recreated topic. Neither the leader epoch nor
	// a reconnect would reveal that. So compare the topic id in the metadata, or the last exported batches if the topic has no id.
	if f.id == (kafkaid.ID{}) {
		return f.checkLastBatches(ctx, served)
	}
	switch _, topic, err := findTopic(ctx, f.cl, served[0].leader, f.topic); {
	case err != nil:
		return err
	case topic.TopicID != f.id:
		return errMadeAgain
	}
	return f.checkAfterConnect(ctx, served)
}

// take turns one partition's fetch result into a chunk, passes it to f.use, and advances the cursor. isComplete means that
// neither a quota nor another partition in the request can have made the leader leave records out.
func (f *fetcher) take(ctx context.Context, c *cursor, p checkedread.Result, isComplete bool) error {
	out := chunk{Response: p.Response, before: c.at, leaderEpoch: c.leaderEpoch, from: c.at.Next, next: c.at.Next}
	readable := p.Stable
	if f.isUncommitted {
		readable = p.HighWatermark
	}
	switch err, fork := p.Err, p.FindTruncated(c.position()); {
	case fork != nil:
		return explainFork(min(fork.End, c.at.Next))
	case errors.Is(err, kerr.OffsetOutOfRange):
		start, err := checkedread.Through(f.cl).ListOffset(ctx, f.partitionOf(c), client.Earliest)
		if err != nil {
			return err
		}
		if c.at.FollowsGap && start < c.at.Next {
			return f.explainLowerStart(ctx, c)
		}
		if out.Start, out.next, out.gapEnd, out.gap = start, start, start, ErrGap; out.next <= c.at.Next {
			return cmp.Or(f.checkEnd(ctx, c), errors.New("its leader does not have that offset; the cluster may have lost records"))
		}
	case errors.Is(err, checkedread.ErrOmitted):
	case errors.Is(err, io.ErrUnexpectedEOF): // Only the first partition of a response is sure to get a whole batch.
	case err != nil:
		return err
	case c.at.FollowsGap && p.Start < c.at.Next:
		return f.explainLowerStart(ctx, c)
	case len(p.Batches) > 0:
		out.trim(c.at.End)
		mayHideLoss := p.IsForeign || c.leaderEpoch < c.position().NewestEpoch() // A lower epoch means that the disks were rolled back.
		out.isUnproven = mayHideLoss && !p.IsUnchecked && c.at.Epoch >= 0 && p.Start == c.at.Next && p.Batches[0].LeaderEpoch() != c.at.Epoch
	case readable < c.at.End:
		return cmp.Or(f.checkEnd(ctx, c), fmt.Errorf("its leader has records only up to offset %d; the cluster may have lost records", readable))
	case isComplete && !f.mayBeTiered(ctx, c):
		// Compaction may have removed the last records, but no response proves that. So report ErrUnsent if none arrive within the timeout.
		if c.emptySince = cmp.Or(c.emptySince, time.Now()); time.Since(c.emptySince) <= f.cl.Timeout {
			f.movedAt = time.Now()
		} else {
			out.next, out.gapEnd, out.gap = c.at.End, c.at.End, ErrUnsent
		}
	}
	if out.next = min(out.next, c.at.End); out.next <= c.at.Next {
		return nil
	}
	if err := f.check(ctx, c, &out); err != nil {
		return err
	}
	f.moves, f.movedAt = f.moves+1, time.Now()
	c.at, c.maxBytes, c.lastMove, c.emptySince = out.stateAt(out.next), partitionBytes, f.moves, time.Time{}
	return f.use(c, out)
}

func (f *fetcher) mayBeTiered(ctx context.Context, c *cursor) bool {
	ctx, cancel := context.WithTimeout(ctx, f.cl.Timeout)
	defer cancel()
	return client.MayBeTiered(ctx, f.cl.Raw.Broker(int(c.leader)), f.topic, c.at.Partition, c.at.Next)
}
