package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// brokerPatience limits a request to one broker, so that a frozen broker does not hold up the others.
const brokerPatience = 5 * time.Second

// AnyBroker stands for the id of a broker if it does not matter which one answers.
const AnyBroker = -1

// SendToBroker sends a request to one broker or to AnyBroker, and waits at most five seconds for a named one.
func SendToBroker[R kmsg.Response](ctx context.Context, cl *Client, id int32, req kmsg.Request) (resp R, _ error) {
	if id == AnyBroker {
		return sendToAnyBroker[R](ctx, cl, req)
	}
	ctx, cancel := context.WithTimeout(ctx, brokerPatience)
	defer cancel()
	answer, err := cl.Raw.Broker(int(id)).RetriableRequest(ctx, req)
	if err != nil {
		return resp, fmt.Errorf("broker %d: %w", id, err)
	}
	return answer.(R), nil
}

// AskBrokers calls ask once for each broker, all at the same time. It returns the answers and the errors by broker.
func AskBrokers[T any](ids []int32, ask func(id int32) (T, error)) (map[int32]T, map[int32]error) {
	answers, failures := map[int32]T{}, map[int32]error{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		asking.Go(func() {
			answer, err := ask(id)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failures[id] = err
			} else {
				answers[id] = answer
			}
		})
	}
	asking.Wait()
	return answers, failures
}

// PreferConnectedBroker looks for a broker that reaches the active controller, and sends later requests for
// the controller there. A broker that has lost the quorum still answers Metadata, but lets these requests
// time out. It reports whether it has found a broker.
func (cl *Client) PreferConnectedBroker(ctx context.Context) bool {
	m, err := cl.ReadMetadata(ctx, AnyBroker, []string{})
	if err != nil {
		return false
	}
	ctx, found := context.WithCancel(ctx)
	defer found()
	connected, _ := AskBrokers(LiveBrokers(m), func(id int32) (bool, error) {
		req := kmsg.NewPtrListPartitionReassignmentsRequest()
		req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{}
		resp, err := SendToBroker[*kmsg.ListPartitionReassignmentsResponse](ctx, cl, id, req)
		if err != nil || resp.ErrorCode != 0 {
			return false, errors.New("not connected")
		}
		cl.preferred.Store(&id)
		found()
		return true, nil
	})
	return len(connected) > 0
}

// ReadMetadata returns what one broker knows of the live brokers and of some topics. It uses no cache
// and creates no topic. Nil means all topics, and an empty list none.
func (cl *Client) ReadMetadata(ctx context.Context, broker int32, topics []string) (*kmsg.MetadataResponse, error) {
	const maxTopics = 480 // With the longest names, a request stays below the limit of the smallest Moldau node.
	req, names := kmsg.NewPtrMetadataRequest(), slices.Compact(slices.Sorted(slices.Values(topics)))
	if topics != nil {
		req.Topics = []kmsg.MetadataRequestTopic{}
	}
	for _, name := range names[:min(len(names), maxTopics)] {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := SendToBroker[*kmsg.MetadataResponse](ctx, cl, broker, req)
	if err != nil || len(names) <= maxTopics {
		return resp, err
	}
	rest, err := cl.ReadMetadata(ctx, broker, names[maxTopics:])
	if err != nil {
		return nil, err
	}
	resp.Topics = append(resp.Topics, rest.Topics...)
	return resp, nil
}

// LiveBrokers returns the ids of the brokers that the metadata lists.
func LiveBrokers(m *kmsg.MetadataResponse) (ids []int32) {
	for _, b := range m.Brokers {
		ids = append(ids, b.NodeID)
	}
	return ids
}

// RegisteredBrokers returns the brokers of the cluster as one broker knows them. From Kafka 4.0 on, this
// includes those that are fenced (KIP-1073).
func (cl *Client) RegisteredBrokers(ctx context.Context, broker int32) ([]kmsg.DescribeClusterResponseBroker, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = true
	resp, err := SendToBroker[*kmsg.DescribeClusterResponse](ctx, cl, broker, req)
	if err != nil {
		return nil, err
	}
	return resp.Brokers, ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
}

// UnregisterBroker removes the registration of a broker that has left for good.
func (cl *Client) UnregisterBroker(ctx context.Context, id int32) error {
	resp, err := sendToAnyBroker[*kmsg.UnregisterBrokerResponse](ctx, cl, &kmsg.UnregisterBrokerRequest{BrokerID: id})
	if err != nil {
		return err
	}
	return ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
}

// Disks describes the working log directories of one broker.
type Disks struct {
	// TotalBytes and FreeBytes add up the directories that take replicas. Both are 0 before Kafka 3.3.
	TotalBytes, FreeBytes int64
	Cordoned              bool // No directory takes replicas.
	Replicas              map[TopicPartition]ReplicaFiles
	Open                  []OpenDir
}

// OpenDir is a log directory that takes replicas. The sizes are those of its volume, or 0.
type OpenDir struct {
	Path                  string
	TotalBytes, FreeBytes int64
}

// ReplicaFiles says where a replica is, and how large.
type ReplicaFiles struct {
	Dir       string
	FutureDir string // Set while the replica moves to another directory of its broker.
	Bytes     int64
}

// DescribeDisks returns the disks of the brokers that answer, and the errors of the others. Nil
// partitions mean all, also those of topics that the user may not describe.
func (cl *Client) DescribeDisks(ctx context.Context, brokers []int32, partitions []TopicPartition) (map[int32]Disks, map[int32]error) {
	var topics []kmsg.DescribeLogDirsRequestTopic
	for topic, numbers := range GroupByTopic(partitions) {
		topics = append(topics, kmsg.DescribeLogDirsRequestTopic{Topic: topic, Partitions: numbers})
	}
	return AskBrokers(brokers, func(id int32) (Disks, error) {
		resp, err := SendToBroker[*kmsg.DescribeLogDirsResponse](ctx, cl, id, &kmsg.DescribeLogDirsRequest{Topics: topics})
		if err != nil {
			return Disks{}, err
		}
		return sumUpDirs(resp.Dirs), ErrorFromCode(resp.ErrorCode, nil)
	})
}

func sumUpDirs(dirs []kmsg.DescribeLogDirsResponseDir) Disks {
	disks := Disks{Cordoned: true, Replicas: map[TopicPartition]ReplicaFiles{}}
	volumes := map[[2]int64]bool{} // Directories with the same figures are on one volume, which counts once.
	for _, d := range dirs {
		if d.ErrorCode == 0 && !d.IsCordoned {
			disks.Cordoned = false
			disks.Open = append(disks.Open, OpenDir{d.Dir, max(d.TotalBytes, 0), max(d.UsableBytes, 0)})
			volumes[[2]int64{max(d.TotalBytes, 0), max(d.UsableBytes, 0)}] = true
		}
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				files := disks.Replicas[TopicPartition{t.Topic, p.Partition}]
				if p.IsFuture {
					files.FutureDir = d.Dir
				} else {
					files.Dir, files.Bytes = d.Dir, p.Size
				}
				disks.Replicas[TopicPartition{t.Topic, p.Partition}] = files
			}
		}
	}
	for v := range volumes {
		disks.TotalBytes, disks.FreeBytes = disks.TotalBytes+v[0], disks.FreeBytes+v[1]
	}
	return disks
}

// MoveToDisk asks a broker to move its replica of a partition to another of its log directories. It does not wait for the move.
func (cl *Client) MoveToDisk(ctx context.Context, broker int32, p TopicPartition, dir string) error {
	var req kadm.AlterReplicaLogDirsReq
	req.Add(dir, kadm.TopicsSet{p.Topic: {p.Partition: {}}})
	resp, err := cl.AlterBrokerReplicaLogDirs(ctx, broker, req)
	return cmp.Or(err, resp[p.Topic][p.Partition].Err)
}
