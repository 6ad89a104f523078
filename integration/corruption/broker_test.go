package corruption

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

var big = binary.BigEndian

// answerIn is the time limit for one request, including retries, to a broker with corrupt files.
const answerIn = 20 * time.Second

// corruptionTestBroker starts a broker on corrupt data directories. The field name selects the broker:
// "Moldau" or "Apache".
type corruptionTestBroker struct {
	t    *testing.T
	name string
}

// start starts the broker on dir and waits until it answers. ok is false if the broker does not
// start. The function end kills the broker and returns its log output.
func (b corruptionTestBroker) start(dir string) (addr string, end func() string, ok bool) {
	b.t.Helper()
	port, controller := integration.FindFreePort(b.t), integration.FindFreePort(b.t)
	addr = "127.0.0.1:" + port
	cmd := exec.Command(integration.BinaryPath(b.t), "serve", "--listen", addr, "--data-dir", dir)
	if b.name == "Apache" {
		properties := filepath.Join(b.t.TempDir(), "server.properties")
		text := fmt.Sprintf("process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:%s\n"+
			"listeners=PLAINTEXT://%s,CONTROLLER://127.0.0.1:%[1]s\ncontroller.listener.names=CONTROLLER\nlog.dirs=%[3]s\n"+
			"transaction.state.log.min.isr=1\nbroker.heartbeat.interval.ms=200\nbroker.session.timeout.ms=3000\n"+
			"initial.broker.registration.timeout.ms=20000\nlog.cleaner.dedupe.buffer.size=2097152\n", controller, addr, dir)
		if err := os.WriteFile(properties, []byte(text), 0o600); err != nil {
			b.t.Fatal(err)
		}
		cmd = exec.Command("java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto",
			"-Dlog4j2.configurationFile="+filepath.Join(integration.ApacheHome(), "bin", "log4j2-server.properties"),
			"-cp", filepath.Join(integration.ApacheHome(), "libs", "*"), "kafka.Kafka", properties)
	}
	p := integration.Launch(b.t, cmd)
	end = func() string {
		p.Kill()
		return p.Log.String()
	}
	client := newCorruptionTestClient(b.t, addr)
	defer client.Close()
	ctx, cancel := context.WithTimeout(b.t.Context(), integration.ReadyIn)
	defer cancel()
	// After a timeout, ok is false.
	_ = integration.Poll(integration.ReadyIn, integration.Often, integration.Condition("the broker", func() bool {
		// Wait for the log line too, because Apache Kafka may listen for a moment before its start fails.
		ok = (b.name != "Apache" || strings.Contains(p.Log.String(), "Kafka Server started")) && client.Ping(ctx) == nil
		return ok || p.HasCrashed()
	}))
	if !ok {
		lines := strings.Split(strings.TrimSpace(end()), "\n")
		if i := slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, "ERROR") }); i >= 0 {
			lines = lines[i:][:1]
		}
		b.t.Logf("%s does not start: %s", b.name, lines[len(lines)-1])
	}
	return addr, end, ok
}

// measureRecovery starts the broker on dir and reports how much data survived the corruption. It reads each topic
// and writes one new record to it. For Moldau, it then kills and restarts the broker and checks that
// the new records are still there.
//
// Some names in topics are not real topics, but stand for a corrupt partition of a coordinator. For
// these names it counts the surviving groups or transactional ids.
func (b corruptionTestBroker) measureRecovery(dir string, topics []string) recoveryResult {
	addr, end, ok := b.start(dir)
	if !ok {
		return recoveryResult{}
	}
	defer end()
	out := recoveryResult{started: true, topics: make(map[string]topicRecovery)}
	ends := make(map[string]int64)
	client := newCorruptionTestClient(b.t, addr)
	defer client.Close()
	list, err := kadm.NewClient(client).ListTopics(b.t.Context())
	if err != nil {
		b.t.Logf("%s lists no topics: %v", b.name, err)
		return recoveryResult{}
	}
	for _, topic := range topics {
		s := topicRecovery{topics: 1, total: corruptionTotal}
		if list.Has(topic) {
			s.records, s.notes = countReadableRecords(b.t, client, list[topic], 0)
			if ends[topic], err = produceOne(b.t, client, topic); err != nil {
				if b.name != "Apache" {
					b.t.Fatalf("a new record for %s: %v\n%s", topic, err, end())
				}
				s.notes = append(s.notes, "refuses records")
			}
		}
		out.topics[topic] = s
	}
	countCoordinatorState(b.t, client, corruptTopicName(partitionFiles[0], harmNames[0]), topics, out.topics)
	end()
	if b.name == "Apache" { // Skip the restart, because Apache Kafka starts slowly.
		for topic, s := range out.topics {
			s.kept = 1
			out.topics[topic] = s
		}
		return out
	}
	if addr, end, ok = b.start(dir); !ok {
		return out
	}
	defer end()
	client = newCorruptionTestClient(b.t, addr)
	defer client.Close()
	for topic, offset := range ends {
		if n, _ := countReadableRecords(b.t, client, list[topic], offset); n > 0 {
			s := out.topics[topic]
			s.kept = 1
			out.topics[topic] = s
		}
	}
	return out
}

// produceOne writes a record and returns its offset. It has its own time limit, because an
// idempotent producer retries a batch that it has sent even after the context has ended.
func produceOne(t *testing.T, client *kgo.Client, topic string) (int64, error) {
	t.Helper()
	done := make(chan error, 1)
	record := &kgo.Record{Topic: topic, Value: []byte("new")}
	client.Produce(t.Context(), record, func(_ *kgo.Record, err error) { done <- err })
	select {
	case err := <-done:
		return record.Offset, err
	case <-time.After(answerIn):
		return 0, fmt.Errorf("not acknowledged after %v", answerIn)
	}
}

// countReadableRecords counts the committed records of partition 0, starting at the offset from. If it meets a
// problem that would block a consumer forever, it adds a note and skips the problem.
func countReadableRecords(t *testing.T, client *kgo.Client, topic kadm.TopicDetail, from int64) (records int, notes []string) {
	t.Helper()
	note := func(text string) {
		if !slices.Contains(notes, text) {
			notes = append(notes, text)
		}
	}
	for {
		got, err := fetchCommitted(t, client, topic, from)
		if err != nil {
			return records, append(notes, "no answer")
		}
		if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
			if errors.Is(err, kerr.OffsetOutOfRange) {
				return records, notes
			}
			note(err.(*kerr.Error).Message)
			if from++; from > got.HighWatermark && from > 1000 {
				return records, notes
			}
			continue
		}
		if from >= got.LastStableOffset {
			return records, notes
		}
		n, next, bad := countRecords(got, from)
		records += n
		if bad {
			note("a wrong checksum")
		}
		if next == from { // A consumer would fetch this offset forever.
			note("hangs")
			next++
		}
		if from = next; from >= got.LastStableOffset {
			return records, notes
		}
	}
}

// fetchCommitted fetches committed records from partition 0 of a topic. It retries while the broker is
// not yet the leader.
func fetchCommitted(t *testing.T, client *kgo.Client, topic kadm.TopicDetail, from int64) (got kmsg.FetchResponseTopicPartition, err error) {
	t.Helper()
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.MaxWaitMillis, req.MinBytes, req.IsolationLevel, req.SessionEpoch = 1<<20, 1, 1, 1, -1
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = from, 1<<20
	ft := kmsg.NewFetchRequestTopic()
	ft.Topic, ft.TopicID, ft.Partitions = topic.Topic, topic.ID, []kmsg.FetchRequestTopicPartition{p}
	req.Topics = []kmsg.FetchRequestTopic{ft}
	// After a timeout, got has the error code.
	_ = integration.Poll(answerIn, integration.Often, integration.Condition("the leader", func() bool {
		var raw kmsg.Response
		if raw, err = client.Broker(1).Request(t.Context(), req); err != nil {
			return true
		}
		got = raw.(*kmsg.FetchResponse).Topics[0].Partitions[0]
		return got.ErrorCode != kerr.NotLeaderForPartition.Code
	}))
	return got, err
}

// countRecords counts the records that a read_committed consumer gets from a fetch response. It
// ignores batches that end before the offset from. next is the offset of the consumer's next fetch.
// bad reports whether a batch has a wrong checksum.
func countRecords(got kmsg.FetchResponseTopicPartition, from int64) (n int, next int64, bad bool) {
	const header, overhead = 61, 12
	next = from
	for b := got.RecordBatches; len(b) >= header; {
		size := int(int32(big.Uint32(b[8:]))) + overhead
		if size < header || size > len(b) || b[16] != 2 {
			break
		}
		base, delta := int64(big.Uint64(b)), int64(int32(big.Uint32(b[23:])))
		producer := int64(big.Uint64(b[43:]))
		count, control := int(big.Uint32(b[57:])), b[22]&0x20 != 0
		aborted := slices.ContainsFunc(got.AbortedTransactions, func(a kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
			// In this test, an aborted transaction has exactly one record in each partition.
			return a.ProducerID == producer && a.FirstOffset == base && count == 1
		})
		valid := crc32.Checksum(b[21:size], crc32.MakeTable(crc32.Castagnoli)) == big.Uint32(b[17:])
		bad = bad || !valid
		if valid && !control && !aborted && base+delta >= from {
			n += count
		}
		next, b = max(next, base+delta+1), b[size:]
	}
	return n, next, bad
}
