package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/plugin/tables/iceberg"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

const (
	fetchBytes = 1 << 20
	// maxTurn is how long one job may convert or merge rows before it lets the job of another table use the CPU.
	maxTurn = 10 * time.Second
	// rowsPerClockCheck is how many rows a job converts before it reads the clock again. The slowest rows take 70 ms each.
	rowsPerClockCheck = 16
	// maxEmptyFetches is how many empty fetch responses in a row a job accepts while it waits for records from tiered storage.
	maxEmptyFetches = 4
	// maxGroups limits the row groups in a Parquet file, so that its footer stays small even if the rows compress extremely well.
	maxGroups = 512
)

// Lag describes how far a table is behind some partitions.
type Lag struct {
	// Offsets counts the unread offsets below the partitions' high watermarks, like the lag of a consumer group.
	Offsets int64
	// Oldest is the timestamp of the oldest record batch that the table has not read. It is zero if that is unknown.
	Oldest time.Time
	// IsUndated means that the age of some partition's unread records could not be read yet, as when they are in tiered storage. The
	// true oldest timestamp may then be earlier than Oldest.
	IsUndated bool
	// Ageless has the table's next offset in each partition for which the age of the unread records is unknown. Such a
	// partition cannot be read, or its next batch has no timestamp or is in an open transaction.
	Ageless []tablestate.End
	// HasWork is false if Append would do nothing.
	HasWork bool
	// Forked lists the partitions whose logs have diverged from the table, unless that is recorded already. Pass them to Keeper.Diverge.
	Forked []checkedread.Leader
	// Confirmed has the table's next offset in each partition whose leader has confirmed that its log matches the table up to there.
	Confirmed []tablestate.End
}

// Poll finds how far the table h lags behind the partitions in s.Leaders. h may be outdated or nil. Poll reads only those partitions.
func (k *Keeper) Poll(ctx context.Context, s *Source, h *plan.Head) (lag Lag, err error) {
	for _, l := range s.Leaders {
		c := newCursor(h, l)
		f, fetchErr := k.reader(s, l).Fetch(ctx, c.To, checkedread.Peek)
		if fetchErr == nil && f.Fork != nil {
			lag.Forked = append(lag.Forked, l)
		} else if fetchErr == nil && (c.From == nil || c.From.Is(h.Ends[l.Partition])) && max(f.Stable, f.Start) >= c.To.Offset {
			// The table's offset counts as confirmed only up to the last stable offset. Beyond it, the log may have lost a transaction marker.
			lag.Confirmed = append(lag.Confirmed, tablestate.End{Partition: l.Partition, Offset: c.To.Offset, LeaderEpoch: l.Epoch})
		}
		if fetchErr == nil && f.Start > c.To.Offset {
			f, fetchErr = k.reader(s, l).FetchAt(ctx, f.Start, checkedread.Peek)
		}
		err = cmp.Or(err, c.explain(fetchErr))
		lag.Offsets += max(f.HighWatermark-max(c.To.Offset, f.Start), 0)
		lag.IsUndated = lag.IsUndated || len(f.Batches) == 0 && f.Stable > max(c.To.Offset, f.Start)
		lag.HasWork = lag.HasWork || fetchErr == nil && (c.From == nil || f.Fork != nil || max(f.Stable, f.Start) > c.To.Offset)
		if len(f.Batches) > 0 && f.Batches[0].MaxTimestamp() >= 0 {
			if at := time.UnixMilli(f.Batches[0].MaxTimestamp()); lag.Oldest.IsZero() || at.Before(lag.Oldest) {
				lag.Oldest = at
			}
		} else if fetchErr != nil || f.HighWatermark > max(c.To.Offset, f.Start) {
			lag.Ageless = append(lag.Ageless, tablestate.End{Partition: l.Partition, Offset: c.To.Offset})
		}
	}
	return lag, err
}

// A cursor is how far an append job has read one partition. The job has made a row for each committed record from From up to To.
type cursor struct {
	checkedread.Leader
	plan.Range

	// target is the offset at which the job stops reading: the last stable offset in its first fetch response. It is -1 until then.
	target       int64
	emptyFetches int
	isDone       bool
	fork         *checkedread.Fork
	unsound      error // Why the job must not commit what it has read from this partition, or nil.
}

func newCursor(h *plan.Head, l checkedread.Leader) *cursor {
	c := &cursor{Leader: l, To: position.End{Epoch: -1, ReadEpoch: max(l.Epoch, 0)}, target: -1}
	if h != nil {
		if end, ok := h.Shared(l.Partition); ok {
			c.From, c.To = &end, end
		}
	}
	return c
}

func (c *cursor) explain(err error) error { return explainRead(c.Partition, c.To.Offset, err) }

func explainRead(partition int32, offset int64, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.KafkaStorageError):
		// Add advice, because a fetch response has only an error code and no explanation.
		err = fmt.Errorf("%w If that stays, run: moldau cluster", err)
	case errors.Is(err, checkedread.ErrCorrupt):
		err = fmt.Errorf("%w; run: moldau cluster scrub", err)
	}
	return blamef(CauseLog, "reading partition %d at offset %d: %w", partition, offset, err)
}

func (c *cursor) hasMoved() bool { return c.To.Offset > cmp.Or(c.From, new(position.End)).Offset }

// hasDiverged reports whether the partition's log differs from what the table has already committed. It is false if the leader has
// only rejected a position that this job reached later, because those rows can still be discarded.
func (c *cursor) hasDiverged() bool { return c.fork != nil && c.From != nil && !c.hasMoved() }

// advance moves the cursor to an offset within a record batch, or to the end of that batch. epoch is the batch's leader epoch.
func (c *cursor) advance(offset int64, epoch int32) {
	c.To = c.To.Advance(offset, epoch)
	c.To.ReadEpoch = c.Epoch
}

// Appended is the result of Append.
type Appended struct {
	Rows, ErrorRows, Bytes int64
	Gaps                   []plan.Gap
	// HasMore means that the table may still lack records that the topic had when the job began. Call Append again.
	HasMore bool
	// Refusal is why the commit was rejected, or nil. Usually another job has committed first, which is harmless unless it repeats.
	Refusal error
}

// Append adds the topic's unread records to its table, as many as fit into one Parquet file. It creates the table if there
// is none. If it cannot read a partition or fetch a schema, it commits the rows that it has, and returns the error.
func (k *Keeper) Append(ctx context.Context, s *Source) (Appended, error) {
	result, err := k.appendUpTo(ctx, s, k.Rules.FileBytes)
	// If the local disk is too full for a temporary file of the full size, try smaller ones. A lagging table could otherwise never catch up.
	for first, part := err, int64(8); errors.Is(err, errSpool) && part <= 64; part *= 8 {
		if result, err = k.appendUpTo(ctx, s, k.Rules.FileBytes/part); err == nil && result.HasMore {
			return result, first // Return the first error, so that the status reports the disk.
		}
	}
	return result, err
}

func (k *Keeper) appendUpTo(ctx context.Context, s *Source, maxBytes int64) (Appended, error) {
	a := &appending{Keeper: k, source: s, maxBytes: maxBytes, spool: k.newSpool()}
	err := a.run(ctx)
	if len(a.sound) > 0 {
		rest := *s
		rest.Leaders = a.sound
		result, restErr := k.appendUpTo(ctx, &rest, maxBytes)
		return result, cmp.Or(restErr, err)
	}
	if isRefusal(err) {
		return Appended{HasMore: true, Refusal: err}, nil
	}
	if errors.Is(err, plan.ErrDiverged) {
		return a.result, ExplainDivergence(s.Topic)
	}
	return a.result, err
}

type appending struct {
	*Keeper
	source *Source
	// maxBytes limits the job's Parquet output. The job ends after the row group that exceeds it.
	maxBytes int64
	id       string
	cursors  []*cursor
	result   Appended

	// began is when the job got its CPU slot. The job ends maxTurn after that.
	began   time.Time
	hasRows bool
	rows    *rowMaker
	spool   *spool
	writer  *datafile.Writer // Nil until the file has a row group.
	files   []spooled
	schema  *columns.Schema // The schema of the last file, which extends those of the earlier files.
	// hasPassedOld is true once the job has restarted its time limit, to make up for the time spent on skipping records that the
	// table already has. That is allowed only once, or each failing partition would extend the limit again.
	hasPassedOld bool
	// emptyFetches counts the consecutive fetches without a batch, across all partitions.
	emptyFetches int
	// stalled is the first error that stopped the reading of a partition. The rows that were read before it are still committed.
	stalled error
	// sound lists the partitions to read again in a new attempt, after a problem in another partition made the job discard its files.
	sound []checkedread.Leader
}

func (a *appending) run(ctx context.Context) error {
	defer a.spool.close()
	h, err := a.open(ctx, a.source)
	if err != nil {
		return err
	}
	if h.Diverged != nil {
		return plan.ErrDiverged
	}
	// Read the schema from the object store first. If the store is down, the job then ends before it has converted any record.
	s, err := a.Columns(ctx, h)
	if err != nil {
		return err
	}
	a.id = h.ID
	for _, l := range a.source.Leaders {
		a.cursors = append(a.cursors, newCursor(h, l))
	}
	if n := uint64(len(a.cursors)); n > 0 { // Start at a random partition, because the file may be full before each has had its turn.
		first := a.Random() % n
		a.cursors = slices.Concat(a.cursors[first:], a.cursors[:first])
	}
	if a.source.IsCold {
		a.awaitRecords(ctx)
	}
	err = a.work(ctx, func() error {
		a.rows = a.newRowMaker(a.source, a.source.Mode, s)
		a.rows.widen, a.rows.use.Idle = a.widen, a.idle
		// Release the buffered rows before giving up the CPU slot, because the slots also limit the memory.
		defer func() { a.rows, a.writer = nil, nil }()
		return a.read(ctx)
	})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(a.cursors, (*cursor).hasDiverged) {
		return a.storeForks(ctx, a.source, a.id, a.cursors)
	}
	if err := a.checkNewEnds(ctx); err != nil {
		return err
	}
	return cmp.Or(a.commitFiles(ctx), a.stalled)
}

func (a *appending) work(ctx context.Context, do func() error) error {
	if a.source.Queue == nil {
		return a.Work(ctx, do)
	}
	return a.source.Queue(ctx, func() error { return a.Work(ctx, do) })
}

// idle runs a function that waits for the schema registry, and lets another job have the CPU slot meanwhile. The slots also
// limit the memory for rows, so idle first writes the job's rows to its file unless they are few.
func (a *appending) idle(wait func()) error {
	if a.Idle == nil {
		wait()
		return nil
	}
	if a.rows.batch.Size() > a.GroupBytes/16 {
		if err := a.writeGroup(); err != nil {
			return err
		}
		a.rows.batch.Reset()
	}
	a.Idle(wait)
	return nil
}

// awaitRecords waits until tiered storage delivers the next records. It runs before the job takes a CPU slot, so that the wait does
// not block other tables. It returns as soon as one wait succeeds, because that shows that tiered storage works. Otherwise it marks
// the partitions without records as done, so that the job skips them.
func (a *appending) awaitRecords(ctx context.Context) {
	isEmpty := func(c *cursor, maxBytes int32) bool {
		f, err := a.reader(a.source, c.Leader).FetchByEpoch(ctx, c.To, maxBytes)
		return err == nil && f.Fork == nil && f.HoldsBack(c.To.Offset)
	}
	waits := 0
	for _, c := range a.cursors {
		if !isEmpty(c, checkedread.Peek) {
			continue
		}
		for ; waits < maxEmptyFetches; waits++ {
			if !isEmpty(c, fetchBytes) {
				return
			}
		}
		a.stalled, c.isDone = cmp.Or(a.stalled, c.explain(checkedread.ErrNoRecords)), true
	}
}

// checkNewEnds makes sure that the next job can continue from the position that this job has reached in each partition. If not, it
// returns an error, and sets a.sound to the unaffected partitions.
//
// For example, the leader rejects a position whose last batch has a corrupt leader epoch. If the job committed it anyway, the table
// would stop as diverged, and each `moldau tables resume` would add the same rows again.
func (a *appending) checkNewEnds(ctx context.Context) (problem error) {
	var sound []checkedread.Leader
	for _, c := range a.cursors {
		// Ask the leader only about a position with an older epoch, because it always accepts its own.
		if c.fork == nil && c.hasMoved() && c.To.Epoch >= 0 && c.To.Epoch != c.Epoch {
			// If this extra check fails, ignore the error, so that the rows that were read can still be committed.
			if f, err := a.reader(a.source, c.Leader).Fetch(ctx, c.To, checkedread.Peek); err == nil {
				c.fork = f.Fork
			}
		}
		if c.fork != nil {
			c.unsound = c.explain(fmt.Errorf("the leader denies what it has just sent, with the leader epoch %d; if that stays, run: moldau cluster scrub %s", c.To.Epoch, a.source.Topic))
		}
		if problem = cmp.Or(problem, c.unsound); c.unsound == nil {
			sound = append(sound, c.Leader)
		}
	}
	if problem != nil {
		a.sound = sound
	}
	return problem
}

// read converts records to rows. It takes one fetch from each partition in turn, so that a file has rows of about the same time.
func (a *appending) read(ctx context.Context) error {
	a.began = a.Now()
	for isOpen := true; isOpen; {
		isOpen = false
		for _, c := range a.cursors {
			if c.isDone {
				continue
			}
			err := cmp.Or(ctx.Err(), a.checkTurn())
			if err == nil {
				err = a.readOnce(ctx, c)
			}
			switch cause := CauseOf(err); {
			case errors.Is(err, errTurnIsOver):
				a.result.HasMore = true
				return a.closeFile()
			case cause == CauseLog || cause == CauseRegistry:
				a.stalled, c.isDone = cmp.Or(a.stalled, err), true
			case err != nil:
				return err
			}
			isOpen = isOpen || !c.isDone
		}
	}
	return a.closeFile()
}

var errTurnIsOver = errors.New("the job has had its turn")

func (a *appending) checkTurn() error {
	if a.spool.size >= a.maxBytes || a.Now().Sub(a.began) > maxTurn {
		return errTurnIsOver
	}
	return nil
}

func (a *appending) readOnce(ctx context.Context, c *cursor) error {
	// If the table has already read from a later leader, this one was replaced. It may have records that the partition has lost.
	if 0 <= c.Epoch && c.Epoch < c.To.ReadEpoch {
		return c.explain(fmt.Errorf("this broker leads it in the epoch %d, and the table has read the epoch %d; is the broker isolated from the controller?", c.Epoch, c.To.ReadEpoch))
	}
	r := a.reader(a.source, c.Leader)
	if a.emptyFetches >= maxEmptyFetches { // Stop waiting for tiered storage, because other tables need the processor.
		if f, err := r.FetchByEpoch(ctx, c.To, checkedread.Peek); err == nil && f.Fork == nil && len(f.Batches) == 0 && c.To.Offset < f.Stable {
			return c.explain(checkedread.ErrNoRecords)
		}
	}
	f, err := r.Fetch(ctx, c.To, fetchBytes)
	switch {
	case err != nil:
		return c.explain(err)
	case f.Fork != nil:
		c.fork, c.isDone = f.Fork, true
		return nil
	// End the job if the topic's settings have changed. Check after the fetch, because the fetched records may be newer than the change.
	case a.source.Newest != nil && !a.source.makesSameRows(a.source.Newest()):
		return errTurnIsOver
	case f.Start > c.To.Offset:
		c.Gaps = append(c.Gaps, plan.Gap{Partition: c.Partition, Start: c.To.Offset, End: f.Start})
		c.To = c.To.Skip(f.Start)
		c.To.ReadEpoch = c.Epoch
		return nil
	case c.target < 0:
		c.target = f.Stable
		if len(f.Batches) > 0 {
			a.learnSourceEnd(ctx, c)
		}
	}
	compacted := position.CompactedRange{First: f.FindCompacted(c.To.Offset, math.MaxInt64)}
	if compacted.First < math.MaxInt64 {
		if compacted, err = r.NewCompactedRange(ctx, compacted.First, &f); err != nil {
			return c.explain(err)
		}
	}
	a.rows.use.Partition, a.rows.use.Stable = c.Partition, f.Stable
	a.rows.use.LeaderEpoch = c.Leader.Epoch
	// Ask the registry again for schema ids that it did not know, because these newer records may use a schema registered since.
	a.rows.converter.ForgetRejected()
	// Update the position's other fields in a deferred call, because the job may return after any record.
	defer func(from position.End) {
		c.To.Open = f.Advance(c.To.Open, from.Offset, c.To.Offset, c.Epoch)
		if compacted.First < c.To.Offset {
			c.To = c.To.WithCompacted(compacted)
		}
		if a.source.IsMirror && c.To.Offset > from.Offset {
			c.To = c.To.WithSums(from, f.Batches)
		}
		for _, g := range f.Lost {
			if g.End <= c.To.Offset {
				c.Gaps = append(c.Gaps, plan.Gap{Partition: c.Partition, Start: g.Start, End: g.End})
			}
		}
	}(c.To)
	for _, b := range f.Batches {
		if err := a.readBatch(ctx, c, &f, b); err != nil {
			return err
		}
		if b.IsControl() || b.IsAborted { // Markers and aborted records never get a row, so only the offsets before them can be a gap.
			c.noteCompacted(&f, b.BaseOffset(), a.source.IsMirror)
		} else {
			c.noteCompacted(&f, b.NextOffset(), a.source.IsMirror)
		}
		c.advance(b.NextOffset(), b.LeaderEpoch())
		// Check the job's time and size limits here, because readBatch never stops inside a batch with wrong offsets.
		if err := a.checkTurn(); err != nil && a.hasRows && b.HasWrongOffsets() {
			return err
		}
	}
	if c.isDone = c.To.Offset >= c.target; len(f.Batches) > 0 {
		a.emptyFetches, c.emptyFetches = 0, 0
	} else if !c.isDone {
		a.emptyFetches++
		if c.emptyFetches++; c.emptyFetches == maxEmptyFetches {
			return c.explain(checkedread.ErrNoRecords)
		}
	}
	return nil
}

// readBatch converts the records of a batch to rows. It may stop in the middle of the batch when the job's time or size limit is
// reached. The exception is a batch whose records have wrong offsets (see client.FetchedBatch.HasWrongOffsets), because the next job
// could not find the place to continue.
func (a *appending) readBatch(ctx context.Context, c *cursor, f *checkedread.Response, b client.FetchedBatch) error {
	from, isIndivisible := c.To.Offset, b.HasWrongOffsets()
	if isIndivisible {
		if err := eachRecord(b, c.Partition, from, func(r *columns.Record) error { return a.rows.prepare(ctx, r) }); err != nil {
			return err
		}
	}
	checkTurn := func() error {
		if isIndivisible {
			return nil
		}
		return a.checkTurn()
	}
	err := eachRecord(b, c.Partition, from, func(r *columns.Record) error {
		// Restart the job's time limit, because skipping the records of a large batch that are already rows may have used it up.
		if !a.hasRows && !a.hasPassedOld && b.BaseOffset() < c.To.Offset {
			a.began, a.hasPassedOld = a.Now(), true
		}
		if err := a.rows.add(ctx, r); err != nil {
			return err
		}
		a.hasRows = true
		c.Losses.Add(a.rows.converter.Losses())
		c.noteCompacted(f, r.Offset, a.source.IsMirror)
		c.advance(r.Offset+1, b.LeaderEpoch())
		if a.rows.batch.Used() >= min(a.GroupBytes, int(a.maxBytes)) {
			return cmp.Or(ctx.Err(), a.writeGroup(), checkTurn())
		}
		// Check the job's limits even inside a batch, because it may have a million records that need the registry or decode slowly.
		if a.rows.hasWaited || a.rows.batch.Len()%rowsPerClockCheck == 0 {
			return cmp.Or(ctx.Err(), checkTurn())
		}
		return nil
	})
	if CauseOf(err) == CauseRegistry && c.To.Offset > from && isIndivisible {
		// The job has stopped inside a batch where it cannot continue later.
		// That happens if the batch uses more schemas than the converter caches.
		c.unsound = err
	}
	return err
}

func (a *appending) writeGroup() error {
	b := a.rows.batch
	if b.Len() == 0 {
		return nil
	}
	if a.writer == nil {
		a.writer, a.schema = datafile.NewWriter(a.spool, b.Schema()), b.Schema()
	}
	err := a.writer.Write(b)
	// Free large buffers. Each row group may fill a different column, so the kept buffers would otherwise add up.
	if b.Clear(); b.Size() > 2*a.GroupBytes {
		b.Reset()
	}
	if err == nil && (a.writer.Groups() == maxGroups || a.writer.HasFullFooter()) {
		return a.endWriter()
	}
	return err
}

func (a *appending) endWriter() error {
	if a.writer == nil {
		return nil
	}
	info, err := a.writer.Close()
	a.files, a.writer = append(a.files, a.spool.endFile(info)), nil
	return err
}

func (a *appending) closeFile() error {
	if err := a.writeGroup(); err != nil {
		return err
	}
	return a.endWriter()
}

// widen commits a table schema with more columns before any row uses it, so that all brokers give a new column the same id.
func (a *appending) widen(ctx context.Context, wider *columns.Schema) error {
	var current *iceberg.Metadata
	_, err := a.commit(ctx, a.id, func(t *plan.Table, m plan.Moment) (*plan.Commit, error) {
		if err := checkDescent(t, a.rows.batch.Schema()); errors.Is(err, plan.ErrTaken) {
			return nil, blamef(CauseJournal, "the table has lost the schema %d", a.rows.batch.Schema().ID)
		} else if err != nil {
			return nil, err
		}
		current = t.Content
		return t.Widen(toIceberg(wider), wider.LastColumnID(), m)
	})
	if errors.Is(err, plan.ErrTaken) {
		if wider, err = columnsOf(current); err == nil && wider.ID <= a.rows.batch.Schema().ID {
			err = blamef(CauseJournal, "the table has gone back to the schema %d", wider.ID)
		}
	}
	// A failure to write version-hint.text does not matter yet, because the commit of the rows writes it again.
	if err != nil && !errors.Is(err, ErrNotPublished) {
		return err
	}
	// Finish the current Parquet file, because all rows of a file must have the same schema.
	if err := a.endWriter(); err != nil {
		return err
	}
	if err := a.rows.batch.Widen(wider); !errors.Is(err, columns.ErrTooLarge) {
		return err
	}
	if err := a.closeFile(); err != nil {
		return err
	}
	return a.rows.batch.Widen(wider)
}

// checkDescent returns plan.ErrTaken unless the table's schema equals or extends ofFiles, the schema of the Parquet files to commit.
// If the cluster has lost the commit that introduced the files' schema, the table may use the same column ids for other columns.
func checkDescent(t *plan.Table, ofFiles *columns.Schema) error {
	current, err := columnsOf(t.Content)
	if err == nil && columns.NewBatch(ofFiles).Widen(current) != nil {
		return plan.ErrTaken
	}
	return err
}

func (a *appending) commitFiles(ctx context.Context) error {
	ranges, result := map[int32]plan.Range{}, a.result
	for _, c := range a.cursors {
		if c.From == nil && c.target >= 0 || c.hasMoved() {
			ranges[c.Partition], result.Gaps = c.Range, append(result.Gaps, c.Gaps...)
		}
	}
	if len(ranges) == 0 {
		return nil
	}
	// Read the table's newest state. The files' names include its serial number, and a commit rejects a file whose number is too old.
	h, err := a.head(ctx, a.id)
	if err != nil {
		return err
	}
	if err := h.CheckAppend(ranges, nil); err != nil {
		return err
	}
	var files []iceberg.DataFile
	for _, f := range a.files {
		file, err := a.upload(ctx, h, f, plan.Origin{Born: a.now()})
		if err != nil {
			return fmt.Errorf("uploading a file: %w", err)
		}
		files = append(files, file)
		result.Rows, result.ErrorRows, result.Bytes = result.Rows+f.info.Rows, result.ErrorRows+f.info.ErrorRows, result.Bytes+f.Size
	}
	c, err := a.commit(ctx, a.id, func(t *plan.Table, m plan.Moment) (*plan.Commit, error) {
		if len(files) > 0 {
			if err := checkDescent(t, a.schema); err != nil {
				return nil, err
			}
		}
		m.Settings = a.source.settings()
		return t.Append(ranges, files, a.source.Mode, m)
	})
	if c != nil {
		a.result = result
	}
	return err
}
