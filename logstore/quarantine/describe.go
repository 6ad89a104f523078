package quarantine

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"regexp"
	"strconv"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/protocol/batch"
)

const (
	// descriptionName is the file that has a Tail as JSON.
	descriptionName = "tail.json"
	// unwantedName is an empty file in a folder that is being filled or deleted. Only such a folder may lack a description.
	unwantedName = "unwanted"
)

// description is the content of descriptionName.
type description struct {
	Tail

	// Checksum is the CRC-32 of the JSON of Tail. A flipped bit in its time could delete the records at once.
	Checksum uint32 `json:"checksum"`
}

func (t *Tail) checksum() uint32 {
	text, _ := json.Marshal(t) // writeDescription gets the same error.
	return crc32.ChecksumIEEE(text)
}

func (t *Tail) writeDescription(dir *logfiles.Dir) error {
	text, err := json.Marshal(description{*t, t.checksum()})
	if err != nil {
		return err
	}
	return dir.ReplaceFile(descriptionName, append(text, '\n'))
}

// loadTail returns the tail in a folder. It has no pieces if the folder has nothing that must be kept.
func (s *Shelf) loadTail(name string, now time.Time) (Tail, error) {
	dir := s.dirAt(name)
	text, err := dir.ReadFile(descriptionName)
	var d description
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if _, err := dir.ReadFile(unwantedName); err == nil {
			return Tail{}, nil // A crash came before the truncation began, or during Discard.
		}
	case err != nil:
		return Tail{}, err
	case json.Unmarshal(text, &d) != nil || d.Checksum != d.checksum():
	case d.folderName() != name:
		return Tail{}, errors.New("its description is that of another folder")
	default:
		return d.Tail, nil
	}
	t, err := s.describeFiles(name, now)
	if err != nil || len(t.Pieces) == 0 {
		return t, err
	}
	// If this fails, the next start reads the files again.
	s.opt.Logger.Warn("the description of records that were kept aside was lost or damaged, and is made again; check the disk",
		t.logAttrs(slog.Any("err", t.writeDescription(dir)))...)
	return t, nil
}

// describeFiles makes a description from the name and the data files of a folder. They do not tell the topic id, the high
// watermark and the time of the truncation.
func (s *Shelf) describeFiles(name string, now time.Time) (Tail, error) {
	parts := regexp.MustCompile(`^(.+)-(0|[1-9]\d{0,8})\.([0-9a-f]{12})$`).FindStringSubmatch(name)
	if parts == nil {
		return Tail{}, errors.New("it has no description, and not the name of a tail")
	}
	partition, _ := strconv.ParseInt(parts[2], 10, 32)
	t, path := Tail{ID: parts[3], Topic: parts[1], Partition: int32(partition), Time: now, Finished: true}, s.dirAt(name).Path()
	entries, err := s.opt.FS.ReadDir(path)
	if err != nil {
		return Tail{}, err
	}
	for _, e := range entries {
		base, suffix, ok := logfiles.ParseFileName(e.Name())
		if !ok || suffix != logfiles.LogSuffix {
			continue
		}
		info, err := e.Info()
		if err != nil {
			return Tail{}, err
		}
		p := Piece{Base: base, End: base, KeptEnd: base, Bytes: info.Size()}
		seg := s.openPiece(&t, &p)
		err = seg.ForEachValidBatch(0, p.Bytes, true, func(b batch.Batch, _ int64) (bool, error) {
			p.End, p.KeptEnd, p.LastEpoch = b.NextOffset(), b.NextOffset(), b.LeaderEpoch()
			return true, nil
		})
		if seg.Files().Close(); err != nil {
			return Tail{}, fmt.Errorf("%s: %w", e.Name(), err)
		}
		if n := len(t.Pieces); n > 0 { // Compaction may have made the gap, too. But a marker may be lost in it.
			t.Pieces[n-1].End = max(t.Pieces[n-1].End, base)
		}
		t.Pieces = append(t.Pieces, p)
		t.From, t.HighWatermark = t.Pieces[0].Base, t.Pieces[0].Base
	}
	return t, nil
}

func (s *Shelf) openPiece(t *Tail, p *Piece) *segment.Segment {
	dir := segment.NewDir(s.opt.Pool, s.dirAt(t.folderName()).Path())
	return segment.Open(dir, p.Base, "", 0, segment.FileSizes{Log: p.Bytes, Index: -1, TimeIndex: -1, TxnIndex: -1}, t.Time)
}
