package segment

import (
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Marks returns the end of the durable batches, and the end of all batches. ok is false while the segment needs adoption or
// has a corrupt range, because its marks then need not follow from its bytes.
func (s *Segment) Marks() (synced, written Mark, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.synced, s.mu.summed, !s.mu.needsAdoption && len(s.CorruptRanges()) == 0
}

// HasUnsyncedBatches reports whether the data file may have batches that no sync has covered.
func (s *Segment) HasUnsyncedBatches() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.state != filesFinal && s.mu.synced.Position < s.Size()
}

// After returns the mark behind whole batches that begin at m.
func (m Mark) After(batches []byte) (Mark, error) {
	for len(batches) > 0 {
		b, rest, err := batch.ParseStoredHeader(batches)
		if err != nil {
			return m, err
		}
		m, batches = m.after(batches, len(batches)-len(rest), b.NextOffset()), rest
	}
	return m, nil
}

// ReadData fills p with the bytes of the data file from a position on. It does not verify them.
func (s *Segment) ReadData(p []byte, position int64) error {
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	_, err = f.ReadAt(p, position)
	return err
}

// WriteBackEnd calls vfs.WriteBack for the last bytes of the data file. It is for a segment that is discarded after an error.
func (s *Segment) WriteBackEnd(sizeBytes int64) error {
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	return vfs.WriteBack(f.File, s.Size()-sizeBytes, sizeBytes)
}

// StartWriteBack calls vfs.StartWriteBack for a range of the data file.
func (s *Segment) StartWriteBack(position, sizeBytes int64) bool {
	f, err := s.data().Pin(false)
	if err != nil {
		return false
	}
	defer f.Unpin()
	return vfs.StartWriteBack(f.File, position, sizeBytes)
}
