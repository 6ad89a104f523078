package mirrorspeed

import (
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

// A batch has 64 records of 1 KiB, which most codecs compress to a half.
const recordBytes, batchRecords = 1 << 10, 64

// createTopic lets node 1 lead all partitions. The other nodes follow.
func (s *site) createTopic(b *testing.B, name string, partitions int32) {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for p := range partitions {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{1, 2, 3}[:len(s.nodes)]})
	}
	cl := s.connect(b)
	defer cl.Close()
	resp, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{t}, TimeoutMillis: 60_000}).RequestWith(b.Context(), cl)
	must(b, err)
	must(b, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

// writeSample writes one batch of an idempotent producer to an empty partition 0, and returns its bytes.
func (s *site) writeSample(b *testing.B, topic string, codec kgo.CompressionCodec) []byte {
	cl, random := s.connect(b, kgo.ProducerBatchCompression(codec), kgo.ManualFlushing()), rand.NewChaCha8([32]byte{})
	defer cl.Close()
	var failure integration.FirstError
	for range batchRecords {
		quarter := make([]byte, recordBytes/4)
		_, _ = random.Read(quarter)
		value := slices.Repeat(hex.AppendEncode(nil, quarter), 2)
		cl.Produce(b.Context(), &kgo.Record{Topic: topic, Value: value}, func(_ *kgo.Record, err error) { failure.Add(err) })
	}
	must(b, cl.Flush(b.Context()))
	must(b, failure.Err())
	sample, err := os.ReadFile(filepath.Join(s.nodes[0].DataDir, topic+"-0", "00000000000000000000.log"))
	if must(b, err); int(binary.BigEndian.Uint32(sample[8:]))+12 != len(sample) {
		b.Fatal("the producer has made several batches")
	}
	return sample
}

// writeCopies writes the sample again and again, with one producer for each partition. A whole client would need more of the
// machine than the brokers do. It returns the size of the batches.
func (s *site) writeCopies(b *testing.B, topic string, partitions int32, sample []byte, sizeBytes int) int {
	const crcAt, afterCRC, producerAt, sequenceAt = 17, 21, 43, 53
	details, err := s.admin.ListTopics(b.Context(), topic)
	must(b, err)
	each, table := sizeBytes/len(sample)/int(partitions), crc32.MakeTable(crc32.Castagnoli)
	var failure integration.FirstError
	var writers sync.WaitGroup
	for p := range partitions {
		cl, batch := s.connect(b), slices.Clone(sample)
		id, _, err := cl.ProducerID(b.Context())
		must(b, err)
		binary.BigEndian.PutUint64(batch[producerAt:], uint64(id))
		writers.Go(func() {
			defer cl.Close()
			for i := 0; i < each && failure.Err() == nil; i++ {
				binary.BigEndian.PutUint32(batch[sequenceAt:], uint32(i*batchRecords))
				binary.BigEndian.PutUint32(batch[crcAt:], crc32.Checksum(batch[afterCRC:], table))
				resp, err := (&kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{
					{Topic: topic, TopicID: details[topic].ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: p, Records: batch}}},
				}}).RequestWith(b.Context(), cl.Broker(1))
				if err == nil {
					err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
				}
				failure.Add(err)
			}
		})
	}
	writers.Wait()
	must(b, failure.Err())
	return each * int(partitions) * len(sample)
}
