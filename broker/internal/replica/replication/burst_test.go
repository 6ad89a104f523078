package replication

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// follower is broker 1, which follows all its partitions from a leader that the test plays.
type follower struct {
	t        *testing.T
	replicas *replica.Manager
	images   *controller.ImageBuilder
	offset   int64

	// mu is held while the leader looks at a request.
	mu sync.Mutex
}

// newFollower starts a follower. The leader calls answer for each request, and holds a response without topics
// for as long as the request allows.
func newFollower(t *testing.T, answer func(*kmsg.FetchRequest, *kmsg.FetchResponse)) *follower {
	f := &follower{t: t, images: controller.NewImageBuilder("cluster", nil)}
	opt := FetcherOptions{
		NodeID: 1, BrokerEpoch: func() int64 { return 1 }, Level: func() metadata.VersionLevel { return metadata.NewestLevel },
		Logger: slog.New(slog.DiscardHandler), Backoff: time.Second, MaxWait: 500 * time.Millisecond,
	}
	var leader sync.WaitGroup
	opt.Peers.Dial = func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		leader.Go(func() {
			for f.serveFetch(theirs, answer) == nil {
			}
		})
		return ours, nil
	}
	fetchers := NewFetcherManager(opt)
	fetchers.SetBrokerAddresses(map[int32]peer.Endpoint{2: {Host: "leader", Port: 1}})
	store, err := logstore.Open(logstore.Options{Dir: "/data", FS: vfs.NewMemFS()})
	f.must(err)
	dirs := logdir.Single(store, vfs.NewMemFS())
	f.replicas = replica.New(replica.Options{Dirs: dirs, NodeID: 1, Fetch: fetchers.OnPartitionChanged})
	t.Cleanup(func() {
		fetchers.Close()
		leader.Wait()
		f.must(f.replicas.CloseUncleanly())
	})
	level := &metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: int16(metadata.NewestLevel)}
	f.must(f.replicas.LoadLogs(t.Context(), f.commit(level), defaultTopicConfig))
	return f
}

func defaultTopicConfig(string) replica.TopicConfig { return replica.TopicConfig{} }

func (f *follower) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *follower) serveFetch(conn net.Conn, answer func(*kmsg.FetchRequest, *kmsg.FetchResponse)) error {
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return err
	}
	head, body, err := protocol.ReadRequestHeader(frame)
	req, resp := &kmsg.FetchRequest{Version: head.Version}, &kmsg.FetchResponse{Version: head.Version, SessionID: 1}
	if err != nil || req.ReadFrom(body) != nil {
		panic("the request cannot be read")
	}
	f.mu.Lock()
	answer(req, resp)
	f.mu.Unlock()
	if len(resp.Topics) == 0 {
		time.Sleep(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	}
	out := resp.AppendTo(protocol.AppendResponseHeader(make([]byte, 4), head.Key, head.Version, head.Correlation))
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	_, err = conn.Write(out)
	return err
}

func (f *follower) commit(records ...metadata.Record) *controller.Image {
	for _, r := range records {
		value := metadata.EncodeRecord(r, metadata.NewestLevel.RecordVersion(r))
		f.must(f.images.Replay(coordinator.RecordMetadata{Offset: f.offset}, coordinator.Record{Value: value}))
		f.offset++
	}
	im, _ := f.images.Image(f.offset, 1, 1)
	return im
}

// createTopic creates the topic whose id and name are made of one letter.
func (f *follower) createTopic(letter byte, partitions int32) {
	id := kafkaid.ID{letter}
	records := []metadata.Record{&metadata.TopicRecord{Name: string(rune(letter)), TopicID: id}}
	for p := range partitions {
		records = append(records, &metadata.PartitionRecord{
			TopicID: id, PartitionID: p, Replicas: []int32{2, 1}, ISR: []int32{2, 1}, Leader: 2, Directories: make([]kafkaid.ID, 2),
		})
	}
	f.must(f.replicas.ApplyMetadataImage(f.commit(records...), defaultTopicConfig))
}

func TestNewTopicsDoNotRepeatTheOldOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listed, seen := 0, map[kafkaid.ID]bool{}
		f := newFollower(t, func(req *kmsg.FetchRequest, _ *kmsg.FetchResponse) {
			for _, topic := range req.Topics {
				listed += len(topic.Partitions)
				seen[topic.TopicID] = true
			}
		})
		const topics, partitions = 20, 250
		for letter := byte('a'); letter < 'a'+topics; letter++ {
			if letter == 'k' {
				time.Sleep(2*burstTime + 100*time.Millisecond) // The next topic meets a fetch that the leader holds.
			}
			f.createTopic(letter, partitions)
			time.Sleep(50 * time.Millisecond)
			f.mu.Lock()
			if !seen[kafkaid.ID{letter}] {
				t.Errorf("after 50 ms the leader has no fetch for the topic %c", letter)
			}
			f.mu.Unlock()
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if listed > 2*topics*partitions {
			t.Errorf("the requests have listed %d partitions for %d new ones", listed, topics*partitions)
		}
		t.Log(listed, "partitions listed")
	})
}

// TestFirstRecordsDoNotDelayOtherTopics lets the leader send the first record of many partitions at once. It counts the
// logs that the follower creates between two requests, because its other partitions wait for that.
func TestFirstRecordsDoNotDelayOtherTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 500
		b := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
		b.Append(1, nil, []byte("x"))
		record := b.Build()
		created, most, createdBeforeSmall, sent := 0, 0, 0, 0
		f := newFollower(t, func(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) {
			before := created
			for _, topic := range req.Topics {
				answer := kmsg.FetchResponseTopic{TopicID: topic.TopicID}
				for _, p := range topic.Partitions {
					if p.FetchOffset == 0 {
						rp := kmsg.NewFetchResponseTopicPartition()
						rp.Partition, rp.RecordBatches = p.Partition, record
						answer.Partitions = append(answer.Partitions, rp)
						sent++
					} else if created++; topic.TopicID[0] == 's' {
						createdBeforeSmall = created
					}
				}
				resp.Topics = append(resp.Topics, answer)
			}
			most = max(most, created-before)
		})
		f.mu.Lock() // The leader answers only when the follower has both topics.
		f.createTopic('b', partitions)
		f.createTopic('s', 1)
		f.mu.Unlock()
		time.Sleep(100 * time.Millisecond)
		f.mu.Lock()
		defer f.mu.Unlock()
		if created != partitions+1 || sent > 3*created {
			t.Errorf("%d of %d partitions have their record, and the leader has sent %d", created, partitions+1, sent)
		}
		if most > 2*newLogsPerFetch || createdBeforeSmall > 6*newLogsPerFetch {
			t.Errorf("the follower has created %d logs between two requests, and %d before that of the small topic", most, createdBeforeSmall)
		}
	})
}
