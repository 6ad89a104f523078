package cli

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// maxRecordBytes is the maximum size of one record after its batch is decompressed.
const maxRecordBytes = 128 << 20

func dumpLogCommand() *cobra.Command {
	var records bool
	var format string
	c := &cobra.Command{
		Use:   "dump-log FILE...",
		Short: "Print the contents of Moldau or Kafka log files",
		Long: "Print the contents of files of Moldau or Kafka: segments (.log), indexes (.index,\n" +
			".timeindex, .txnindex) and metadata snapshots (.checkpoint). It decodes records of the\n" +
			"metadata log, committed offsets, transactions and share group states. It hides the\n" +
			"passwords and SCRAM keys of the metadata log. It needs no broker.\n\n" +
			"After a power cut, the newest records may be only in the folder moldau-wal, which this\n" +
			"command does not read. Start the node first, so that it writes them to their segments.",
		Args: requireAtLeastOneArg("FILE"),
		RunE: func(cmd *cobra.Command, files []string) error {
			var errs []error
			for _, name := range files {
				if err := dumpLogOrIndexFile(dumpOutput{cmd.OutOrStdout(), format == "json"}, name, records); err != nil {
					errs = append(errs, fmt.Errorf("%s: %w", name, err))
				}
			}
			return errors.Join(errs...)
		},
	}
	c.Flags().BoolVarP(&records, "records", "r", false, "also print the records of ordinary topics, not only their batches")
	addFormatChoices(c, &format, "`text`, or json for one object per line", "text", "json")
	return c
}

// dumpOutput prints each file, batch, record and index entry as one line.
type dumpOutput struct {
	w      io.Writer
	isJSON bool
}

// dumpFields are the fields of a line of JSON.
type dumpFields = map[string]any

func (o dumpOutput) print(kind string, fields dumpFields, text string) {
	if fields["type"] = kind; o.isJSON {
		line, _ := json.Marshal(fields) // It has only numbers, strings and bytes.
		text = string(line)
	}
	fmt.Fprintln(o.w, text)
}

func dumpLogOrIndexFile(w dumpOutput, name string, records bool) error {
	in, err := textfile.ReadBinary(name, math.MaxInt32) // The largest segment.
	if err != nil {
		return err
	}
	w.print("file", dumpFields{"name": name, "bytes": len(in)}, fmt.Sprintf("%s (%d bytes)", name, len(in)))
	switch strings.ToLower(filepath.Ext(name)) {
	case ".log", ".checkpoint":
		return dumpBatches(w, in, decoderForLogFile(name), records)
	case ".index":
		return dumpIndexEntries(w, in, 8, func(e []byte) (dumpFields, string) {
			offset, position := binary.BigEndian.Uint32(e), binary.BigEndian.Uint32(e[4:])
			return dumpFields{"relative_offset": offset, "position": position}, fmt.Sprintf("offset +%d at byte %d", offset, position)
		})
	case ".timeindex":
		return dumpIndexEntries(w, in, 12, func(e []byte) (dumpFields, string) {
			timestamp, offset := int64(binary.BigEndian.Uint64(e)), binary.BigEndian.Uint32(e[8:])
			return dumpFields{"timestamp": timestamp, "relative_offset": offset}, fmt.Sprintf("timestamp %d at offset +%d", timestamp, offset)
		})
	case ".txnindex":
		return dumpIndexEntries(w, in, 34, func(e []byte) (dumpFields, string) {
			at := func(i int) int64 { return int64(binary.BigEndian.Uint64(e[i:])) }
			return dumpFields{"producer_id": at(2), "first_offset": at(10), "last_offset": at(18), "last_stable_offset": at(26)},
				fmt.Sprintf("producer %d aborted %d to %d, stable offset then %d", at(2), at(10), at(18), at(26))
		})
	}
	return errors.New("unknown kind of file; use .log, .index, .timeindex, .txnindex or .checkpoint")
}

// dumpIndexEntries prints the fixed-size entries of an index file. It stops at an all-zero entry,
// unless that is the first entry. A running Kafka broker preallocates its index files, so their
// unused part contains zeros.
func dumpIndexEntries(w dumpOutput, in []byte, size int, show func([]byte) (dumpFields, string)) error {
	for i := 0; len(in) >= size; i++ {
		if i > 0 && bytes.Equal(in[:size], make([]byte, size)) {
			return nil
		}
		fields, text := show(in[:size])
		w.print("entry", fields, "  "+text)
		in = in[size:]
	}
	if len(in) > 0 {
		return fmt.Errorf("%d bytes after the last complete entry", len(in))
	}
	return nil
}

// recordDecoder returns a record as text, or "" if it cannot decode it.
type recordDecoder func(key, value []byte) string

// decoderForLogFile returns the record decoder for a log file, or nil if there is none. It derives
// the topic from the name of the file's directory.
func decoderForLogFile(name string) recordDecoder {
	abs, err := filepath.Abs(name)
	if err != nil {
		abs = name
	}
	switch dir := filepath.Base(filepath.Dir(abs)); {
	case strings.EqualFold(filepath.Ext(name), ".checkpoint"), strings.HasPrefix(dir, "__cluster_metadata-"):
		return decodeMetadataRecord
	case strings.HasPrefix(dir, "__consumer_offsets-"):
		return decodeConsumerOffsetsRecord
	case strings.HasPrefix(dir, "__transaction_state-"):
		return decodeTransactionRecord
	case strings.HasPrefix(dir, "__share_group_state-"):
		return decodeShareStateRecord
	}
	return nil
}

func dumpBatches(w dumpOutput, in []byte, decode recordDecoder, records bool) error {
	position := 0
	var errs []error
	for len(in) > 0 {
		b, rest, err := batch.ParseStored(in)
		if err != nil {
			return errors.Join(append(errs, fmt.Errorf("at byte %d: %w", position, err))...)
		}
		state := "crc ok"
		if err := b.CheckCRC(); err != nil {
			state = err.Error()
		}
		if batch.IsOldMessage(in) {
			state += fmt.Sprintf(", message format %d", batch.Batch(in).Magic())
		}
		size := len(in) - len(rest)
		w.print("batch", dumpFields{
			"first_offset": b.BaseOffset(), "last_offset": b.LastOffset(), "records": b.RecordCount(), "leader_epoch": b.LeaderEpoch(),
			"compression": fmt.Sprint(b.Codec()), "producer_id": b.ProducerID(), "producer_epoch": b.ProducerEpoch(), "sequence": b.BaseSequence(),
			"max_timestamp": b.MaxTimestamp(), "transactional": b.IsTransactional(), "control": b.IsControl(), "bytes": size, "position": position, "state": state,
		}, fmt.Sprintf("  offsets %d to %d, %d records, epoch %d, %s, producer %d/%d seq %d, time %d%s, %d bytes at %d, %s",
			b.BaseOffset(), b.LastOffset(), b.RecordCount(), b.LeaderEpoch(), b.Codec(), b.ProducerID(), b.ProducerEpoch(),
			b.BaseSequence(), b.MaxTimestamp(), formatBatchFlags(b), size, position, state))
		if records || decode != nil || b.IsControl() {
			if err := dumpRecords(w, b, decode); err != nil {
				errs = append(errs, fmt.Errorf("at byte %d: %w", position, err)) // The next batch may be fine.
			}
		}
		position += size
		in = rest
	}
	return errors.Join(errs...)
}

func formatBatchFlags(b batch.Batch) string {
	var s string
	if b.IsTransactional() {
		s += ", transactional"
	}
	if b.IsControl() {
		s += ", control"
	}
	if b.UsesLogAppendTime() {
		s += ", append time"
	}
	return s
}

func dumpRecords(w dumpOutput, b batch.Batch, decode recordDecoder) error {
	it := b.Records(maxRecordBytes)
	defer it.Close()
	for it.Next() {
		r := it.Record()
		line := ""
		switch {
		case b.IsControl():
			line = decodeControlRecord(r.Key, r.Value)
		case decode != nil:
			line = decode(r.Key, r.Value)
		}
		fields := dumpFields{"offset": it.Offset(), "decoded": line} // Without the bytes, which may have the secrets that line hides.
		if line == "" {
			fields = dumpFields{"offset": it.Offset(), "key_base64": r.Key, "value_base64": r.Value}
			line = fmt.Sprintf("key %s value %s", quoteOrNull(r.Key), quoteOrNull(r.Value))
		}
		w.print("record", fields, fmt.Sprintf("    %d: %s", it.Offset(), line))
	}
	return it.Err()
}

func quoteOrNull(b []byte) string {
	if b == nil {
		return "null"
	}
	return fmt.Sprintf("%q", b)
}

// formatRecordAsJSON formats a decoded record as its name followed by its JSON encoding.
func formatRecordAsJSON(name string, v any) string {
	out, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprintf("%s %+v", name, v)
	}
	return name + " " + string(out)
}

func decodeControlRecord(key, value []byte) string {
	typ, ok := batch.ParseControlType(key)
	if !ok {
		return ""
	}
	switch typ {
	case batch.ControlAbort:
		return "ABORT"
	case batch.ControlCommit:
		return "COMMIT"
	}
	r, err := metadata.DecodeControlRecord(typ, value)
	if err != nil {
		return err.Error()
	}
	name := strings.TrimPrefix(fmt.Sprintf("%T", r), "*metadata.")
	return formatRecordAsJSON(strings.TrimSuffix(strings.TrimSuffix(name, "Record"), "Message"), r)
}

func decodeMetadataRecord(_, value []byte) string {
	r, version, err := metadata.DecodeRecordAndVersion(value)
	if err != nil {
		return err.Error()
	}
	switch r := r.(type) {
	case *metadata.UserScramCredentialRecord:
		r.Salt, r.StoredKey, r.ServerKey = nil, nil, nil // These fields would allow offline password guessing.
	case *metadata.ConfigRecord:
		if r.Value != nil && client.IsSecretSetting(r.Name) {
			r.Value = new(client.Hidden)
		}
	}
	return formatRecordAsJSON(fmt.Sprintf("%s v%d", r.RecordType(), version), r)
}

// coordinatorRecordType returns the version number at the start of a coordinator record's key, which
// identifies the record type. It returns -1 if the key is too short.
func coordinatorRecordType(key []byte) int16 {
	if len(key) < 2 {
		return -1
	}
	return int16(binary.BigEndian.Uint16(key))
}

func decodeConsumerOffsetsRecord(key, value []byte) string {
	switch typ := coordinatorRecordType(key); typ {
	case 0, 1:
		var k kmsg.OffsetCommitKey
		if k.ReadFrom(key) != nil {
			return ""
		}
		name := fmt.Sprintf("offset of group %s for %s-%d", k.Group, k.Topic, k.Partition)
		if value == nil {
			return name + " deleted"
		}
		var v kmsg.OffsetCommitValue
		if v.ReadFrom(value) != nil {
			return ""
		}
		return fmt.Sprintf("%s = %d (epoch %d, metadata %q, committed %d)", name, v.Offset, v.LeaderEpoch, v.Metadata, v.CommitTimestamp)
	case 2:
		var k kmsg.GroupMetadataKey
		if k.ReadFrom(key) != nil {
			return ""
		}
		if value == nil {
			return fmt.Sprintf("group %s deleted", k.Group)
		}
		var v kmsg.GroupMetadataValue
		if v.ReadFrom(value) != nil {
			return ""
		}
		return fmt.Sprintf("group %s generation %d, %d members, protocol type %q", k.Group, v.Generation, len(v.Members), v.ProtocolType)
	}
	return ""
}

func decodeTransactionRecord(key, value []byte) string {
	var k kmsg.TxnMetadataKey
	if coordinatorRecordType(key) != 0 || k.ReadFrom(key) != nil {
		return ""
	}
	if value == nil {
		return fmt.Sprintf("transactional id %s deleted", k.TransactionalID)
	}
	var v kmsg.TxnMetadataValue
	if v.ReadFrom(value) != nil {
		return ""
	}
	return fmt.Sprintf("transactional id %s: producer %d/%d, %v, started %d", k.TransactionalID, v.ProducerID, v.ProducerEpoch, v.State, v.StartTimestamp)
}

// decodeShareStateRecord decodes a record of __share_group_state; see docs/internals/format/share-records.md.
func decodeShareStateRecord(key, value []byte) string {
	const snapshotType, updateType = 0, 1
	k, v := kbin.Reader{Src: key}, kbin.Reader{Src: value}
	typ, group, topicID, partition := k.Int16(), k.String(), k.Uuid(), k.Int32()
	if !k.Ok() || typ != snapshotType && typ != updateType {
		return ""
	}
	name := fmt.Sprintf("state of share group %s for %s:%d", group, kafkaid.ID(topicID).String(), partition)
	var fields []string
	switch version := v.Int16(); {
	case value == nil:
		return name + " deleted"
	case version != 0:
		return ""
	case typ == snapshotType:
		fields = append(fields, fmt.Sprintf("snapshot %d, state epoch %d, leader epoch %d, start offset %d, created %d, written %d",
			v.Int32(), v.Int32(), v.Int32(), v.Int64(), v.Int64(), v.Int64()))
	default:
		fields = append(fields, fmt.Sprintf("update of snapshot %d, leader epoch %d, start offset %d", v.Int32(), v.Int32(), v.Int64()))
	}
	for n := v.CompactArrayLen(); n > 0 && v.Ok(); n-- {
		fields = append(fields, fmt.Sprintf("%d to %d %s (delivery count %d)", v.Int64(), v.Int64(), formatDeliveryState(v.Int8()), v.Int16()))
		readTaggedFields(&v)
	}
	if count := readTaggedFields(&v)[0]; len(count) == 4 {
		fields = append(fields, fmt.Sprintf("%d finished", int32(binary.BigEndian.Uint32(count))))
	}
	if !v.Ok() {
		return ""
	}
	return name + ": " + strings.Join(fields, ", ")
}

// readTaggedFields returns the values of a structure's tagged fields, by tag.
func readTaggedFields(r *kbin.Reader) map[uint32][]byte {
	fields := map[uint32][]byte{}
	for n := r.Uvarint(); n > 0 && r.Ok(); n-- {
		tag := r.Uvarint()
		fields[tag] = r.Span(int(r.Uvarint()))
	}
	return fields
}

func formatDeliveryState(state int8) string {
	if names := [...]string{"available", "acquired", "acknowledged", "archiving", "archived"}; state >= 0 && int(state) < len(names) {
		return names[state]
	}
	return fmt.Sprintf("state %d", state)
}
