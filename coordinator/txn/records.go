package txn

import (
	"encoding/binary"
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
)

// The record types of __transaction_state. Record keys start with their type.
const (
	keyTransaction = 0
	// keyLoss says that the producer ids in all earlier records must be retired (retire.go). Apache Kafka skips this type.
	keyLoss = 0x4d4c
)

func lossRecord() coordinator.Record {
	return coordinator.Record{Key: binary.BigEndian.AppendUint16(nil, keyLoss), Value: []byte{0, 0}} // The value is its version.
}

// maxValueVersion is the newest version of a record value that the coordinator can read. Version 1
// has tagged fields, so later releases can add fields without a new version.
const maxValueVersion = 1

func txnStateRecordKey(id string) []byte {
	key := kmsg.TxnMetadataKey{Version: keyTransaction, TransactionalID: id}
	return key.AppendTo(nil)
}

// toRecord encodes the transaction as a record of __transaction_state. level is the finalized level
// of the feature transaction.version.
func (t *transaction) toRecord(level int16) coordinator.Record {
	v := kmsg.NewTxnMetadataValue()
	v.ProducerID, v.ProducerEpoch = t.producerID, t.epoch
	v.TimeoutMillis, v.State = t.timeoutMs, t.status
	v.LastUpdateTimestamp, v.StartTimestamp = t.updateMs, t.startMs
	// Only record version 1 can store the tagged fields. Use it if one of them is set, even at
	// transaction.version 0. Their values must not be lost, because a producer may already have
	// received them.
	if level >= flexibleRecords || t.prevProducerID != noID || t.nextProducerID != noID || t.clientVersion != 0 {
		v.Version = 1
		v.PreviousProducerID, v.NextProducerID = t.prevProducerID, t.nextProducerID
		v.ClientTransactionVersion = t.clientVersion
	}
	if t.status != empty {
		v.Topics = make([]kmsg.TxnMetadataValueTopic, len(t.topics))
		for i, topic := range t.topics {
			v.Topics[i].Topic, v.Topics[i].Partitions = topic.Name, topic.Partitions
		}
	}
	return coordinator.Record{Key: txnStateRecordKey(t.id), Value: v.AppendTo(nil)}
}

// Replay implements coordinator.Shard. It skips unknown record types, because a newer
// release may have written them before a downgrade.
func (s *Shard) Replay(at coordinator.RecordMetadata, r coordinator.Record) error {
	if len(r.Key) < 2 {
		return fmt.Errorf("record at offset %d has a key of %d bytes, too short for a record type", at.Offset, len(r.Key))
	}
	switch typ := int16(binary.BigEndian.Uint16(r.Key)); typ {
	case keyTransaction:
	case keyLoss:
		s.distrustAll()
		return nil
	default:
		s.logSkippedRecord(at, "type", typ)
		return nil
	}
	var key kmsg.TxnMetadataKey
	if err := key.ReadFrom(r.Key); err != nil {
		return fmt.Errorf("transaction key at offset %d: %w", at.Offset, err)
	}
	if r.Value == nil {
		s.setOrDeleteTxnState(key.TransactionalID, nil)
		return nil
	}
	if len(r.Value) < 2 {
		return fmt.Errorf("transactional id %q at offset %d has a value of %d bytes, too short for a version",
			key.TransactionalID, at.Offset, len(r.Value))
	}
	if version := int16(binary.BigEndian.Uint16(r.Value)); version < 0 || version > maxValueVersion {
		s.logSkippedRecord(at, "value version", version)
		return nil
	}
	var v kmsg.TxnMetadataValue
	if err := v.ReadFrom(r.Value); err != nil {
		return fmt.Errorf("transactional id %q at offset %d: %w", key.TransactionalID, at.Offset, err)
	}
	t, err := transactionFromRecord(key.TransactionalID, &v)
	if err != nil {
		return fmt.Errorf("transactional id %q at offset %d: %w", key.TransactionalID, at.Offset, err)
	}
	s.setOrDeleteTxnState(t.id, &t)
	return nil
}

// transactionFromRecord converts a record value to a transaction. It rejects a PrepareCommit or
// PrepareAbort record without a partition list, because such a transaction would complete without
// any markers.
func transactionFromRecord(id string, v *kmsg.TxnMetadataValue) (transaction, error) {
	t := transaction{
		id:             id,
		producerID:     v.ProducerID,
		prevProducerID: v.PreviousProducerID,
		nextProducerID: v.NextProducerID,
		epoch:          v.ProducerEpoch,
		timeoutMs:      v.TimeoutMillis,
		status:         v.State,
		startMs:        v.StartTimestamp,
		updateMs:       v.LastUpdateTimestamp,
		clientVersion:  v.ClientTransactionVersion,
	}
	if v.State < empty || v.State > completeAbort {
		return t, fmt.Errorf("state %d (%v) is never written to the log", int8(v.State), v.State)
	}
	if v.Topics == nil && t.isPreparingCommitOrAbort() {
		return t, fmt.Errorf("state %v without the transaction's partitions", t.status)
	}
	if t.prevProducerID == t.producerID {
		t.prevProducerID = noID // Newer Kafka releases repeat an unchanged id here.
	}
	if t.status == empty {
		return t, nil // An empty transaction has no partitions, even if a corrupt record lists some.
	}
	for _, topic := range v.Topics {
		t.topics = mergeTopicPartitions(t.topics, []TopicPartitions{{topic.Topic, topic.Partitions}})
	}
	return t, nil
}

func (s *Shard) logSkippedRecord(at coordinator.RecordMetadata, what string, number int16) {
	s.cfg.Logger.Warn("skipped a transaction record that a newer release wrote",
		slog.Int64("offset", at.Offset), slog.String("unknown", what), slog.Int("number", int(number)))
}

// setOrDeleteTxnState sets the state of a transactional id, or deletes the id if t is nil.
func (s *Shard) setOrDeleteTxnState(id string, t *transaction) {
	s.memoryBytes -= s.ids[id].memoryBytes()
	delete(s.ongoing, id)
	if t == nil || t.isRetired() {
		delete(s.distrusted, id)
	}
	if t == nil {
		delete(s.ids, id)
		return
	}
	e, from := &transactionalIDState{transaction: *t, last: noEpoch, sawInit: t.status == empty}, s.ids[id]
	if from != nil {
		e.history = from.history
		if from.producerID == t.producerID && from.epoch == t.epoch {
			e.sawInit, e.connections = e.sawInit || from.sawInit, from.connections
		}
	}
	e.history = e.history.after(from, t)
	if staged := s.staged[id]; staged != nil { // This shard has just written the record.
		e.last = staged.last
	}
	s.ids[id] = e
	s.memoryBytes += e.memoryBytes()
	if t.status == ongoing {
		s.ongoing[id] = struct{}{}
	}
}

// ReplayTxnMarker implements coordinator.Shard. It does nothing, because __transaction_state contains
// no transactional records.
func (s *Shard) ReplayTxnMarker(int64, int16, bool) {}
