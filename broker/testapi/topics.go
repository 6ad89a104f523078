package testapi

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

// maxRecordsBytes limits the keys, values and headers in one response.
const maxRecordsBytes = 64 << 20

// maxRecords limits the records in one response.
const maxRecords = 100_000

type jsonRecord struct {
	Partition   int32           `json:"partition" default:"0" min:"-1" doc:"When writing, -1 chooses the partition from the key, as Java's producer does."`
	Offset      int64           `json:"offset" default:"0" doc:"Ignored when writing."`
	TimestampMs *int64          `json:"timestampMs,omitzero" doc:"Milliseconds since 1970. Default: now."`
	Key         *string         `json:"key"`
	Value       *string         `json:"value"`
	Headers     []jsonHeader    `json:"headers,omitzero"`
	JSON        json.RawMessage `json:"json,omitzero" doc:"Only for writing, in place of value: any JSON. It is stored without spaces, and with sorted keys."`
}

type jsonHeader struct {
	Key   string  `json:"key"`
	Value *string `json:"value"`
}

type recordList struct {
	Records []jsonRecord `json:"records"`
}

type recordEncodingInput struct {
	Encoding string `json:"encoding" default:"text" enum:"text,base64" doc:"How keys, values and header values are written. With text, reading bytes that are not UTF-8 is an error."`
}

func (e recordEncodingInput) decodeRecords(in []jsonRecord) (out []testcluster.Record, err error) {
	decode := func(text *string) []byte {
		if text == nil || err != nil {
			return nil
		}
		data := []byte(*text)
		if e.Encoding == "base64" {
			data, err = base64.StdEncoding.DecodeString(*text)
		}
		return data
	}
	for i, r := range in {
		record := testcluster.Record{Partition: r.Partition, Key: decode(r.Key), Value: decode(r.Value)}
		if r.JSON != nil {
			if record.Value = r.JSON; r.Value != nil {
				err = errors.New("it has both value and json")
			}
		}
		if r.TimestampMs != nil {
			record.Time = time.UnixMilli(*r.TimestampMs)
		}
		for _, h := range r.Headers {
			record.Headers = append(record.Headers, testcluster.Header{Key: h.Key, Value: decode(h.Value)})
		}
		if err != nil {
			return nil, fmt.Errorf("records[%d]: %w", i, err)
		}
		out = append(out, record)
	}
	return out, nil
}

func (e recordEncodingInput) encodeRecords(in []testcluster.Record) (recordList, error) {
	encode := func(data []byte) *string {
		switch {
		case data == nil:
			return nil
		case e.Encoding == "base64":
			return new(base64.StdEncoding.EncodeToString(data))
		}
		return new(string(data))
	}
	out := make([]jsonRecord, len(in))
	isBinary := func(h testcluster.Header) bool { return !utf8.Valid(h.Value) }
	for i, r := range in {
		if e.Encoding != "base64" && (!utf8.Valid(r.Key) || !utf8.Valid(r.Value) || slices.ContainsFunc(r.Headers, isBinary)) {
			return recordList{}, fmt.Errorf("the record at offset %d of partition %d is not UTF-8; set encoding to base64", r.Offset, r.Partition)
		}
		out[i] = jsonRecord{r.Partition, r.Offset, new(r.Time.UnixMilli()), encode(r.Key), encode(r.Value), []jsonHeader{}, nil}
		for _, h := range r.Headers {
			out[i].Headers = append(out[i].Headers, jsonHeader{h.Key, encode(h.Value)})
		}
	}
	return recordList{out}, nil
}

type topicNameInput struct {
	Topic string `json:"topic"`
}

type createTopicInput struct {
	recordEncodingInput
	Name       string            `json:"name"`
	Partitions int32             `json:"partitions,omitzero" min:"1" max:"10000" doc:"Default: num.partitions, which is 1."`
	Replicas   int16             `json:"replicas,omitzero" min:"1" doc:"Default: one on each node, but at most 3."`
	Configs    map[string]string `json:"configs,omitzero" doc:"Topic configs with Kafka's names."`
	Records    []jsonRecord      `json:"records,omitzero" doc:"The first records."`
}

func (in createTopicInput) toTopic() broker.Topic {
	return broker.Topic{Name: in.Name, Partitions: cmp.Or(in.Partitions, -1), Replicas: in.Replicas, Configs: in.Configs}
}

func (c operationContext) createTopic(in createTopicInput) (testcluster.TopicState, error) {
	if _, err := in.decodeRecords(in.Records); err != nil {
		return testcluster.TopicState{}, err // Without the topic, the corrected request can succeed.
	}
	state, err := c.cluster.CreateTopic(c.ctx, in.toTopic())
	if err != nil || len(in.Records) == 0 {
		return state, err
	}
	if state, err = c.produceRecords(produceInput{topicNameInput{in.Name}, recordList{in.Records}, in.recordEncodingInput}); err != nil {
		_ = c.cluster.DeleteTopic(c.ctx, in.Name) // The caller needs the first error.
	}
	return state, err
}

func (c operationContext) listTopics(emptyPayload) (nameList, error) {
	names, err := c.cluster.ListTopics(c.ctx)
	return nameList{names}, err
}

func (c operationContext) describeTopic(in topicNameInput) (testcluster.TopicState, error) {
	return c.cluster.DescribeTopic(c.ctx, in.Topic)
}

func (c operationContext) deleteTopic(in topicNameInput) (emptyPayload, error) {
	return emptyPayload{}, c.cluster.DeleteTopic(c.ctx, in.Topic)
}

type produceInput struct {
	topicNameInput
	recordList
	recordEncodingInput
}

func (c operationContext) produceRecords(in produceInput) (testcluster.TopicState, error) {
	records, err := in.decodeRecords(in.Records)
	if err == nil {
		err = c.cluster.Produce(c.ctx, in.Topic, records)
	}
	if err != nil {
		return testcluster.TopicState{}, err
	}
	return c.describeTopic(in.topicNameInput)
}

type ageInput struct {
	topicNameInput
	Millis int64 `json:"ms" min:"0" max:"315360000000" doc:"How much older the records become, in milliseconds."`
}

func (c operationContext) ageRecords(in ageInput) (emptyPayload, error) {
	return emptyPayload{}, c.cluster.Age(c.ctx, in.Topic, time.Duration(in.Millis)*time.Millisecond)
}

type readRecordsInput struct {
	topicNameInput
	recordEncodingInput
	Partition  *int32 `json:"partition,omitzero" min:"0" doc:"Default: all partitions."`
	FromOffset int64  `json:"fromOffset" default:"0" min:"0" doc:"The first offset in each partition."`
	Isolation  string `json:"isolation" default:"read_uncommitted" enum:"read_uncommitted,read_committed" doc:"Like a consumer's isolation.level."`
	Decode     bool   `json:"decode,omitzero" doc:"Return each key and value that has a schema id as JSON. The cluster needs a schema registry."`
	Limit      int    `json:"limit,omitzero" min:"1" max:"100000" doc:"The most records to return. Without it, more than 100000 records are an error."`
}

func (in readRecordsInput) toQuery() testcluster.RecordQuery {
	return testcluster.RecordQuery{
		Topic: in.Topic, Partition: in.Partition, FromOffset: in.FromOffset, CommittedOnly: in.Isolation == "read_committed",
		MaxRecords: cmp.Or(in.Limit, maxRecords+1), MaxBytes: maxRecordsBytes, Decode: in.Decode,
	}
}

func (c operationContext) readRecords(in readRecordsInput) (recordList, error) {
	records, err := c.cluster.ReadRecords(c.ctx, in.toQuery())
	if err != nil {
		return recordList{}, err
	}
	return in.toRecordList(records)
}

// toRecordList leaves records out only if the request has set a limit.
func (in readRecordsInput) toRecordList(records []testcluster.Record) (recordList, error) {
	if in.Limit == 0 && len(records) > maxRecords {
		return recordList{}, fmt.Errorf("topic %s has more than %d records; set limit, and read the rest by partition and fromOffset", in.Topic, maxRecords)
	}
	return in.encodeRecords(records[:min(len(records), cmp.Or(in.Limit, maxRecords))])
}
