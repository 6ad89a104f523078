package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

// failDisk gives a node a second disk and moves half of its replicas there. That disk then fails or hangs. In half
// of the cases it works again after a restart. In the end the operator takes it away with its replicas.
func (r *faultRun) failDisk(nodes []int) {
	if f, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0); err != nil || f.Close() != nil {
		r.logf("SKIP fail-disk: %v", err)
		return
	}
	i, n := nodes[0], r.Nodes[nodes[0]]
	disk, args := testbed.NewFaultyDisk(r.t, 256<<20), n.Args
	r.stopOrKill(i)
	meta := integration.ReadFile(r.t, filepath.Join(n.DataDir, "meta.properties"))
	r.must(os.WriteFile(filepath.Join(disk.Dir, "meta.properties"), regexp.MustCompile(`directory.id=.*\n`).ReplaceAll(meta, nil), 0o600))
	r.SecondDirs, n.Args = map[int]string{i: disk.Dir}, slices.Concat(args, []string{"--set", "moldau.log.dir.hang.timeout.ms=6000"})
	r.StartNode(r.t, i)
	r.awaitRecovery()
	r.moveHalfTo(int32(i+1), disk.Dir)
	r.whole = false

	harm, name := disk.Fail, "fails"
	if r.random.IntN(2) == 0 {
		harm, name = disk.Hang, "hangs"
	}
	r.logf("  the second disk %s", name)
	mend := harm()
	defer mend() // Or a test that fails could not end the node.
	cluster.Retry(r.t, "the end of the disk's replicas", func(ctx context.Context) error {
		all, err := r.PartitionsAt(ctx, int32(i+1))
		if err == nil && slices.Contains(r.target.In(all).ISR, int32(i+1)) {
			err = fmt.Errorf("%v still has the node", r.target.In(all))
		}
		return err
	})
	r.load.AwaitProgress()
	if r.checkNoNodeCrashed(); disk.Faults() == 0 {
		r.t.Fatal("the fault has hit no call")
	}
	mend()
	if r.random.IntN(2) == 0 {
		r.logf("  the disk works again")
		r.stopOrKill(i)
		r.StartNode(r.t, i)
		r.awaitLiveness()
		r.whole = false
	}
	r.stopOrKill(i)
	r.SecondDirs, n.Args = nil, args
	r.StartNode(r.t, i)
	r.injectMishap(i)
}

// moveHalfTo moves r.target, and about half of the other replicas of a broker, to one of its directories.
func (r *faultRun) moveHalfTo(id int32, dir string) {
	var moved kadm.TopicsSet
	for _, p := range r.Partitions(r.t) {
		if slices.Contains(p.Replicas, id) && (r.random.IntN(2) == 0 || p.Name() == r.target.Name()) {
			moved.Add(p.Topic, p.Partition)
		}
	}
	cluster.Retry(r.t, "the moves to the second disk", func(ctx context.Context) error {
		_, err := r.Admin.AlterBrokerReplicaLogDirs(ctx, id, kadm.AlterReplicaLogDirsReq{dir: moved})
		dirs, describeErr := r.Admin.DescribeBrokerLogDirs(ctx, id, moved)
		moved.Each(func(topic string, n int32) {
			if p, ok := dirs[dir].Topics[topic][n]; !ok || p.IsFuture {
				err = errors.Join(err, fmt.Errorf("%s-%d has not arrived", topic, n))
			}
		})
		return errors.Join(err, describeErr)
	})
}
