package logstore

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/tiered"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// KafkaTieredLog is a tiered log, as the files of Apache Kafka describe it.
type KafkaTieredLog struct {
	// Start is the log start offset, and LocalStart the base offset of the first segment.
	Start, LocalStart int64
	// Epochs are the leader epochs that begin below LocalStart.
	Epochs []EpochEntry

	reader *DirReader
	log    journal.LogID
	id     kafkaid.ID
}

// LogStarts returns the entries of log-start-offset-checkpoint. It ignores a corrupt file, but not one that it cannot read.
func (r *DirReader) LogStarts() (map[PartitionDir]int64, error) {
	starts := map[PartitionDir]int64{}
	list, err := checkpoint.ReadOffsets(r.fs, filepath.Join(r.dir, checkpoint.LogStarts))
	for _, o := range list {
		starts[PartitionDir{o.Topic, o.Partition}] = o.Offset
	}
	return starts, logerr.IfUnreadable(err)
}

// KafkaTieredLog describes a partition whose entry in LogStarts is start.
func (r *DirReader) KafkaTieredLog(d FoundDir, start int64) (KafkaTieredLog, error) {
	k := KafkaTieredLog{Start: start, LocalStart: start, reader: r, log: journal.LogID(d.PartitionDir), id: r.TopicID(d)}
	dir := filepath.Join(r.dir, d.Name)
	found, err := recovery.List(r.fs, dir)
	if len(found.Bases) > 0 {
		k.LocalStart = found.Bases[0]
	}
	epochs, _ := checkpoint.ReadLeaderEpochs(r.fs, filepath.Join(dir, checkpoint.LeaderEpochs)) // The segment manifest has them, too.
	for _, e := range epochs {
		if e.Start < k.LocalStart {
			k.Epochs = append(k.Epochs, e)
		}
	}
	return k, err
}

// TakeOverTiered stores the log start offsets and the epochs of tiered logs in the journals of their directories. Call
// it before those directories are opened.
func TakeOverTiered(logs []KafkaTieredLog) error {
	for len(logs) > 0 {
		r := logs[0].reader
		var b journal.Batch
		for ; len(logs) > 0 && logs[0].reader == r; logs = logs[1:] {
			k := logs[0]
			b.Set(journal.Key{Log: k.log, Kind: journal.TopicID}, k.id[:])
			b.Set(journal.Key{Log: k.log, Kind: journal.Tiered}, tiered.State{Start: k.Start, Epochs: tiered.EpochList(k.Epochs)}.Encode())
		}
		j, _, err := journal.Open(r.fs, r.dir, true)
		if err == nil {
			err = errors.Join(j.Commit(&b), j.Close())
		}
		if err != nil {
			return fmt.Errorf("take over the tiered logs in %s: %w", r.dir, err)
		}
	}
	return nil
}

// epochsReachIntoBucket reports whether an epoch file whose first entry begins at the offset "first" also describes
// records in the bucket. Such a file is no sign of a lost segment. It may be called before the log is loaded.
func (l *Log) epochsReachIntoBucket(first int64) bool {
	c, store := l.config.Load(), l.Store()
	s, _ := l.storedTieredState()
	if c.keepsKafkaFiles() { // Only Apache Kafka lets a segment leave the disk before the journal has its epochs.
		return !store.hasRunBefore || store.isAdopted || len(s.Epochs) > 0
	}
	return c.Tiered && len(s.Epochs) > 0 && first <= s.Epochs[0].Start
}
