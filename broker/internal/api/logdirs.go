package api

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/move"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/tagged/dirstate"
	"github.com/moldau-broker/moldau/internal/tagged/quarantinestate"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/logstore"
)

// serveDescribeLogDirs serves DescribeLogDirs (35), versions 0 to 5. It returns the disk usage of this
// broker's partitions. Version 3 adds a top-level error code. Version 4 adds the size of the
// volume. Version 5 says whether the directory is cordoned.
func serveDescribeLogDirs(_ context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DescribeLogDirsRequest) (*kmsg.DescribeLogDirsResponse, error) {
	resp := kmsg.NewPtrDescribeLogDirsResponse()
	scrub, asked := scrubstate.Asked(req)
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationDescribe) || scrub.ChangesState() && !env.mayAccessCluster(call.Conn, kmsg.ACLOperationAlter) {
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return resp, nil
	}
	tails, wantsTails := quarantinestate.Ask.Get(&req.UnknownTags)
	if wantsTails && tails.Action != "" {
		return env.actOnTail(call.Conn, tails), nil
	}
	if asked && scrub.Start {
		env.Replicas.StartScrub(scrub.Topic, scrub.BytesPerSecond)
		if scrub.Topic == "" && env.ScrubMetadata != nil {
			env.ScrubMetadata()
		}
	}
	if len(scrub.AcceptLosses) > 0 {
		env.Replicas.AcceptLosses(scrub.AcceptLosses)
	}
	replicas, moves := env.replicasForDescribeLogDirs(req), map[*replica.Partition]move.Progress{}
	for _, m := range env.Replicas.Moves() {
		moves[m.Replica] = m
	}
	for _, dir := range env.Replicas.Dirs() {
		if !dir.MayStall() { // Otherwise the last measurement must do.
			dir.Measure(time.Now())
		}
		d, usage := kmsg.NewDescribeLogDirsResponseDir(), dir.Usage()
		d.Dir, d.TotalBytes, d.UsableBytes = dir.Path, usage.TotalBytes, usage.UsableBytes
		if absolute, err := filepath.Abs(dir.Path); err == nil { // kafka-reassign-partitions compares it with its plan.
			d.Dir = absolute
		}
		state := dirstate.State{Full: usage.Full, ReserveBytes: usage.ReserveBytes, UntilFull: usage.UntilFull}
		if err := dir.Err(); err != nil {
			d.ErrorCode, state.Failure = kerr.KafkaStorageError.Code, errors.Unwrap(err).Error()
		} else {
			d.Topics, d.IsCordoned = describeLogDirTopics(dir, replicas, moves), env.Settings.IsDirCordoned(dir.Path)
		}
		if dirstate.IsAsked(req) {
			dirstate.Put(&d, state)
		}
		if asked {
			scrubstate.Put(&d, env.Replicas.ScrubStatus(dir))
		}
		if wantsTails {
			quarantinestate.Listed.Put(&d.UnknownTags, env.listTails(dir, tails))
		}
		resp.Dirs = append(resp.Dirs, d)
	}
	return resp, nil
}

// describeLogDirTopics returns the size and offset lag of those replicas that are in a directory or move to
// it, grouped by topic.
func describeLogDirTopics(dir *logdir.Dir, replicas []*replica.Partition, moves map[*replica.Partition]move.Progress) (topics []kmsg.DescribeLogDirsResponseDirTopic) {
	for _, p := range replicas {
		rp := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
		switch m := moves[p]; dir {
		case p.Dir():
			rp.Size, rp.OffsetLag = p.Log().Size(), max(0, p.Log().HighWatermark()-p.Log().EndOffset())
		case m.To:
			rp.Size, rp.OffsetLag, rp.IsFuture = m.SizeBytes, m.OffsetLag, true
		default:
			continue
		}
		if n := len(topics); n == 0 || topics[n-1].Topic != p.Topic() {
			topics = append(topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: p.Topic()})
		}
		rp.Partition = p.Index()
		t := &topics[len(topics)-1]
		t.Partitions = append(t.Partitions, rp)
	}
	return topics
}

// replicasForDescribeLogDirs returns the local replicas that the request names, sorted by topic and
// partition. A null topic list means all replicas.
func (e *HandlerEnv) replicasForDescribeLogDirs(req *kmsg.DescribeLogDirsRequest) []*replica.Partition {
	var found []*replica.Partition
	if req.Topics == nil {
		found = slices.Collect(e.Replicas.Partitions())
	}
	for _, t := range req.Topics {
		for _, n := range t.Partitions {
			if p, err := e.Replicas.Partition(t.Topic, n); err == nil {
				found = append(found, p)
			}
		}
	}
	slices.SortFunc(found, func(a, b *replica.Partition) int {
		return cmp.Or(cmp.Compare(a.Topic(), b.Topic()), cmp.Compare(a.Index(), b.Index()))
	})
	return slices.Compact(found)
}

// serveAlterReplicaLogDirs serves AlterReplicaLogDirs (34), versions 0 to 2. It responds when the moves have
// begun. DescribeLogDirs shows them until they are done.
func serveAlterReplicaLogDirs(_ context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.AlterReplicaLogDirsRequest) (*kmsg.AlterReplicaLogDirsResponse, error) {
	merged := newTopicResultMerger(func(into *kmsg.AlterReplicaLogDirsResponseTopic, more kmsg.AlterReplicaLogDirsResponseTopic) {
		into.Partitions = append(into.Partitions, more.Partitions...)
	})
	allowed := env.mayAccessCluster(call.Conn, kmsg.ACLOperationAlter)
	for _, dir := range req.Dirs {
		for _, t := range dir.Topics {
			for _, n := range t.Partitions {
				code := kerr.ClusterAuthorizationFailed.Code
				if allowed {
					code = env.moveReplica(t.Topic, n, dir.Dir)
				}
				merged.add(t.Topic, kmsg.AlterReplicaLogDirsResponseTopic{
					Topic: t.Topic, Partitions: []kmsg.AlterReplicaLogDirsResponseTopicPartition{{Partition: n, ErrorCode: code}},
				})
			}
		}
	}
	return &kmsg.AlterReplicaLogDirsResponse{Topics: merged.topics}, nil
}

// moveReplica returns the error code for one partition. The checks have Kafka's order.
func (e *HandlerEnv) moveReplica(topic string, partition int32, path string) int16 {
	dirs := e.Replicas.Dirs()
	i := slices.IndexFunc(dirs, func(d *logdir.Dir) bool { return d.Is(path) })
	switch {
	case logstore.CheckMovable(topic, partition) != nil:
		return kerr.InvalidTopicException.Code
	case i < 0:
		return kerr.LogDirNotFound.Code
	case dirs[i].Err() != nil:
		return kerr.KafkaStorageError.Code
	case e.Settings.IsDirCordoned(dirs[i].Path):
		return kerr.InvalidReplicaAssignment.Code
	}
	err := e.Replicas.MoveReplica(topic, partition, dirs[i])
	if _, exists := e.Image().Partition(topic, partition); exists && isErrorOfType[*replica.UnknownPartitionError](err) {
		return kerr.ReplicaNotAvailable.Code
	}
	return errorCodeOf(err)
}
