package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// This file implements docs/internals/format/audit-log.md.

const (
	// FilePrefix begins the names of the log's files.
	FilePrefix = "moldau-audit-"

	formatVersion = 1
	// checksumBytes is the length of the hexadecimal checksum and the space that begin each line.
	checksumBytes = 9
	// maxLineBytes is above the size of an entry in which JSON must escape every byte.
	maxLineBytes = 128 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendLine(dst, text []byte) []byte {
	return fmt.Appendf(dst, "%08x %s\n", crc32.Checksum(text, castagnoli), text)
}

// parseLine returns the JSON of a line that ends with its line feed, or false if the line is corrupt.
func parseLine(line []byte) (text []byte, ok bool) {
	if len(line) <= checksumBytes {
		return nil, false
	}
	sum, err := strconv.ParseUint(string(line[:checksumBytes-1]), 16, 32)
	text = line[checksumBytes : len(line)-1]
	return text, err == nil && uint32(sum) == crc32.Checksum(text, castagnoli)
}

// eachLine calls visit with each complete line and its position, until visit fails. The line is valid during the call.
// A line that is too long comes in parts, which are all corrupt.
func eachLine(r io.Reader, visit func(at int64, line []byte) error) error {
	in := bufio.NewReaderSize(r, maxLineBytes)
	for at := int64(0); ; {
		line, err := in.ReadSlice('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
		if err := visit(at, line); err != nil {
			return err
		}
		at += int64(len(line))
	}
}

// header is the first line of a file.
type header struct {
	Version int `json:"version"`
	// Positions are those of all earlier files. Without them, a node would accept new copies of the entries that it has
	// already removed.
	Positions auditlog.Positions `json:"positions,omitempty"`
}

// storedEntry is an entry as JSON, with the fields that say where it belongs.
type storedEntry struct {
	Stream string        `json:"stream"`
	Seq    int64         `json:"seq"`
	Kind   auditlog.Kind `json:"kind"`

	text []byte
}

// file is the index of one file.
type file struct {
	path    string
	size    int64             // The end of the last complete line, or 0 if there is no such file.
	streams map[string][]span // The lines of each stream, by increasing Seq.
}

// span is where a file has the line of an entry.
type span struct{ seq, at, size int64 }

func (f *file) add(stream string, s span) {
	if f.streams == nil {
		f.streams = map[string][]span{}
	}
	f.streams[stream] = append(f.streams[stream], s)
}

// fileSet holds the files of all kinds. One goroutine at a time may use it.
type fileSet struct{ kinds map[auditlog.Kind]*filePair }

func newFileSet(fsys vfs.FS, dir string, maxBytes int64, logger *slog.Logger) *fileSet {
	s := &fileSet{kinds: map[auditlog.Kind]*filePair{}}
	for _, kind := range auditlog.Kinds {
		path := filepath.Join(dir, FilePrefix+string(kind)+"s")
		s.kinds[kind] = &filePair{fs: fsys, logger: logger, maxFileBytes: maxBytes / 2, old: file{path: path + ".old"}, current: file{path: path}}
	}
	return s
}

func (s *fileSet) of(kind auditlog.Kind) *filePair { return s.kinds[kind] }

// positions returns how far each stream is stored.
func (s *fileSet) positions() (auditlog.Positions, error) {
	all := auditlog.Positions{}
	for _, kind := range auditlog.Kinds {
		if err := s.of(kind).load(); err != nil {
			return nil, err
		}
		maps.Copy(all, s.of(kind).positions)
	}
	return all, nil
}

// filePair holds the entries of one kind. When the current file is full, it replaces the old one.
type filePair struct {
	fs           vfs.FS
	logger       *slog.Logger
	maxFileBytes int64

	old, current file
	positions    auditlog.Positions // Nil until load has succeeded.
	isDirSynced  bool               // The name of the current file survives a power failure.
}

// load reads both files, unless it has done so before. The start of a node does not wait for it.
func (p *filePair) load() error {
	if p.positions != nil {
		return nil
	}
	positions := auditlog.Positions{}
	for _, f := range []*file{&p.old, &p.current} {
		if err := p.loadFile(f, positions); err != nil {
			return err
		}
	}
	p.positions = positions
	return nil
}

func (p *filePair) loadFile(f *file, positions auditlog.Positions) error {
	*f = file{path: f.path}
	in, err := p.fs.OpenFile(f.path, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	// Corrupt lines count only before a valid one. At the end of the file they are a write that a crash has torn.
	var corrupt, trailing int
	err = eachLine(io.NewSectionReader(in, 0, info.Size()), func(at int64, line []byte) error {
		var parsed struct {
			header
			storedEntry
		}
		if text, ok := parseLine(line); !ok || json.Unmarshal(text, &parsed) != nil {
			trailing++
			return nil
		}
		if parsed.Version > formatVersion {
			return fmt.Errorf("%s has the format version %d of a later release; run that release, or move the file away", f.path, parsed.Version)
		}
		corrupt, trailing, f.size = corrupt+trailing, 0, at+int64(len(line))
		for stream, seq := range parsed.Positions {
			positions[stream] = max(positions[stream], seq)
		}
		if parsed.Seq > positions[parsed.Stream] {
			positions[parsed.Stream] = parsed.Seq
			f.add(parsed.Stream, span{parsed.Seq, at, int64(len(line))})
		}
		return nil
	})
	if corrupt > 0 {
		p.logger.Warn("corrupt lines of the audit log were skipped; other nodes may have copies", slog.String("file", f.path), slog.Int("lines", corrupt))
	}
	return err
}

// appendOwn gives new entries their Seq, and appends them. It returns how many are on disk.
//
// A Seq is at least the time in microseconds. So it is new for the other nodes even if this node has lost its files.
func (p *filePair) appendOwn(stream string, entries []auditlog.Entry) (written int, err error) {
	if err := p.load(); err != nil {
		return 0, err
	}
	stored, seq := make([]storedEntry, len(entries)), p.positions[stream]
	for i, e := range entries {
		seq = max(seq+1, e.Time.UnixMicro())
		e.Stream, e.Seq = stream, seq
		stored[i] = storedEntry{Stream: stream, Seq: seq}
		if stored[i].text, err = json.Marshal(e); err != nil {
			return 0, err
		}
	}
	return p.appendEntries(stored)
}

// appendEntries writes and syncs entries. It returns how many are on disk.
func (p *filePair) appendEntries(entries []storedEntry) (written int, err error) {
	for written < len(entries) {
		var data []byte
		if p.current.size == 0 {
			text, err := json.Marshal(header{formatVersion, p.positions})
			if err != nil {
				return written, err
			}
			data = appendLine(nil, text)
		}
		var spans []span
		for _, e := range entries[written:] {
			at, size := p.current.size+int64(len(data)), int64(checksumBytes+len(e.text)+1)
			if at+size > p.maxFileBytes && (p.current.size > 0 || spans != nil) { // A new file takes at least one entry.
				break
			}
			data, spans = appendLine(data, e.text), append(spans, span{e.Seq, at, size})
		}
		if spans == nil {
			if err := p.fs.Rename(p.current.path, p.old.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return written, err
			}
			p.old, p.current = file{p.old.path, p.current.size, p.current.streams}, file{path: p.current.path}
			p.isDirSynced = false
			continue
		}
		if err := p.writeAtEnd(data); err != nil {
			return written, err
		}
		for _, s := range spans {
			p.current.add(entries[written].Stream, s)
			p.positions[entries[written].Stream] = s.seq
			written++
		}
	}
	return written, nil
}

// writeAtEnd writes behind the last complete line, and so replaces what a crash or a failed write has left there.
func (p *filePair) writeAtEnd(data []byte) error {
	out, err := p.fs.OpenFile(p.current.path, os.O_RDWR|os.O_CREATE, vfs.FileMode)
	if err != nil {
		return err
	}
	end := p.current.size + int64(len(data))
	if _, err = out.WriteAt(data, p.current.size); err == nil {
		err = out.Truncate(end)
	}
	if err == nil {
		err = out.Sync()
	}
	if err = errors.Join(err, out.Close()); err == nil && !p.isDirSynced {
		err = p.fs.SyncDir(filepath.Dir(p.current.path))
	}
	if err == nil {
		p.current.size, p.isDirSynced = end, true
	}
	return err
}

// entriesAfter returns the entries that a node with the given positions lacks. It stops after about maxBytes.
func (p *filePair) entriesAfter(has auditlog.Positions, maxBytes int64) (entries []json.RawMessage, _ error) {
	for _, f := range []*file{&p.old, &p.current} {
		var wanted []span
		for _, stream := range slices.Sorted(maps.Keys(f.streams)) {
			spans := f.streams[stream]
			first, _ := slices.BinarySearchFunc(spans, has[stream]+1, func(s span, seq int64) int { return cmp.Compare(s.seq, seq) })
			for _, s := range spans[first:] {
				if maxBytes <= 0 {
					break
				}
				wanted, maxBytes = append(wanted, s), maxBytes-s.size
			}
		}
		if wanted == nil {
			continue
		}
		texts, err := p.readSpans(f, wanted)
		if err != nil {
			return nil, err
		}
		entries = append(entries, texts...)
	}
	return entries, nil
}

// readSpans leaves out the lines that have become corrupt since the file was loaded.
func (p *filePair) readSpans(f *file, spans []span) (texts []json.RawMessage, _ error) {
	in, err := p.fs.OpenFile(f.path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	for _, s := range spans {
		line := make([]byte, s.size)
		if _, err := in.ReadAt(line, s.at); err != nil {
			return nil, err
		}
		if text, ok := parseLine(line); ok {
			texts = append(texts, text)
		}
	}
	return texts, nil
}

// openFile is a file as it was at one moment. It can be read while the log goes on.
type openFile struct {
	vfs.File

	size int64
}

func (p *filePair) open() (opened []openFile, _ error) {
	if err := p.load(); err != nil {
		return nil, err
	}
	for _, f := range []*file{&p.old, &p.current} {
		if f.size == 0 {
			continue
		}
		in, err := p.fs.OpenFile(f.path, os.O_RDONLY, 0)
		if err != nil {
			return opened, err
		}
		opened = append(opened, openFile{in, f.size})
	}
	return opened, nil
}

// readAndClose calls visit with each entry whose JSON contains needle.
func (f openFile) readAndClose(ctx context.Context, needle []byte, visit func(*auditlog.Entry)) error {
	defer f.Close()
	return eachLine(io.NewSectionReader(f, 0, f.size), func(_ int64, line []byte) error {
		var e auditlog.Entry
		if text, ok := parseLine(line); ok && bytes.Contains(text, needle) && json.Unmarshal(text, &e) == nil && e.Seq > 0 {
			visit(&e)
		}
		return ctx.Err()
	})
}
