package recordtext

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client/serde"
)

// LastTimestampMs is the highest timestamp that franz-go sends unchanged, because it converts each to nanoseconds.
const LastTimestampMs = math.MaxInt64 / 1_000_000

// inputRow is a Row as it is read.
type inputRow struct {
	Topic     string `json:"topic,omitempty"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	// Timestamp is a number of milliseconds, or a string in the form of RFC 3339.
	Timestamp json.RawMessage `json:"timestamp"`
	inputPair
	Headers     []inputPair `json:"headers"`
	Transaction string      `json:"transaction,omitempty"` // committed, aborted or pending.
	Problem     string      `json:"problem,omitempty"`     // Why the record is not whole.
}

// inputPair is a Pair as it is read. The key and the value are each null or a string, unless its encoding is Schema.
// One that was decoded from Protobuf has the full name of its message.
type inputPair struct {
	Key           json.RawMessage `json:"key"`
	KeyEncoding   Encoding        `json:"key_encoding,omitempty"`
	KeyMessage    string          `json:"key_message,omitempty"`
	Value         json.RawMessage `json:"value"`
	ValueEncoding Encoding        `json:"value_encoding,omitempty"`
	ValueMessage  string          `json:"value_message,omitempty"`
}

// quote returns a text as a JSON string.
func quote(text string) json.RawMessage { return appendJSONString(nil, toValidUTF8([]byte(text))) }

func unquote(raw json.RawMessage) (text string, isString bool) {
	isString = len(raw) > 0 && raw[0] == '"' && json.Unmarshal(raw, &text) == nil
	return text, isString
}

var null = json.RawMessage("null")

// JSON reads one object from each line that is not blank. It also reads indented objects, as rpk and jq print them.
func (in Input) JSON() Records {
	isOpen := func(text []byte, wasOpen bool) bool {
		text = bytes.TrimRight(text, " \t")
		return wasOpen && string(text) != "}" || string(text) == "{"
	}
	hasWarned := false
	return parseEach(in.joinLines(isOpen), blameLine(func(line Line) (*kgo.Record, error) {
		if line.isBlank() {
			return nil, errNoRecord
		}
		if bytes.HasPrefix(bytes.TrimSpace(line.Text), []byte("[")) {
			return nil, errors.New("it begins a JSON array; write one object on each line, as jq -c '.[]' does")
		}
		row := inputRow{Partition: -1, Offset: -1}
		if err := unmarshalStrictly(line.Text, &row); err != nil {
			return nil, fmt.Errorf(`%w; write one JSON object on each line, like {"key": "7", "value": "tea"}`, err)
		}
		switch isFromRpk := row.Topic != "" && row.Offset >= 0 && row.Timestamp != nil; {
		case row.Value != nil:
		case !isFromRpk: // A tombstone deletes its key, so it must not come from a slip.
			return nil, errors.New(`it has no "value", which is null for a tombstone`)
		case !hasWarned:
			hasWarned = true
			in.OnWarning(fmt.Sprintf(`line %d: a record of rpk without "value" is sent as a tombstone; older versions of rpk also leave out an empty value`, line.Number))
		}
		return in.toRecord(row)
	}))
}

func unmarshalStrictly(text []byte, v any) error {
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.DisallowUnknownFields()
	err := dec.Decode(v)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // Its message names types of Go.
		return fmt.Errorf("%s cannot be a JSON %s", cmp.Or(wrong.Field, "it"), wrong.Value)
	}
	if err == nil && (len(bytes.TrimSpace(text[dec.InputOffset():])) > 0 || !utf8.Valid(text)) {
		return errors.New("it is not one JSON value in UTF-8")
	}
	return err
}

func (in Input) toRecord(row inputRow) (*kgo.Record, error) {
	switch {
	case row.Problem != "":
		return nil, fmt.Errorf("the export could not read this record (%s); copy the topic with moldau consume --format json", strings.TrimSuffix(row.Problem, "."))
	case row.Transaction == "" || row.Transaction == "committed":
	case row.Transaction != "aborted" && row.Transaction != "pending":
		return nil, fmt.Errorf("the transaction %q is not committed, aborted or pending", row.Transaction)
	case !in.OnUncommitted():
		return nil, errNoRecord
	}
	at, timeErr := parseTimestamp(row.Timestamp)
	key, keyIsNew, keyErr := in.fromJSON(row.Key, row.KeyEncoding, row.KeyMessage, serde.Key)
	value, valueIsNew, valueErr := in.fromJSON(row.Value, row.ValueEncoding, row.ValueMessage, serde.Value)
	r, err := &kgo.Record{Key: key, Value: value, Partition: row.Partition, Timestamp: at}, cmp.Or(timeErr, keyErr, valueErr)
	for _, h := range row.Headers {
		key, _, keyErr := Input{}.fromJSON(h.Key, h.KeyEncoding, "", serde.Key)
		value, _, valueErr := Input{}.fromJSON(h.Value, h.ValueEncoding, "", serde.Value)
		err = cmp.Or(err, keyErr, valueErr)
		// An encoder puts its id before the bytes, and plain JSON has no id. Readers would prefer the old id in a header.
		if name := string(key); (!keyIsNew || name != serde.Key.IDHeader()) && (!valueIsNew || name != serde.Value.IDHeader()) {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: value})
		}
	}
	return r, err
}

// parseTimestamp returns the zero time, which means now, for a record without a timestamp.
func parseTimestamp(raw json.RawMessage) (time.Time, error) {
	text, isString := unquote(raw)
	if !isString {
		text = string(raw)
	}
	ms, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700"} {
			if at, wrong := time.Parse(layout, strings.Replace(text, " ", "T", 1)); wrong == nil {
				ms, err = at.UnixMilli(), nil
			}
		}
	}
	switch {
	case text == "" || text == "null" || err == nil && ms < 0:
		return time.Time{}, nil
	case err != nil || ms > LastTimestampMs:
		return time.Time{}, fmt.Errorf("the timestamp %.40q is not milliseconds since 1970, or a time with its zone such as 2026-01-31T14:00:00Z", text)
	}
	return time.UnixMilli(ms), nil
}

// fromJSON returns the bytes of a key or a value. isNew says that they are not in their old schema any more.
func (in Input) fromJSON(raw json.RawMessage, encoding Encoding, message string, part serde.Part) (data []byte, isNew bool, err error) {
	text, isString := unquote(raw)
	switch data = raw; {
	case encoding == Schema:
	case isString:
		if data, err = encoding.Decode(text); err != nil {
			return nil, false, fmt.Errorf("the %v does not match %[1]v_encoding: %w", part, err)
		}
	case encoding != "":
		return nil, false, fmt.Errorf("%v_encoding %s needs a string", part, encoding)
	case raw == nil || bytes.Equal(raw, null):
		return nil, false, nil
	}
	switch wasDecoded := encoding == Schema || encoding == Decoded; {
	case in.Encoders[part] != nil && (wasDecoded || encoding == ""):
		encoder := in.Encoders[part].WithDefaultMessage(message)
		if wasDecoded && encoder.GuessedMessage() != "" {
			return nil, false, fmt.Errorf("the %v does not name its Protobuf message, and the schema has several; add --%[1]v-message, or export as JSON", part)
		}
		data, err = encodeBySchema(data, encoder, part)
		return data, true, err
	case wasDecoded && !in.PlainJSON:
		return nil, false, fmt.Errorf("the %v was decoded by a schema; add --plain-json to send it as JSON text, or --%[1]v-subject to encode it again", part)
	default:
		return data, wasDecoded, nil
	}
}
