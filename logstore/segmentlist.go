package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// segmentListName is the file that lists the closed segments of a log, where Kafka's files cannot show damage:
//
//   - A transaction index has no checksum, and one flipped bit in it shows aborted records.
//   - A damaged segment without a transaction index may have lost that, too. A start after a crash would have to guess.
//   - In a compacted log, a lost or shortened segment looks like the work of compaction.
//   - The cleaner's checkpoint has no checksum, and one flipped bit in it brings deleted keys back.
//
// Other logs have no such file, and Apache Kafka ignores it. The first line is the offset up to which the
// log is compacted. Each further line has the base offset of a segment, the size of its data file, and the
// CRC-32C of its transaction index, which is 0 without an index. In a compacted log, a last line with the size
// stillOpen names the segment that was active. The cleaner has touched neither that one nor the later ones.
// unindexed.go adds lines of another kind.
const segmentListName = ".moldau_segments"

const segmentLineFormat = "%d %d %08x\n"

const stillOpen = -1

// lacksEnd in place of a size says that a compacted log has a hole without bytes after the segment. The line has the size in place
// of a checksum. Whatever has shown that hole may be gone at the next start, which would take it for the work of compaction.
const lacksEnd = -2

func lackingEnd(base, sizeBytes int64) listedSegment {
	return listedSegment{base, lacksEnd, uint32(sizeBytes)}
}

func (l *Log) listLackingEnds(segs []*segment.Segment) (list []listedSegment) {
	if !l.MayBeCompacted() {
		return nil
	}
	for i, seg := range segs[:len(segs)-1] {
		if slices.ContainsFunc(l.holesOf(segs[i:i+1], l.LocalStartOffset()), func(h Hole) bool { return h.Position == seg.Size() }) {
			list = append(list, lackingEnd(seg.BaseOffset(), seg.Size()))
		}
	}
	return list
}

// segmentListFile is the state of a log's list of segments.
type segmentListFile struct {
	sync.Mutex // Held while the file is written or removed.

	exists   bool
	isDue    bool   // The last write has failed, or the file is corrupt.
	changing int32  // The number of operations that are changing closed segments.
	written  string // The content, if this process has written it.
	changed  int64  // The number of those operations that have ended.

	unindexed []int64 // Base offsets; see unindexed.go.
	notes     lossNotes
	holes     *holeNotes // Nil if there were never any.
}

func (f *segmentListFile) wasWritten() bool {
	f.Lock()
	defer f.Unlock()
	return f.written != "" || f.changed > 0
}

// writeSegmentList stores the list of the closed segments, which must be synced. If withActive is true, the
// active segment is closed, too. A failed write is logged, and repeated later.
func (l *Log) writeSegmentList(withActive bool) { _ = l.replaceSegmentList(withActive, false) }

// replaceSegmentList is writeSegmentList. With isDamaged, it keeps the evidence also of the holes that are given up.
func (l *Log) replaceSegmentList(withActive, isDamaged bool) error {
	l.list.Lock()
	defer l.list.Unlock()
	segs := l.state.Load().segments
	list := l.listLackingEnds(segs)
	for i, seg := range segs {
		sum, hasAborts, err := seg.TxnIndexChecksum()
		closed := i+1 < len(segs)
		needsSum, needsSize := (hasAborts || len(seg.Holes()) > 0) && (closed || withActive), closed && l.MayBeCompacted()
		if err == nil && (needsSum || needsSize) {
			list = append(list, listedSegment{seg.BaseOffset(), seg.Size(), sum})
		}
	}
	if len(list) > 0 && l.MayBeCompacted() {
		list = append(list, listedSegment{segs[len(segs)-1].BaseOffset(), stillOpen, 0})
	}
	cleaned := l.cleanedOffsets()
	if (isDamaged || l.Damage() != nil) && l.list.exists {
		text, err := l.readSideFile(segmentListName)
		if err != nil {
			return err
		}
		if len(text) > 0 {
			var old []listedSegment
			cleaned, old = parseSegmentList(text)
			list = keepEvidence(list, old, segs)
		}
	}
	text := string(append(encodeSegmentList(cleaned, list), l.list.unindexedLinesLocked(segs)...))
	if len(list)+len(l.list.unindexed) == 0 && !l.list.exists || text == l.list.written || l.list.changing > 0 {
		return nil
	}
	l.list.exists = true
	if err := l.dir.ReplaceSideFile(segmentListName, []byte(text)); err != nil {
		if !l.list.isDue {
			l.store.logger.Warn("list of segments not written, the next start may not notice damage", slog.String("dir", l.Dir()), slog.Any("err", err))
		}
		l.list.isDue, l.list.written = true, ""
		l.requestFlushCheck()
		return err
	}
	l.list.isDue, l.list.written = false, text
	return nil
}

// cleanedOffsets has Log.confirmed and Log.cleaned as of a list, in decimal. The second has its own line only if they differ.
type cleanedOffsets struct{ confirmed, checkpoint string }

const checkpointLinePrefix = "checkpoint "

func (l *Log) cleanedOffsets() cleanedOffsets {
	return cleanedOffsets{strconv.FormatInt(l.confirmed.Load(), 10), strconv.FormatInt(l.cleaned.Load(), 10)}
}

func encodeSegmentList(cleaned cleanedOffsets, list []listedSegment) []byte {
	head := cleaned.confirmed + "\n"
	if cleaned.checkpoint != cleaned.confirmed {
		head += checkpointLinePrefix + cleaned.checkpoint + "\n"
	}
	return appendSegmentLines([]byte(head), list)
}

func appendSegmentLines(lines []byte, list []listedSegment) []byte {
	for _, s := range list {
		lines = fmt.Appendf(lines, segmentLineFormat, s.base, s.sizeBytes, s.sum)
	}
	return lines
}

// retrySegmentList writes the list if the last try has failed, as on a full disk.
func (l *Log) retrySegmentList(withActive bool) {
	l.list.Lock()
	isDue := l.list.isDue
	l.list.Unlock()
	if isDue {
		l.writeSegmentList(withActive)
	}
}

// keepEvidence adds to a new list those lines of the old one that show a lost or shortened file. The checksums must follow
// a rebuilt index even then, or the next start would distrust it, and guess how its transactions have ended.
func keepEvidence(list, old []listedSegment, segs []*segment.Segment) []listedSegment {
	list = slices.DeleteFunc(list, func(s listedSegment) bool { return s.sizeBytes == stillOpen })
	var open []listedSegment
	for _, was := range old {
		if seg := segmentAt(segs, was.base); was.sizeBytes == stillOpen {
			open = append(open, was)
		} else if seg == nil || seg.Size() < was.sizeBytes || was == lackingEnd(was.base, seg.Size()) && len(seg.Holes()) > 0 && !slices.Contains(list, was) {
			list = append(list, was)
		} else if sum, _, _ := seg.TxnIndexChecksum(); was == (listedSegment{was.base, seg.Size(), sum}) && !slices.Contains(list, was) {
			list = append(list, was) // That of the active segment, from a clean stop.
		}
	}
	return append(list, open...)
}

// changeClosedSegments runs change, which may remove or shorten closed segments. The list does not exist
// meanwhile, because after a crash it would make the change look like damage. Only its known holes stay. If they cannot be stored,
// nothing changes.
func (l *Log) changeClosedSegments(change func() error) error {
	l.list.Lock()
	var err error
	cleaned := l.cleanedOffsets()
	if holes := l.listLackingEnds(l.state.Load().segments); len(holes) > 0 {
		err = l.dir.ReplaceSideFile(segmentListName, encodeSegmentList(cleaned, holes))
		l.list.exists = l.list.exists || err == nil
	} else if l.list.exists {
		err = l.dir.DeleteDurably(segmentListName)
		l.list.exists = err != nil
	}
	l.list.written = ""
	l.list.changing++
	l.list.Unlock()
	if err == nil {
		err = change()
	}
	l.list.Lock()
	defer l.list.Unlock()
	l.list.changing--
	l.list.changed++
	return err
}

// listedSegment is a line of the list of segments.
type listedSegment struct {
	base, sizeBytes int64
	sum             uint32
}

// readSegmentList returns the lines of the list of segments. A corrupt list has none, and is written again. complete is false if the
// segments may have been compacted since, for example by Apache Kafka. It also sets Log.confirmed and the unindexed segments.
func (l *Log) readSegmentList(files fileStatsByName) (list []listedSegment, complete bool, err error) {
	if _, l.list.exists = files[segmentListName]; !l.list.exists {
		return nil, false, nil
	}
	text, err := l.readSideFile(segmentListName)
	if err != nil {
		return nil, false, err
	}
	if l.list.isDue = len(text) == 0; l.list.isDue {
		return nil, false, nil
	}
	cleaned, list := parseSegmentList(text)
	l.list.unindexed = parseUnindexedLines(text)
	if offset, err := strconv.ParseInt(cleaned.confirmed, 10, 64); err == nil {
		l.confirmed.Store(max(min(offset, l.cleaned.Load()), 0))
	}
	return list, cleaned.checkpoint == l.cleanedOffsets().checkpoint, nil
}

// parseSegmentList skips the lines that it does not know.
func parseSegmentList(text []byte) (cleaned cleanedOffsets, list []listedSegment) {
	first, lines, _ := strings.Cut(string(text), "\n")
	cleaned = cleanedOffsets{first, first}
	for line := range strings.Lines(lines) {
		var s listedSegment
		if _, err := fmt.Sscanf(line, segmentLineFormat, &s.base, &s.sizeBytes, &s.sum); err == nil {
			list = append(list, s)
		} else if offset, ok := strings.CutPrefix(line, checkpointLinePrefix); ok {
			cleaned.checkpoint = strings.TrimSpace(offset)
		}
	}
	return cleaned, list
}

// errAbortSum means that a transaction index has a wrong checksum.
var errAbortSum = errors.New("the transaction index has changed or is missing")

// findWrongAbortSums returns errAbortSum for the base offset of each segment whose transaction index does
// not have the listed checksum, or the error of its read. A line counts only while the size is right.
func findWrongAbortSums(segs []*segment.Segment, list []listedSegment) map[int64]error {
	var wrong map[int64]error
	for _, want := range list {
		seg := segmentAt(segs, want.base)
		if seg == nil || seg.Size() != want.sizeBytes {
			continue
		}
		if sum, _, err := seg.TxnIndexChecksum(); err != nil || sum != want.sum {
			if wrong == nil {
				wrong = map[int64]error{}
			}
			wrong[want.base] = cmp.Or(errIfUnreadable(err), errAbortSum)
		}
	}
	return wrong
}

// errUnlisted means that a transaction index has lost its checksum.
var errUnlisted = errors.New(segmentListName + " has no checksum for the transaction index")

// checkIsListed returns errUnlisted if a synced segment has a transaction index, but no line in the list. Only the batches can then
// tell whether the index is right. The indexes of Apache Kafka are believed, because its place could otherwise be taken only
// after all of those segments were read.
func (l *Log) checkIsListed(seg *segment.Segment, list []listedSegment) error {
	if seg.HasAbortedTxns() && (l.list.exists || l.store.hasRunBefore) && !isListed(seg, list) {
		return errUnlisted
	}
	return nil
}

// addToSegmentList durably adds lines to the list.
func (l *Log) addToSegmentList(lines []byte) error {
	l.list.Lock()
	defer l.list.Unlock()
	text, err := l.readSideFile(segmentListName)
	if err != nil {
		return err
	}
	first, rest, _ := strings.Cut(string(text), "\n") // The order of the last lines has a meaning.
	if err := l.dir.ReplaceSideFile(segmentListName, []byte(cmp.Or(first, "0")+"\n"+string(lines)+rest)); err != nil {
		return err
	}
	l.list.exists, l.list.written = true, ""
	return nil
}

// dropReplacedSums removes the other checksum of each index that a killed start was replacing; see loadtxnindex.go.
func dropReplacedSums(segs []*segment.Segment, list []listedSegment) []listedSegment {
	return slices.DeleteFunc(slices.Clone(list), func(line listedSegment) bool {
		seg := segmentAt(segs, line.base)
		if seg == nil || seg.Size() != line.sizeBytes {
			return false
		}
		sum, _, err := seg.TxnIndexChecksum()
		return err == nil && sum != line.sum && slices.Contains(list, listedSegment{line.base, line.sizeBytes, sum})
	})
}

func isListed(seg *segment.Segment, list []listedSegment) bool {
	return slices.ContainsFunc(list, func(s listedSegment) bool { return s.base == seg.BaseOffset() && s.sizeBytes == seg.Size() })
}

// checkTxnIndex returns an error if the disk has changed a transaction index since this process wrote or first
// read it. A Patch or the next start rebuilds the index.
func (l *Log) checkTxnIndex(st *logState, seg *segment.Segment) error {
	if !seg.HasAbortedTxns() || seg.TxnIndexIsIntact(l.store.now()) {
		return nil
	}
	if l.closed.Load() {
		return &ClosedError{l.Dir()}
	}
	if !l.isCurrent(st, seg) { // The index may have been truncated or removed on purpose.
		return ErrStale
	}
	l.markForRewrite(seg, errAbortSum)
	return l.wrapIOError("read", fmt.Errorf("segment %d: %w", seg.BaseOffset(), errAbortSum))
}
