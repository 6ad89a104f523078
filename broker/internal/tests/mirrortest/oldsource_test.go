package mirrortest

import (
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// oldSource is the source a, with the versions of Kafka 2.1. It has no topic ids, and serves whatever bytes a test gives it.
type oldSource struct {
	sync.Mutex

	topics map[string]*oldTopic
	// isBusy makes each fetch take a second, and bring one batch. Like a session, it leaves out the topics that wait for their turn.
	isBusy bool
	// hasSelector adds version 11 of Fetch, in which it sends the consumers of some topics to a follower (KIP-392).
	hasSelector bool
	// reply may replace the bytes of a response. Nil bytes send nothing.
	reply func(kmsg.Request, []byte) []byte
}

// oldTopic has one partition.
type oldTopic struct {
	batches   [][]byte
	last      []int64 // The last offset of each batch.
	hw, end   int64
	epoch     int32
	compacted bool
	redirects bool
	coldEnd   int64 // A fetch below this offset gets no records, as while they are loaded from a bucket.
	servedAt  time.Time
}

func (w *world) startOldSource() *oldSource {
	s := &oldSource{topics: map[string]*oldTopic{}}
	l, err := w.net.Listen("tcp", "a1:9092")
	w.must(err)
	w.t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go s.serve(c)
		}
	}()
	return s
}

func (s *oldSource) change(topic string, do func(*oldTopic)) {
	s.Lock()
	defer s.Unlock()
	if s.topics[topic] == nil {
		s.topics[topic] = new(oldTopic)
	}
	do(s.topics[topic])
}

func (s *oldSource) add(topic string, lastOffset int64, b []byte) {
	s.change(topic, func(t *oldTopic) {
		t.batches, t.last, t.hw, t.end = append(t.batches, b), append(t.last, lastOffset), lastOffset+1, lastOffset+1
	})
}

func (s *oldSource) addRecords(topic string, base int64, values ...string) {
	s.add(topic, base+int64(len(values))-1, newBatch(base, values...))
}

func newBatch(base int64, values ...string) batch.Batch {
	b := batch.NewBuilder(batch.DefaultHeaderFields(base, 7))
	for _, v := range values {
		b.Append(1000, []byte("k"+v[:1]), []byte(v))
	}
	return b.Build()
}

// newOldMessage returns a message of the format 0 or 1.
func newOldMessage(magic byte, offset int64, value string) []byte {
	return encodeOldMessage(magic, 0, offset, "k"+value, value)
}

// newOldWrapper returns a compressed message of the format 0.
func newOldWrapper(base int64, values ...string) []byte {
	var inner strings.Builder
	w := gzip.NewWriter(&inner)
	for i, v := range values {
		w.Write(newOldMessage(0, base+int64(i), v))
	}
	w.Close()
	return encodeOldMessage(0, 1, base+int64(len(values))-1, "", inner.String())
}

func encodeOldMessage(magic, codec byte, offset int64, key, value string) []byte {
	body := []byte{magic, codec}
	if magic == 1 {
		body = binary.BigEndian.AppendUint64(body, 1000)
	}
	for _, field := range []string{key, value} {
		body = append(binary.BigEndian.AppendUint32(body, uint32(len(field))), field...)
	}
	head := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, uint64(offset)), uint32(4+len(body)))
	return append(binary.BigEndian.AppendUint32(head, crc32.ChecksumIEEE(body)), body...)
}

func (s *oldSource) serve(c net.Conn) {
	defer c.Close()
	for {
		var size [4]byte
		if _, err := io.ReadFull(c, size[:]); err != nil {
			return
		}
		in := make([]byte, binary.BigEndian.Uint32(size[:]))
		if _, err := io.ReadFull(c, in); err != nil {
			return
		}
		header, body, err := protocol.ReadRequestHeader(in)
		req := kmsg.RequestForKey(header.Key)
		if req.SetVersion(header.Version); err != nil || req.ReadFrom(body) != nil {
			return
		}
		if fetch, ok := req.(*kmsg.FetchRequest); ok {
			sleep(time.Duration(min(fetch.MaxWaitMillis, 100)) * time.Millisecond)
		}
		s.Lock()
		out := s.answer(req).AppendTo(binary.BigEndian.AppendUint32(make([]byte, 4), uint32(header.Correlation)))
		if binary.BigEndian.PutUint32(out, uint32(len(out)-4)); s.reply != nil {
			out = s.reply(req, out)
		}
		isSlow := s.isBusy && req.Key() == kmsg.Fetch.Int16()
		if s.Unlock(); isSlow {
			sleep(time.Second)
		}
		if _, err := c.Write(out); err != nil {
			return
		}
	}
}

func (s *oldSource) answer(request kmsg.Request) kmsg.Response {
	switch req := request.(type) {
	case *kmsg.ApiVersionsRequest:
		resp := &kmsg.ApiVersionsResponse{Version: req.Version}
		if req.Version > 2 {
			return &kmsg.ApiVersionsResponse{ErrorCode: kerr.UnsupportedVersion.Code}
		}
		for key, version := range map[kmsg.Key]int16{kmsg.Fetch: 10, kmsg.ListOffsets: 4, kmsg.Metadata: 7, kmsg.ListGroups: 2, kmsg.ApiVersions: 2, kmsg.DescribeConfigs: 2} {
			if key == kmsg.Fetch && s.hasSelector {
				version++
			}
			resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: version})
		}
		return resp
	case *kmsg.MetadataRequest:
		return s.answerMetadata(req)
	case *kmsg.FetchRequest:
		resp := &kmsg.FetchResponse{Version: req.Version}
		if s.isBusy {
			resp.Topics = s.fetchOne(req)
			return resp
		}
		for _, asked := range req.Topics {
			p := s.topics[asked.Topic].fetch(asked.Partitions[0])
			if limit := int(min(req.MaxBytes, asked.Partitions[0].PartitionMaxBytes)); len(p.RecordBatches) > max(limit, batch.HeaderLen) {
				p.RecordBatches = p.RecordBatches[:min(max(limit, batch.Batch(p.RecordBatches).Size()), len(p.RecordBatches))]
			}
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: asked.Topic, Partitions: []kmsg.FetchResponseTopicPartition{p}})
		}
		return resp
	case *kmsg.ListOffsetsRequest:
		resp := &kmsg.ListOffsetsResponse{Version: req.Version}
		for _, asked := range req.Topics {
			var p kmsg.ListOffsetsResponseTopicPartition
			if t := s.topics[asked.Topic]; t != nil && asked.Partitions[0].Timestamp == -1 {
				p.Offset = map[int32]int64{-1: t.hw, -2: t.end}[req.ReplicaID]
			}
			resp.Topics = append(resp.Topics, kmsg.ListOffsetsResponseTopic{Topic: asked.Topic, Partitions: []kmsg.ListOffsetsResponseTopicPartition{p}})
		}
		return resp
	case *kmsg.DescribeConfigsRequest:
		resp := &kmsg.DescribeConfigsResponse{Version: req.Version}
		for _, r := range req.Resources {
			policy := map[bool]string{false: "delete", true: "compact"}[s.topics[r.ResourceName] != nil && s.topics[r.ResourceName].compacted]
			resp.Resources = append(resp.Resources, kmsg.DescribeConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName, Configs: []kmsg.DescribeConfigsResponseResourceConfig{
				{Name: "cleanup.policy", Value: &policy}, {Name: "max.message.bytes", Value: new("1000")}, {Name: "message.timestamp.difference.max.ms", Value: new("9223372036854775807")},
			}})
		}
		return resp
	}
	return request.ResponseKind()
}

func (s *oldSource) fetchOne(req *kmsg.FetchRequest) []kmsg.FetchResponseTopic {
	asked := slices.MinFunc(req.Topics, func(a, b kmsg.FetchRequestTopic) int {
		return s.topics[a.Topic].servedAt.Compare(s.topics[b.Topic].servedAt)
	})
	t := s.topics[asked.Topic]
	p := t.fetch(asked.Partitions[0])
	if t.servedAt = time.Now(); len(p.RecordBatches) > 0 {
		p.RecordBatches = p.RecordBatches[:batch.Batch(p.RecordBatches).Size()]
	}
	return []kmsg.FetchResponseTopic{{Topic: asked.Topic, Partitions: []kmsg.FetchResponseTopicPartition{p}}}
}

func (s *oldSource) answerMetadata(req *kmsg.MetadataRequest) kmsg.Response {
	resp := &kmsg.MetadataResponse{Version: req.Version, ClusterID: new("old"), ControllerID: 1, Brokers: []kmsg.MetadataResponseBroker{{NodeID: 1, Host: "a1", Port: 9092}}}
	names := slices.Sorted(maps.Keys(s.topics))
	if req.Topics != nil {
		names = nil
	}
	for _, asked := range req.Topics {
		names = append(names, *asked.Topic)
	}
	for _, name := range names {
		topic := kmsg.MetadataResponseTopic{Topic: &name, ErrorCode: kerr.UnknownTopicOrPartition.Code}
		if t := s.topics[name]; t != nil {
			topic.ErrorCode, topic.Partitions = 0, []kmsg.MetadataResponseTopicPartition{{Leader: 1, LeaderEpoch: t.epoch}}
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

func (t *oldTopic) fetch(asked kmsg.FetchRequestTopicPartition) (p kmsg.FetchResponseTopicPartition) {
	switch p.PreferredReadReplica = -1; {
	case t == nil:
		p.ErrorCode = kerr.UnknownTopicOrPartition.Code
	case asked.CurrentLeaderEpoch >= 0 && asked.CurrentLeaderEpoch != t.epoch:
		p.ErrorCode = kerr.FencedLeaderEpoch.Code
	case asked.FetchOffset > t.end:
		p.ErrorCode = kerr.OffsetOutOfRange.Code
	case t.redirects:
		p.HighWatermark, p.LastStableOffset, p.PreferredReadReplica = t.hw, t.hw, 0
	default:
		p.HighWatermark, p.LastStableOffset = t.hw, t.hw
		for i, b := range t.batches {
			if t.last[i] >= asked.FetchOffset && t.last[i] < t.hw && asked.FetchOffset >= t.coldEnd {
				p.RecordBatches = append(p.RecordBatches, b...)
			}
		}
	}
	return p
}
