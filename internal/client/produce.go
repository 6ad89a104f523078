package client

import "github.com/twmb/franz-go/pkg/kgo"

// ParseCompressionCodec converts a value of Kafka's compression.type setting, such as "gzip", to a
// franz-go codec.
func ParseCompressionCodec(name string) (codec kgo.CompressionCodec, ok bool) {
	codec, ok = map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}[name]
	return codec, ok
}

// ProducerOptionsForAcks returns the producer options for a value of Kafka's acks setting: all, -1, 1 or 0.
// Idempotence is enabled only for acks=all (-1).
func ProducerOptionsForAcks(value string) (opts []kgo.Opt, ok bool) {
	switch value {
	case "all", "-1":
		return nil, true
	case "1":
		return []kgo.Opt{kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()}, true
	case "0":
		return []kgo.Opt{kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite()}, true
	}
	return nil, false
}

// PartitionAsNamed returns the option that sends a record to its Partition. If that is -1, the key chooses, as in Kafka's producer.
func PartitionAsNamed() kgo.Opt {
	return kgo.RecordPartitioner(namedPartitioner{kgo.StickyKeyPartitioner(nil).ForTopic("")})
}

// namedPartitioner serves one topic.
type namedPartitioner struct{ byKey kgo.TopicPartitioner }

func (p namedPartitioner) ForTopic(string) kgo.TopicPartitioner { return p }

func (p namedPartitioner) RequiresConsistency(r *kgo.Record) bool {
	return r.Partition >= 0 || p.byKey.RequiresConsistency(r)
}

func (p namedPartitioner) Partition(r *kgo.Record, n int) int {
	if r.Partition >= 0 {
		return int(r.Partition)
	}
	return p.byKey.Partition(r, n)
}
