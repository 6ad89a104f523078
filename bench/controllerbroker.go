package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// simulatedBroker is what the controllers see of a broker: it registers, sends heartbeats, accepts connections and fetches
// the metadata log. It has no partitions, and does not decode the records.
type simulatedBroker struct {
	id        int32
	clusterID string
	// controllers has a client for each controller, by its id.
	controllers []*kgo.Client
	port        net.Listener

	offset    atomic.Int64 // The end of what it has fetched.
	heardFrom atomic.Int32 // The controller that has answered its last heartbeat without fencing it, or -1.
	// stop ends it as kill -9 does.
	stop func()
}

func startSimulatedBroker(ctx context.Context, c *cluster, clusterID string, id int32) (*simulatedBroker, error) {
	port, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	b := &simulatedBroker{id: id, clusterID: clusterID, port: port}
	b.heardFrom.Store(-1)
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	b.stop = func() {
		cancel()
		_ = port.Close() // It may be closed already.
		running.Wait()
		for _, cl := range b.controllers {
			cl.CloseAllowingRebalance()
		}
	}
	for _, p := range c.nodes {
		cl, err := p.asTargetBroker().newClient()
		if err != nil {
			b.stop()
			return nil, err
		}
		b.controllers = append(b.controllers, cl)
	}
	running.Go(func() {
		for conn, err := port.Accept(); err == nil; conn, err = port.Accept() {
			_ = conn.Close() // The controller only wants to see that the process runs.
		}
	})
	running.Go(func() { b.repeat(ctx, 2*time.Second, b.newHeartbeater()) })
	running.Go(func() { b.repeat(ctx, 0, b.newFetcher()) })
	return b, nil
}

// repeat calls step until ctx ends. After an error it goes on with the next controller.
func (b *simulatedBroker) repeat(ctx context.Context, pause time.Duration, step func(ctx context.Context, controller int32, to kmsg.Requestor) error) {
	for at := 0; ctx.Err() == nil; {
		wait := pause
		if step(ctx, int32(at), b.controllers[at].SeedBrokers()[0]) != nil {
			at, wait = (at+1)%len(b.controllers), 100*time.Millisecond
		}
		_ = retry.Sleep(ctx, wait) // The loop's condition sees the error.
	}
}

func (b *simulatedBroker) newHeartbeater() func(context.Context, int32, kmsg.Requestor) error {
	epoch := int64(-1)
	return func(ctx context.Context, controller int32, to kmsg.Requestor) (err error) {
		if epoch < 0 {
			if epoch, err = b.register(ctx, to); err != nil {
				return err
			}
		}
		req := kmsg.NewPtrBrokerHeartbeatRequest()
		req.BrokerID, req.BrokerEpoch, req.CurrentMetadataOffset = b.id, epoch, b.offset.Load()-1
		resp, err := req.RequestWith(ctx, to)
		if err != nil {
			return err
		}
		if resp.ErrorCode == 0 && !resp.IsFenced {
			b.heardFrom.Store(controller)
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	}
}

func (b *simulatedBroker) register(ctx context.Context, to kmsg.Requestor) (epoch int64, _ error) {
	ask := kmsg.NewPtrApiVersionsRequest()
	ask.ClientSoftwareName, ask.ClientSoftwareVersion = "moldau-bench", "1"
	versions, err := ask.RequestWith(ctx, to)
	if err != nil {
		return -1, err
	}
	unique := [16]byte{0: 1}
	binary.BigEndian.PutUint32(unique[12:], uint32(b.id))
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.BrokerID, req.ClusterID, req.IncarnationID, req.LogDirs = b.id, b.clusterID, unique, [][16]byte{unique}
	req.Listeners = []kmsg.BrokerRegistrationRequestListener{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: uint16(b.port.Addr().(*net.TCPAddr).Port)}}
	for _, f := range versions.SupportedFeatures {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.MinVersion, MaxSupportedVersion: f.MaxVersion})
	}
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return -1, err
	}
	return resp.BrokerEpoch, kerr.ErrorForCode(resp.ErrorCode)
}

func (b *simulatedBroker) newFetcher() func(context.Context, int32, kmsg.Requestor) error {
	var leaderEpoch, lastEpoch int32
	return func(ctx context.Context, _ int32, to kmsg.Requestor) error {
		part := kmsg.NewFetchRequestTopicPartition()
		part.CurrentLeaderEpoch, part.FetchOffset, part.LastFetchedEpoch, part.PartitionMaxBytes = leaderEpoch, b.offset.Load(), lastEpoch, 1<<20
		req := kmsg.NewPtrFetchRequest()
		req.ClusterID, req.ReplicaID, req.ReplicaState.ID, req.MaxWaitMillis, req.MaxBytes = &b.clusterID, b.id, b.id, 500, 1<<20
		req.Topics = []kmsg.FetchRequestTopic{{TopicID: [16]byte{15: 1}, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
		resp, err := req.RequestWith(ctx, to)
		if err != nil {
			return err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return errors.Join(errors.New("the response lacks the metadata log"), kerr.ErrorForCode(resp.ErrorCode))
		}
		p := &resp.Topics[0].Partitions[0]
		leaderEpoch = max(leaderEpoch, p.CurrentLeader.LeaderEpoch)
		switch {
		case p.SnapshotID.EndOffset > 0: // A real broker would fetch the snapshot.
			b.offset.Store(p.SnapshotID.EndOffset)
			lastEpoch = p.SnapshotID.Epoch
		case p.DivergingEpoch.Epoch >= 0:
			b.offset.Store(min(b.offset.Load(), p.DivergingEpoch.EndOffset))
			lastEpoch = p.DivergingEpoch.Epoch
		}
		for rest := p.RecordBatches; len(rest) > 0; {
			var batch kmsg.RecordBatch
			if batch.ReadFrom(rest) != nil {
				break // The last batch may be cut.
			}
			b.offset.Store(batch.FirstOffset + int64(batch.LastOffsetDelta) + 1)
			lastEpoch, rest = batch.PartitionLeaderEpoch, rest[12+batch.Length:]
		}
		return kerr.ErrorForCode(p.ErrorCode)
	}
}
