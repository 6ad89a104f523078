package testcluster

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// A consumer that stays open across a reset still has its old position, such as offset 3. If the test then writes five
// records, the consumer would read the last two, and nothing would report the first three. This file makes such a
// consumer start again at the beginning of the partition.

// openConsumers tracks the open connections on which a client has fetched. It is safe for concurrent use.
type openConsumers struct {
	clientIDs sync.Map // By *rpc.Conn.
}

func (o *openConsumers) add(call *rpc.Request) {
	conn := call.Conn
	if _, isKnown := o.clientIDs.Load(conn); !isKnown && conn.Lifetime != nil {
		o.clientIDs.Store(conn, call.ClientIDOrEmpty())
		context.AfterFunc(conn.Lifetime, func() { o.clientIDs.Delete(conn) })
	}
}

func (o *openConsumers) list() []string {
	ids := map[string]bool{}
	for conn, id := range o.clientIDs.Range {
		if conn.(*rpc.Conn).Lifetime.Err() == nil {
			ids[id.(string)] = true
		}
	}
	return slices.Sorted(maps.Keys(ids))
}

// rewindConsumers installs a hook for each client that was consuming when the cluster was reset.
func (c *Cluster) rewindConsumers(clientIDs []string) {
	for _, id := range clientIDs {
		s := &staleConsumer{cluster: c}
		s.mu.positions = map[partitionName]positionState{}
		isClient := func(r *Request) bool { return r.ClientID == id }
		c.On(kmsg.Fetch, kmsg.ListOffsets, kmsg.OffsetFetch).If(isClient).Handle(s.serve)
	}
}

// partitionName identifies a partition as a Fetch request does: by the name of its topic, or in newer versions by its id.
type partitionName struct {
	topic     string
	id        [16]byte
	partition int32
}

// positionState says where a stale consumer's position in a partition comes from.
type positionState int8

const (
	positionOld      positionState = iota // It may be from before the reset.
	positionRejected                      // The consumer was told that it is out of range.
	positionRewound                       // After the rejection, the consumer has asked for offsets, and has not fetched yet.
	positionNew                           // The consumer has got it since the reset.
)

// staleConsumer changes the requests of one client that was consuming during the last reset.
type staleConsumer struct {
	cluster *Cluster

	mu struct {
		sync.Mutex

		positions map[partitionName]positionState
		hasJoined bool // The client has asked for committed offsets, so all of its positions are new.
	}
}

// serve is a Handler that changes the request and passes it on.
func (s *staleConsumer) serve(ctx context.Context, r *Request) (kmsg.Response, error) {
	switch req := r.Body.(type) {
	case *kmsg.FetchRequest:
		s.rejectOldPositions(req)
	case *kmsg.ListOffsetsRequest:
		for _, t := range req.Topics {
			topic, _ := s.cluster.readTopicMetadata(ctx, t.Topic) // The topic need not exist.
			s.renewPositions(t, topic.TopicID)
		}
	default:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.hasJoined = true
	}
	return nil, nil //nolint:nilnil // For a Handler, this passes the request on.
}

// rejectOldPositions makes the broker answer OFFSET_OUT_OF_RANGE for each position from before the reset. The consumer
// then either reports an error or asks for a new position.
func (s *staleConsumer) rejectOldPositions(req *kmsg.FetchRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range req.Topics {
		for i, p := range t.Partitions {
			switch name := (partitionName{t.Topic, t.TopicID, p.Partition}); {
			case s.mu.hasJoined || s.mu.positions[name] == positionNew:
			case p.FetchOffset == 0 || s.mu.positions[name] == positionRewound:
				s.mu.positions[name] = positionNew
			default:
				s.mu.positions[name], t.Partitions[i].FetchOffset = positionRejected, math.MaxInt64
			}
		}
	}
}

// renewPositions notes that the consumer asks for offsets. If its position was rejected, it gets the earliest offset
// even if it asks for the latest one, because it has read none of the records since the reset. That lasts until it
// fetches again, because some clients ask for both ends of the log.
func (s *staleConsumer) renewPositions(t kmsg.ListOffsetsRequestTopic, id [16]byte) {
	const earliest = -2
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, p := range t.Partitions {
		for _, name := range []partitionName{{topic: t.Topic, partition: p.Partition}, {id: id, partition: p.Partition}} {
			if state := s.mu.positions[name]; state == positionRejected || state == positionRewound {
				s.mu.positions[name], t.Partitions[i].Timestamp = positionRewound, earliest
			} else {
				s.mu.positions[name] = positionNew
			}
		}
	}
}
