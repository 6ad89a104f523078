package logstore

import (
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
)

// The checkpoints learn of a new log only after some seconds. The journal knows it from its first append on. This file
// uses the journal to notice that the directory of such a log has vanished.

// journaledEnd returns an offset that a log without a directory had reached according to the journal, or 0.
func (s *Store) journaledEnd(key partitionKey) (end int64) {
	if s.isAdopted || key.topic == metadataTopic {
		return 0
	}
	for base, seal := range readSeals(s.journal, key.journalID(), journal.Seal) {
		if seal.Synced.Offset > base {
			end = max(end, seal.Synced.Offset)
		}
	}
	// A power cut can remove the directory of a log that was never synced. That is no sign of a lost disk.
	if s.HasKeptAllWrites() {
		value, _ := s.journal.Get(journal.Key{Log: key.journalID(), Kind: journal.Epochs})
		epochs, _ := checkpoint.DecodeLeaderEpochs(value) // Without the entry, there is no epoch.
		if last, ok := epochs.Latest(); ok {
			end = max(end, last.Start+1)
		}
	}
	return end
}

// forgetVanishedLogs removes the leader epochs that forgetAbsentLogs has kept as the sign of a vanished log. The first
// maintenance calls it, because the broker has stored the loss in the metadata by then.
func (s *Store) forgetVanishedLogs() {
	for _, key := range s.vanished {
		if l, ok := s.Log(key.topic, key.partition); ok {
			l.writer.Lock()
			if !l.onDisk.Load() { // Otherwise the entry describes its new files.
				sealer{l}.forgetEarlierFiles()
			}
			l.writer.Unlock()
		}
	}
	s.vanished = nil
}
