package batch

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// apacheEnv is the environment variable with the address (host:port) of an Apache Kafka broker. The
// tests in this file send that broker the test inputs of ValidateForAppend, and compare the results.
const apacheEnv = "MOLDAU_APACHE"

// apacheClient is a client of the Apache Kafka broker that the tests use as the reference.
type apacheClient struct {
	client *kgo.Client
	admin  *kadm.Client
	broker *kgo.Broker
	prefix string
	topics int
}

// dialApache connects to the Apache Kafka broker, and limits Produce requests to the given version.
// It skips the test if no broker is configured.
func dialApache(t *testing.T, produce int16) *apacheClient {
	addr := os.Getenv(apacheEnv)
	if addr == "" {
		t.Skipf("SKIP apache: %s is not set", apacheEnv)
	}
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.Produce), produce)
	versions.SetMaxKeyVersion(int16(kmsg.Fetch), 12)
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.MaxVersions(versions))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	a := &apacheClient{client: client, admin: kadm.NewClient(client), prefix: fmt.Sprintf("batch-%d", time.Now().UnixNano())}
	brokers, err := a.admin.ListBrokers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	a.broker = client.Broker(int(brokers[0].NodeID))
	return a
}

// createTopic creates a topic whose settings match r, and returns its name. The topic is deleted after the
// test.
func (a *apacheClient) createTopic(t *testing.T, r ValidationRules) string {
	a.topics++
	name := a.prefix + "-" + strconv.Itoa(a.topics)
	set := map[string]*string{
		"max.message.bytes":               kadm.StringPtr(strconv.Itoa(cmp.Or(r.MaxBytes, math.MaxInt32))),
		"message.timestamp.type":          kadm.StringPtr("CreateTime"),
		"message.timestamp.before.max.ms": kadm.StringPtr(strconv.FormatInt(r.BeforeMaxMs, 10)),
		"message.timestamp.after.max.ms":  kadm.StringPtr(strconv.FormatInt(r.AfterMaxMs, 10)),
	}
	if r.LogAppendTime {
		set["message.timestamp.type"] = kadm.StringPtr("LogAppendTime")
	}
	if r.MaxRecordBytes > 0 {
		set["max.decompressed.message.bytes"] = kadm.StringPtr(strconv.FormatInt(r.MaxRecordBytes, 10))
	}
	if r.Compacted {
		set["cleanup.policy"] = kadm.StringPtr("compact")
	}
	if r.Recompress {
		name := r.Codec.String()
		if r.Codec == codec.None {
			name = "uncompressed"
		}
		set["compression.type"] = kadm.StringPtr(name)
	}
	made, err := a.admin.CreateTopic(t.Context(), 1, 1, set, name)
	if err := errors.Join(err, made.Err); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := a.admin.DeleteTopics(context.WithoutCancel(t.Context()), name); err != nil {
			t.Log(err)
		}
	})
	return name
}

// produce sends in as the records of one partition. It returns a short label for the broker's error
// code, the indexes of the rejected records, and the base offset.
func (a *apacheClient) produce(t *testing.T, topic string, in []byte) (verdict string, faulty []int32, base int64) {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 5000
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: in}}}}
	var part kmsg.ProduceResponseTopicPartition
	for {
		resp, err := a.broker.RetriableRequest(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		part = resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		// Retry while the broker does not know the new topic yet.
		if part.ErrorCode != kerr.UnknownTopicOrPartition.Code && part.ErrorCode != kerr.NotLeaderForPartition.Code {
			break
		}
	}
	for _, e := range part.ErrorRecords {
		faulty = append(faulty, e.RelativeOffset)
	}
	verdict, known := map[int16]string{
		0:                                    "ok",
		kerr.CorruptMessage.Code:             "corrupt",
		kerr.InvalidRecord.Code:              "invalid",
		kerr.InvalidTimestamp.Code:           "timestamp",
		kerr.MessageTooLarge.Code:            "large",
		kerr.UnsupportedCompressionType.Code: "codec",
		kerr.UnknownServerError.Code:         "unknown",
		kerr.TransactionalIDAuthorizationFailed.Code: "transactional",
	}[part.ErrorCode]
	if !known {
		verdict = kerr.ErrorForCode(part.ErrorCode).Error()
	}
	return verdict, faulty, part.BaseOffset
}

// fetchBatch fetches the batch at offset from the broker.
func (a *apacheClient) fetchBatch(t *testing.T, topic string, offset int64) Batch {
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.MaxWaitMillis, req.MinBytes = 1<<30, 1000, 1
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic = topic
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.FetchOffset, rp.PartitionMaxBytes = offset, 1<<30
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := a.broker.RetriableRequest(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	part := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(part.ErrorCode); err != nil {
		t.Fatal(err)
	}
	b, _, err := ParseFirstBatch(part.RecordBatches)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestApacheHeaders(t *testing.T) {
	newest, oldest := dialApache(t, 9), dialApache(t, 6)
	byRules := map[ValidationRules]string{}
	for name, tc := range headerCases() {
		t.Run(name, func(t *testing.T) {
			a := newest
			if !tc.rules.AllowZstd {
				a = oldest
			}
			topic, ok := byRules[tc.rules]
			if !ok {
				topic = a.createTopic(t, tc.rules)
			}
			got, _, _ := a.produce(t, topic, tc.in)
			if want := cmp.Or(tc.apache, tc.want); got != want {
				t.Errorf("Apache says %s, expected %s", got, want)
			}
		})
	}
}

func TestApacheRecords(t *testing.T) {
	a := dialApache(t, 9)
	for name := range recordCases(0) {
		t.Run(name, func(t *testing.T) {
			r := defaults
			for _, change := range recordCases(0)[name].rules {
				change(&r)
			}
			topic := a.createTopic(t, r)
			for c := codec.None; c <= codec.Zstd; c++ {
				r.NowMs = time.Now().UnixMilli()
				tc := recordCases(r.NowMs)[name]
				verdict, faulty, base := a.produce(t, topic, tc.batch(c))
				if verdict != tc.want {
					t.Errorf("%v: Apache says %s, expected %s", c, verdict, tc.want)
				}
				if diff := gocmp.Diff(tc.faulty, faulty); diff != "" {
					t.Errorf("%v: records at fault, expected (-), Apache (+):\n%s", c, diff)
				}
				if verdict == "ok" && tc.want == "ok" {
					compareWithApacheBatch(t, tc.batch(c), r, a.fetchBatch(t, topic, base))
				}
			}
		})
	}
}

// compareWithApacheBatch checks that ValidateForAppend turns in into the same batch that Apache Kafka stored.
func compareWithApacheBatch(t *testing.T, in Batch, r ValidationRules, theirs Batch) {
	t.Helper()
	if r.LogAppendTime {
		r.NowMs = theirs.MaxTimestamp()
	}
	ours, err := ValidateForAppend(in, r)
	if err != nil {
		t.Error(err)
		return
	}
	ours.SetBaseOffset(theirs.BaseOffset())
	ours.SetLeaderEpoch(theirs.LeaderEpoch())
	if bytes.Equal(ours, theirs) {
		return
	}
	// After recompression, the compressed bytes may differ. The header fields and records must not.
	want, err1 := readTestRecords(theirs, 0)
	got, err2 := readTestRecords(ours, 0)
	diff := diffRecords(want, got)
	if !bytes.Equal(theirs[atAttributes:HeaderLen], ours[atAttributes:HeaderLen]) || err1 != nil || err2 != nil || diff != "" || ours.Codec() == codec.None {
		t.Errorf("Apache stored\n%x, we\n%x\n%v, %v, records (Apache -, ours +):\n%s", []byte(theirs), []byte(ours), err1, err2, diff)
	}
}

// TestApacheBadRecords checks that Apache Kafka also rejects unparsable records as invalid. The
// exception is a malformed length in an uncompressed batch, for which Kafka reports an unknown error.
func TestApacheBadRecords(t *testing.T) {
	a := dialApache(t, 9)
	topic := a.createTopic(t, defaults)
	for name, tc := range badRecords() {
		for c := codec.None; c <= codec.Zstd; c++ {
			want := "invalid"
			if name == "length without end" && c == codec.None {
				want = "unknown"
			}
			verdict, faulty, _ := a.produce(t, topic, batchOfRawRecords(t, c, tc.count, tc.payload))
			if verdict != want || len(faulty) > 0 {
				t.Errorf("%s, %v: Apache says %s %v", name, c, verdict, faulty)
			}
		}
	}
}

// TestApacheRecordSize runs the cases of TestAdmitRecordSize against Apache Kafka.
func TestApacheRecordSize(t *testing.T) {
	a := dialApache(t, 9)
	for _, size := range recordSizes {
		exact := a.createTopic(t, rulesWith(func(r *ValidationRules) { r.MaxBytes, r.MaxRecordBytes = 0, recordBodySize(size) }))
		less := a.createTopic(t, rulesWith(func(r *ValidationRules) { r.MaxBytes, r.MaxRecordBytes = 0, recordBodySize(size)-1 }))
		for c := codec.None; c <= codec.Zstd; c++ {
			in := twoRecordBatch(t, c, size)
			if verdict, _, _ := a.produce(t, exact, in); verdict != "ok" {
				t.Errorf("%v, exactly the limit: Apache says %s", c, verdict)
			}
			want := "invalid"
			if c == codec.None {
				want = "ok"
			}
			if verdict, _, _ := a.produce(t, less, in); verdict != want {
				t.Errorf("%v, a byte over the limit: Apache says %s, expected %s", c, verdict, want)
			}
		}
	}
}

// TestApacheLZ4Checksums checks that both Apache Kafka and ValidateForAppend ignore a wrong LZ4
// content checksum, and reject a wrong LZ4 header checksum.
func TestApacheLZ4Checksums(t *testing.T) {
	a := dialApache(t, 9)
	topic := a.createTopic(t, defaults)
	for name, tc := range map[string]struct {
		header string // The LZ4 header from the flags on. The flags announce a content checksum.
		want   string
	}{
		"wrong content checksum": {"\x64\x40\xa7", "ok"},
		"wrong header checksum":  {"\x64\x40\xa8", "unknown"},
	} {
		in := batchOfRawRecords(t, codec.LZ4, 1, rawRecord(byte(0), 0, 0, 1, "k", 1, "v", 0))
		copy(in.RawRecords()[4:], tc.header)
		in = append(in, "none"...)
		in.setLength()
		in.UpdateCRC()
		if verdict, _, _ := a.produce(t, topic, in); verdict != tc.want {
			t.Errorf("%s: Apache says %s", name, verdict)
		}
		if _, err := ValidateForAppend(in, defaults); (err == nil) != (tc.want == "ok") {
			t.Errorf("%s: we say %v", name, err)
		}
	}
}

// TestApacheOffsetDeltas documents how Apache Kafka handles offset deltas with a gap. Unlike
// ValidateForAppend, it stores an uncompressed batch with the gap.
func TestApacheOffsetDeltas(t *testing.T) {
	a := dialApache(t, 9)
	topic := a.createTopic(t, defaults)
	records := [][]byte{rawRecord(byte(0), 0, 0, 1, "a", -1, 0), rawRecord(byte(0), 1, 5, 1, "b", -1, 0)}
	if verdict, _, _ := a.produce(t, topic, batchOfRawRecords(t, codec.Gzip, 2, records...)); verdict != "unknown" {
		t.Errorf("compressed: Apache says %s", verdict)
	}
	verdict, _, base := a.produce(t, topic, batchOfRawRecords(t, codec.None, 2, records...))
	if verdict != "ok" {
		t.Fatalf("uncompressed: Apache says %s", verdict)
	}
	got, err := readTestRecords(a.fetchBatch(t, topic, base), 0)
	if err != nil || got[1].Offset != base+5 {
		t.Errorf("the second record at base %d is %+v, %v", base, got[1], err)
	}
	r := rulesWith(func(r *ValidationRules) { r.Recompress, r.Codec = true, codec.Zstd })
	topic = a.createTopic(t, r)
	in := batchOfRawRecords(t, codec.Gzip, 2, records...)
	verdict, _, base = a.produce(t, topic, in)
	if verdict != "ok" {
		t.Fatalf("recompressed: Apache says %s", verdict)
	}
	compareWithApacheBatch(t, in, r, a.fetchBatch(t, topic, base))
}

// TestApacheRecompresses checks that Apache Kafka and ValidateForAppend give the same result for each
// pair of source and target codec. If MOLDAU_GOLDEN names a directory, it writes the golden files of
// TestGolden there.
func TestApacheRecompresses(t *testing.T) {
	a := dialApache(t, 9)
	for c := codec.None; c <= codec.Zstd; c++ {
		r := rulesWith(func(r *ValidationRules) { r.Recompress, r.Codec = true, c })
		topic := a.createTopic(t, r)
		for from := codec.None; from <= codec.Zstd; from++ {
			in := sampleBatch(from, 40, 60)
			verdict, _, base := a.produce(t, topic, in)
			if verdict != "ok" {
				t.Fatalf("%v to %v: Apache says %s", from, c, verdict)
			}
			theirs := a.fetchBatch(t, topic, base)
			compareWithApacheBatch(t, in, r, theirs)
			if dir := os.Getenv("MOLDAU_GOLDEN"); dir != "" && from == (c+1)%5 {
				if err := os.WriteFile(dir+"/apache-"+c.String()+".batch", theirs, 0o644); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

// TestApacheMarkers commits one transaction and aborts another on Apache Kafka, and fetches their
// markers. If MOLDAU_GOLDEN names a directory, it writes them there as golden files.
func TestApacheMarkers(t *testing.T) {
	a := dialApache(t, 9)
	topic := a.createTopic(t, defaults)
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(apacheEnv)), kgo.TransactionalID(topic), kgo.DefaultProduceTopic(topic))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for i, name := range []string{"commit", "abort"} {
		if err := client.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := client.ProduceSync(t.Context(), kgo.StringRecord("v")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		if err := client.EndTransaction(t.Context(), name == "commit"); err != nil {
			t.Fatal(err)
		}
		marker := a.fetchBatch(t, topic, int64(2*i+1))
		if !marker.IsControl() || !marker.IsTransactional() || marker.RecordCount() != 1 {
			t.Errorf("%s: %x", name, []byte(marker))
		}
		if dir := os.Getenv("MOLDAU_GOLDEN"); dir != "" {
			if err := os.WriteFile(dir+"/apache-"+name+".batch", marker, 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}
