// Package export writes the records of a topic as Parquet files, for `moldau export`.
//
// An export first chooses a range of offsets for each partition. It then reads all partitions with read_committed, and uploads
// one file after the other to its destination (place in the code): a directory, or a folder in a bucket. After each file it
// commits by overwriting its note, a JSON object that lists the files and each partition's next offset.
//
// The listed files contain each committed record from a partition's start offset to its next offset exactly once, except for the
// missing offsets that [State.Gaps] lists. Package checkedread notices if the log has replaced records that were read. Each file
// has a new random name, and a file that no note lists is deleted. _SUCCESS is written last, when the destination holds exactly
// the listed files. Each run of the command writes only its own note, and stops if it finds the note of a later run (claim.go).
//
// So a run may die at any moment, and the next run continues. Start reading at [Run].
package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/rows/datafile"
	"github.com/moldau-broker/moldau/internal/rows/scratch"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

const (
	// maxGroupBytes is the memory that rows may take before they are written as a Parquet row group. That is about 60,000 rows of 200 bytes.
	maxGroupBytes = 16 << 20
	// maxGroups limits the row groups in a file, so that the footer stays small even if the rows compress extremely well.
	maxGroups = 100
	// An export gives up if it cannot decode any of the first probeRows record values.
	probeRows = 100
)

// The command `moldau export` recognizes these errors and explains them, mostly by naming a flag that helps.
var (
	ErrNoTopic   = errors.New("the topic does not exist")
	ErrGap       = errors.New("records were deleted before the export could read them")
	ErrLost      = errors.New("the cluster has lost records, most likely through disk corruption")
	ErrUnsent    = errors.New("the leader sends no records, most likely because compaction has removed them")
	ErrUndecoded = errors.New("none of the first values can be decoded")
	ErrDenied    = errors.New("a record names a schema that this user may not read")
	ErrRegistry  = errors.New("the schema registry cannot be used")
)

// Moment is one bound of a time range. The zero value is no bound.
type Moment struct {
	Text string    `json:"text"` // As the user wrote it. An age such as 1h identifies the export, although its Time differs in each run.
	Time time.Time `json:"time"`
}

// Options says what to export, and where to.
type Options struct {
	Topic       string
	From, Until Moment
	// After is the destination of a finished export, or nil. If set, this export begins at that export's end offsets, and From must be zero.
	After objectstore.Store
	Mode  columns.Mode
	// SchemaContext is the schema registry context in which the records' schema ids are looked up, or empty; see serde.FetchSchema.
	SchemaContext string
	// KeepUndecoded lets the export continue even if it can decode none of the first record values. Otherwise Run returns [ErrUndecoded].
	KeepUndecoded bool
	// AllowGaps lets the export skip missing records and list them in [State.Gaps]. Otherwise Run returns [ErrGap], [ErrLost] or [ErrUnsent].
	AllowGaps bool
	// AllowDenied writes error rows for records whose schema the user may not read. Otherwise they cause [ErrDenied].
	AllowDenied bool
	FileBytes   int64 // A file ends with the row group that passes this size.

	Cluster  *client.Client // Its Timeout also says how long the registry and the store may fail.
	Registry *schemas.Client
	Store    objectstore.Store

	// Run calls Warn and Progress on the goroutine that called Run. A warning may contain text from a record or from the schema registry.
	Warn     func(text string)
	Progress func(done, total int64) // Both count offsets.
}

// Run exports the topic, or resumes the unfinished export at the destination, and returns the state that it has written to
// _SUCCESS. If ctx ends or the cluster fails, Run saves the rows that it has read before it returns the error.
func Run(ctx context.Context, o Options) (*State, error) {
	e := &exporter{Options: o, place: &place{store: o.Store, patience: o.Cluster.Timeout}, converter: columns.NewConverter(o.Mode), warned: map[string]bool{}}
	if err := e.begin(ctx); err != nil || !e.state.Finished.IsZero() {
		return e.state, err
	}
	e.warnOfForeignIDs(ctx)
	defer e.closeFile()
	defer e.warnOfLateUploads()
	e.batch, e.isProbing = columns.NewBatch(e.state.Schema), !o.KeepUndecoded && len(e.state.Files) == 0

	// Let uploads continue for one client timeout after ctx ends, so that the next run need not read their rows again.
	saveCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		_ = retry.Sleep(saveCtx, o.Cluster.Timeout)
		cancel()
	})()
	stopped, err := e.copyRecords(ctx, saveCtx)
	if errors.Is(stopped, errForked) && err == nil { // No run will continue after a fork, so the pending rows need not be saved.
		e.state.Fork = stopped.Error()
		return nil, errors.Join(stopped, e.place.commit(saveCtx, e.state, ""))
	}
	if err == nil && stopped == nil {
		err = e.checkProbe(ctx, 1)
	}
	// Commit nothing if values were read and none could be decoded, so that the next run reads them again and can fail with ErrUndecoded.
	if err == nil && (!e.isProbing || e.values == 0) && e.mayStore() {
		err = e.commitFile(saveCtx, stopped == nil && len(e.state.Files) == 0)
	}
	if err = errors.Join(stopped, err); err != nil {
		return nil, err
	}
	e.warnOfReplacedRecords(ctx)
	e.warnOfRemovedTombstones(ctx)
	e.warnOfMovedEnds(ctx)
	return e.state, e.finish(ctx)
}

// exporter is one call of [Run]. After an error of the object store or of the temporary file, it must commit nothing more.
type exporter struct {
	Options

	place *place
	// state is ahead of the state stored at the destination, because its offsets include the rows that are still in file and batch.
	state     *State
	reading   *chunk // The chunk whose records are being added, or nil.
	converter *columns.Converter
	batch     *columns.Batch
	file      *scratch.File // Nil until the batch is first written.
	writer    *datafile.Writer
	// hasUnlistedFiles means that a commit was postponed (see mayStore), so the stored state may not list all uploaded Parquet files.
	hasUnlistedFiles bool

	// readSince is the time after which the topic may have got tombstones for keys that are already exported; see warnOfRemovedTombstones.
	readSince time.Time
	warned    map[string]bool

	isProbing  bool // No value was decoded yet.
	values     int  // Counted while isProbing.
	firstError string
}

// begin takes the destination over from any earlier run, and then starts a new export or resumes the one that is stored there.
func (e *exporter) begin(ctx context.Context) error {
	wanted, err := describe(ctx, e.Options)
	if err != nil {
		return err
	}
	previous, err := e.readPrevious(ctx, wanted)
	if err != nil {
		return err
	}
	// Read the stored state before claim writes to the destination, so that a rejected run changes nothing. The state is read again
	// after claim, because an earlier run may commit until then.
	err = e.open(ctx, wanted)
	hasRanges := e.state == nil
	switch {
	case err != nil:
		return err
	case e.isFinished():
		return e.checkFinished(ctx)
	case hasRanges:
		if err := wanted.findRanges(ctx, e.Cluster, previous, e.Warn); errors.Is(err, errForked) {
			wanted.Fork, wanted.Partitions = err.Error(), nil // Store the fork, because the log may grow and hide it from a later run.
		} else if err != nil {
			return err
		}
	}
	if err := e.place.claim(ctx); err != nil {
		return err
	}
	if err = e.open(ctx, wanted); err == nil && e.state == nil && !hasRanges {
		err = errTakenOver
	}
	switch {
	case err != nil:
		return errors.Join(err, e.place.withdraw(ctx))
	case e.isFinished():
		return errors.Join(e.place.withdraw(ctx), e.checkFinished(ctx))
	case e.state == nil:
		e.state = wanted
	default:
		e.Warn(fmt.Sprintf("resuming the export of %s, which has %d rows", e.state.Begun.Format(time.RFC3339), e.state.Rows))
	}
	if e.state.Fork = wanted.Fork; wanted.Fork != "" {
		return errors.Join(errors.New(wanted.Fork), e.place.commit(ctx, e.state, ""))
	}
	if e.readSince = e.state.Begun; previous != nil {
		e.readSince = cmp.Or(previous.LacksSince, previous.Begun)
	}
	if err := e.place.commit(ctx, e.state, ""); err != nil {
		return err
	}
	if err := e.place.tidy(ctx, e.state); err != nil {
		return err
	}
	if err := e.checkFiles(ctx); err != nil {
		return cmp.Or(e.place.checkClaim(ctx), err) // A later run may have replaced the file.
	}
	return nil
}

// open loads e.state from the destination, or sets it to nil if that is empty. It fails if the stored export is not the wanted one.
func (e *exporter) open(ctx context.Context, wanted *State) (err error) {
	if e.state, err = e.place.open(ctx); e.state != nil && e.state.differsFrom(wanted) != "" {
		return fmt.Errorf("the place holds another export (%s); choose an empty place", e.state.differsFrom(wanted))
	}
	if e.state != nil && e.state.Fork != "" {
		return errors.New("an earlier run failed permanently: " + e.state.Fork)
	}
	if e.state != nil {
		e.state.Context = wanted.Context
	}
	return err
}

func (e *exporter) isFinished() bool { return e.state != nil && !e.state.Finished.IsZero() }

func (e *exporter) checkFinished(ctx context.Context) error {
	e.Warn("this export was finished at " + e.state.Finished.Format(time.RFC3339) + ", and nothing is added to it; for newer records, use --after and an empty place")
	left, err := e.place.findLeftovers(ctx, e.state)
	for _, key := range left {
		if isPartName(key) {
			e.Warn("deleting " + key + ", which an earlier run has added after the end; whoever has loaded the files since then has its rows twice")
			err = errors.Join(err, e.place.delete(ctx, key))
		}
	}
	if err != nil {
		return err
	}
	return e.checkFiles(ctx)
}

// readPrevious returns the state of the export that --after names, or nil without that flag. It copies that export's id to
// wanted.After. It also copies the registry context unless wanted has one, and the table schema if both exports have the same mode.
func (e *exporter) readPrevious(ctx context.Context, wanted *State) (*State, error) {
	if e.After == nil {
		return nil, nil
	}
	previous, err := (&place{store: e.After, patience: e.place.patience}).read(ctx, successKey)
	switch {
	case err != nil:
		return nil, fmt.Errorf("--after: %w", err)
	case previous == nil:
		return nil, errors.New("--after: that place has no _SUCCESS; complete its export first")
	case previous.differsInSource(wanted) != "":
		return nil, fmt.Errorf("--after: that place holds an export %s", previous.differsInSource(wanted))
	case len(previous.Partitions) > len(wanted.Partitions): // The next export would mistake the missing partitions for new ones.
		return nil, fmt.Errorf("--after: that export has %d partitions, and the broker knows only %d; its metadata may be old, so try again", len(previous.Partitions), len(wanted.Partitions))
	}
	wanted.Context = cmp.Or(wanted.Context, previous.Context)
	if used := cmp.Or(previous.Context, "."); previous.HasUsedContext && used != cmp.Or(wanted.Context, ".") {
		e.Warn(fmt.Sprintf("the export of --after has used the schema context %q; if that was wrong, its rows have wrong values", used))
	}
	if wanted.After = previous.ID; previous.Mode == wanted.Mode { // A name must mean the same column in all exports of a series.
		wanted.Schema = previous.Schema
	} else {
		e.Warn("the export of --after has another --mode, so a name can mean another column from here on; do not query both parts of the series together")
	}
	return previous, nil
}

// copyRecords reads the records and turns them into rows. stopped is an error that ended the reading early, after which the
// caller may still commit the rows so far. The second result is an error after which the caller must commit nothing.
func (e *exporter) copyRecords(ctx, saveCtx context.Context) (stopped, _ error) {
	e.Progress(e.state.progress())
	for c, err := range fetch(ctx, e.Cluster, e.state) {
		if err != nil {
			return err, nil
		}
		p := &e.state.Partitions[c.before.Partition]
		e.warnOfUnknownHistory(&c)
		if c.gap != nil {
			gap := Gap{c.before.Partition, p.Next, min(c.gapEnd, c.next), errors.Is(c.gap, ErrUnsent)}
			if !e.AllowGaps {
				return fmt.Errorf("%w: %v", c.gap, gap), nil
			}
			e.state.Gaps, p.Next = append(e.state.Gaps, gap), gap.End
		}
		e.reading, e.state.IsCompacted = &c, e.state.IsCompacted || c.FindCompacted(c.from, c.next) < c.next
		for r, err := range c.records() {
			if err != nil {
				return err, nil
			}
			if stopped, err := e.addRow(ctx, saveCtx, r); stopped != nil || err != nil {
				return stopped, err
			}
			p.Next = r.Offset + 1
			if err := e.writeIfFull(saveCtx); err != nil {
				return nil, err
			}
		}
		p.Next = c.next
		e.notePosition()
		if e.reading = nil; e.hasUnlistedFiles {
			if err := e.commitFile(saveCtx, false); err != nil {
				return nil, err
			}
		}
		e.Progress(e.state.progress())
	}
	return nil, nil
}

// notePosition updates e.state for the partition being read, with the leader epoch and other facts about the last exported
// batch. A later run of the export compares them with the log, to notice replaced records.
func (e *exporter) notePosition() {
	if c := e.reading; c != nil && e.state.Partitions[c.before.Partition].Next > c.from {
		p := &e.state.Partitions[c.before.Partition]
		*p = c.stateAt(p.Next)
	}
}

// mayStore reports whether a later run could resume from the current offsets. It could not inside a batch whose records carry wrong offsets.
func (e *exporter) mayStore() bool {
	return e.reading == nil || !e.reading.splitsWrongOffsets(e.state.Partitions[e.reading.before.Partition].Next)
}

func (e *exporter) addRow(ctx, saveCtx context.Context, r *columns.Record) (stopped, _ error) {
	for need := e.converter.Append(e.batch, r); need != nil; need = e.converter.Append(e.batch, r) {
		if need.Wider != nil {
			if err := e.widen(saveCtx, need.Wider); err != nil {
				return nil, err
			}
		} else if err := e.learn(ctx, need.ID); err != nil {
			return err, nil
		}
	}
	e.state.PartialRows += e.converter.Losses().Rows
	if from, until := e.state.From.Time, e.state.Until.Time; !until.IsZero() && r.Timestamp >= until.UnixMilli() {
		e.state.RowsPastUntil++
	} else if !from.IsZero() && r.Timestamp < from.UnixMilli() {
		e.state.RowsOutOfTime++
	}
	if e.isProbing && (r.Value != nil || r.Err != nil) {
		e.values++
		e.noteFirstError()
		e.isProbing = e.batch.Errors() == e.values
		return nil, e.checkProbe(ctx, probeRows)
	}
	return nil, nil
}

// checkProbe fails with [ErrUndecoded] if the export has read at least the given number of record values and could decode none.
// The user has most likely chosen the wrong mode or registry, so checkProbe also deletes this run's state from the destination.
func (e *exporter) checkProbe(ctx context.Context, values int) error {
	if !e.isProbing || e.values < values {
		return nil
	}
	return errors.Join(fmt.Errorf("%w (%s)", ErrUndecoded, e.firstError), e.place.release(ctx))
}

func (e *exporter) noteFirstError() {
	if e.firstError != "" || e.batch.Errors() == 0 {
		return
	}
	for row := range e.batch.Rows() {
		if row.Error != "" {
			e.firstError = fmt.Sprintf("offset %d of partition %d: %s", row.Offset, row.Partition, row.Error)
			return
		}
	}
}

func (e *exporter) learn(ctx context.Context, id schemaid.ID) error {
	ctx, cancel := context.WithTimeout(ctx, e.Cluster.Timeout)
	defer cancel()
	isFinal := func(err error) bool {
		return errors.Is(err, serde.ErrNoSchema) || errors.Is(err, serde.ErrWhichContext) || schemas.StatusOf(err)/100 == 4 && schemas.StatusOf(err) != 429
	}
	var cause error
	err := retry.Policy{Pause: pause, IsFinal: isFinal}.Do(ctx, func() error {
		s, err := serde.FetchSchema(ctx, e.Registry, id, e.state.Context, serde.Value.Subject(e.Topic))
		if err == nil {
			e.converter.Learn(id, s)
		} else if cause == nil || ctx.Err() == nil {
			if cause == nil && !isFinal(err) {
				e.Warn("waiting for the registry: " + err.Error())
			}
			cause = err
		}
		return err
	})
	switch isDenied := schemas.StatusOf(err) == http.StatusForbidden; {
	case errors.Is(err, serde.ErrNoSchema), isDenied && e.AllowDenied:
		e.converter.Reject(id, err.Error())
	case isDenied:
		return fmt.Errorf("%w: %w", ErrDenied, err)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrRegistry, cause)
	}
	e.state.HasUsedContext = true
	return nil
}

// widen switches the export to the wider schema. A Parquet file has only one schema, so widen commits the current file if that has row groups.
func (e *exporter) widen(ctx context.Context, wider *columns.Schema) error {
	if e.writer != nil || e.batch.Widen(wider) != nil {
		if err := e.commitFile(ctx, false); err != nil {
			return err
		}
		e.batch = columns.NewBatch(wider)
	}
	e.state.Schema = wider
	return nil
}

func (e *exporter) writeIfFull(ctx context.Context) error {
	if int64(e.batch.Used()) < min(maxGroupBytes, e.FileBytes) {
		return nil
	}
	if err := e.writeGroup(); err != nil || e.writer.Size() < e.FileBytes && e.writer.Groups() < maxGroups && !e.writer.HasFullFooter() {
		return err
	}
	return e.commitFile(ctx, false)
}

func (e *exporter) writeGroup() (err error) {
	if e.writer == nil {
		if e.file, err = newTempFile(); err != nil {
			return err
		}
		e.writer = datafile.NewWriter(e.file, e.batch.Schema())
	}
	e.noteFirstError()
	e.isProbing = false
	err = e.writer.Write(e.batch)
	if e.batch.Clear(); e.batch.Size() > 2*maxGroupBytes { // Free the buffers, because each group may fill another column.
		e.batch.Reset()
	}
	return err
}

func (e *exporter) closeFile() {
	if e.file != nil {
		_ = e.file.Close() // Its bytes are no longer needed.
	}
	e.file, e.writer = nil, nil
}

// commitFile uploads the pending rows as one Parquet file, and stores the state. If there are no rows, it uploads a file only if evenEmpty is set.
func (e *exporter) commitFile(ctx context.Context, evenEmpty bool) error {
	e.notePosition()
	if e.writer == nil && e.batch.Len() == 0 && !evenEmpty {
		return e.store(ctx, "")
	}
	defer e.closeFile()
	if err := e.writeGroup(); err != nil {
		return err
	}
	info, err := e.writer.Close()
	if err != nil {
		return err
	}
	s := e.state
	f, err := e.place.upload(ctx, s, len(s.Files), e.file, info, e.batch.Schema())
	if err != nil {
		return err
	}
	s.Rows, s.ErrorRows = s.Rows+info.Rows, s.ErrorRows+info.ErrorRows
	s.Files, s.FirstError = append(s.Files, f), cmp.Or(s.FirstError, e.firstError)
	return e.store(ctx, f.Name)
}

// store commits the state, or leaves that to copyRecords if a run could not resume here. uploaded names the newly uploaded file, or is "".
func (e *exporter) store(ctx context.Context, uploaded string) error {
	if e.hasUnlistedFiles = !e.mayStore(); e.hasUnlistedFiles {
		return e.place.checkUpload(ctx, uploaded)
	}
	return e.place.commit(ctx, e.state, uploaded)
}

// finish rewrites older files with the newest schema and writes _SUCCESS. Most query engines take a folder's columns from just one of its files.
func (e *exporter) finish(ctx context.Context) error {
	isOld := func(f File) bool { return f.SchemaID != e.state.Schema.ID }
	if slices.ContainsFunc(e.state.Files, isOld) {
		e.Warn("the schema has changed, so the earlier files are written again with all columns")
	}
	for i, f := range e.state.Files {
		if !isOld(f) {
			continue
		}
		if err := e.rewrite(ctx, i); errors.Is(err, columns.ErrTooLarge) {
			e.Warn(f.Name + " keeps its own columns: " + err.Error())
		} else if err != nil {
			return fmt.Errorf("giving %s the newest columns: %w", f.Name, err)
		}
	}
	return e.place.finish(ctx, e.state)
}

func (e *exporter) rewrite(ctx context.Context, i int) error {
	file, err := newTempFile()
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	s, old := e.state, e.state.Files[i]
	checked, err := newTempFile()
	if err != nil {
		return err
	}
	defer func() { _ = checked.Close() }()
	if err := e.place.download(ctx, old, checked); err != nil { // Verify the old file first, because the new checksum would hide its corruption.
		return err
	}
	info, err := datafile.Merge(file, s.Schema, []datafile.File{{ReaderAt: checked, Size: old.Bytes}}, 0)
	if err != nil {
		return err
	}
	if info.Rows != old.Rows {
		return fmt.Errorf("it has %d rows, and had %d", info.Rows, old.Rows)
	}
	if s.Files[i], err = e.place.upload(ctx, s, i, file, info, s.Schema); err != nil {
		return err
	}
	if err := e.place.commit(ctx, s, s.Files[i].Name); err != nil {
		return err
	}
	if slices.Contains(e.place.repeated, old.Name) {
		e.Warn(old.Name + " is replaced, but may come back, because an upload of it had failed; load only the files that _SUCCESS lists, or run this command again later, which deletes it")
	}
	return e.place.delete(ctx, old.Name)
}

var pause = retry.Doubling(50*time.Millisecond, 2*time.Second)
