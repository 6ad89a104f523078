package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/tiered"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// The sample is a journal with an entry of each kind.
func TestFrozenFormats(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), Config{})
	s.RecordStart(formattest.Filled[Start]())
	mustSucceed(t, l.InheritHorizon(compact.Horizon{Values: 2, Deletions: 1}))
	start, _ := s.Fact(lastStart)
	horizon, _ := sealer{l}.get(journal.Horizon)
	var b journal.Batch
	for i, e := range []struct {
		kind  journal.Kind
		value []byte
	}{
		{journal.TopicID, testID[:]},
		{journal.Tiered, formattest.Filled[tiered.State]().Encode()},
		{journal.LastStart, start},
		{journal.Seal, formattest.Filled[segment.Seal]().Encode()},
		{journal.Horizon, horizon},
		{journal.StartOffset, encodeOffset(5)},
		{journal.Idle, (&idleLog{1, true, []byte{2}, []uint32{fingerprint("name", formattest.Filled[recovery.FileStat]())}}).encode()},
		{journal.FlushedTopics, nil},
		{journal.MayBeShort, nil},
		{journal.AwaitsLogs, nil},
		{journal.ScrubProgress, nil},
		{journal.CleanStop, nil},
		{journal.NewSeal, nil},
		{journal.Replaced, nil},
		{journal.Epochs, nil},
		{journal.GapEnd, nil},
		{journal.Compacted, nil},
		{journal.LostEnd, nil},
		{journal.LocalStart, nil},
		{journal.Unverified, nil},
	} {
		b.Set(l.journalKey(e.kind, int64(i)), e.value)
	}
	disk := vfs.NewMemFS()
	j, _, err := journal.Open(disk, "/", false)
	mustSucceed(t, err)
	mustSucceed(t, errors.Join(j.Commit(&b), j.SetHasWAL(true), j.Close())) // Without a write-ahead log, only the version differs.
	file, err := vfs.ReadFile(disk, "/"+JournalFile)
	mustSucceed(t, err)
	formattest.CheckFrozen(t, "journal", int(binary.BigEndian.Uint32(file[8:])), bytes.TrimRight(file, "\x00"), func(sample []byte) error {
		mustSucceed(t, vfs.WriteFileAtomic(disk, "/"+JournalFile, append(sample, make([]byte, 64)...)))
		j, condition, err := journal.Open(disk, "/", false)
		if err == nil && (condition != journal.Intact || len(j.Entries(l.key().journalID())) == 0) {
			return errors.New("its entries are lost")
		}
		return err
	})
}
