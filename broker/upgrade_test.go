package broker

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestDirectoryOfEtcdRaft starts on the data directory of a release whose quorum was
// etcd/raft. It was killed in epoch 2, with a snapshot of epoch 1.
func TestDirectoryOfEtcdRaft(t *testing.T) {
	disk := vfs.NewMemFS()
	const dir = "testdata/etcd-raft"
	for _, sub := range []string{".", metadataDir} {
		if err := disk.MkdirAll(filepath.Join("/data", sub), 0o755); err != nil {
			t.Fatal(err)
		}
		files, err := os.ReadDir(filepath.Join(dir, sub))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			if f.IsDir() {
				continue
			}
			content, err := os.ReadFile(filepath.Join(dir, sub, f.Name()))
			if err == nil {
				err = vfs.WriteFileAtomic(disk, filepath.Join("/data", sub, f.Name()), content)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	synctest.Test(t, func(t *testing.T) {
		for epoch := int32(3); epoch < 5; epoch++ {
			w := start(t, disk, nil)
			cl := w.client()
			topics, err := kadm.NewClient(cl).ListTopics(t.Context())
			cl.Close()
			if err != nil || !topics.Has("first") || !topics.Has("second") {
				t.Errorf("topics %v, %v", topics.Names(), err)
			}
			req := kmsg.NewPtrDescribeQuorumRequest()
			req.Topics = []kmsg.DescribeQuorumRequestTopic{{
				Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
			}}
			resp := askRaw(t, w, req).(*kmsg.DescribeQuorumResponse)
			if p := resp.Topics[0].Partitions[0]; p.LeaderID != 1 || p.LeaderEpoch != epoch {
				t.Errorf("leader %d in epoch %d, want 1 in %d", p.LeaderID, p.LeaderEpoch, epoch)
			}
			w.end()
		}
	})
}
