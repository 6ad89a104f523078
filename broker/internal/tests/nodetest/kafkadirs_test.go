package nodetest

import (
	"archive/zip"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// copyToMemory returns a disk that has a copy of dir as /data.
func copyToMemory(t *testing.T, from fs.FS, dir string) *vfs.MemFS {
	t.Helper()
	disk := vfs.NewMemFS()
	err := fs.WalkDir(from, dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := filepath.Join("/data", strings.TrimPrefix(path, dir))
		if entry.IsDir() {
			return disk.MkdirAll(target, 0o755)
		}
		content, err := fs.ReadFile(from, path)
		if err != nil {
			return err
		}
		return vfs.WriteFileAtomic(disk, target, content)
	})
	mustSucceed(t, err)
	return disk
}

// TestDirectoriesOfApacheKafka checks that the broker starts on the data directories of a killed
// Apache Kafka. The cluster must keep its metadata.version until the operator raises it.
func TestDirectoriesOfApacheKafka(t *testing.T) {
	archive, err := zip.OpenReader("../../../../logstore/testdata/kafka-4.4.zip")
	mustSucceed(t, err)
	defer archive.Close()
	for level, files := range map[metadata.VersionLevel]fs.FS{
		metadata.Level42IV1: os.DirFS("../../../../logstore/testdata/kafka-4.2"), metadata.Level44IV2: archive,
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newTestCluster(t)
			n.cluster, n.disks[1] = "", copyToMemory(t, files, "killed")
			n.checkUpgradeFromLevel(level)
			if groups, err := n.admin(1).ListGroups(t.Context()); err != nil || len(groups) == 0 {
				t.Errorf("%v: groups %v, %v", level, groups, err)
			}
		})
	}
}

func TestFormatWithOlderRelease(t *testing.T) {
	for _, level := range []metadata.VersionLevel{metadata.Level37IV0, metadata.Level42IV1} {
		synctest.Test(t, func(t *testing.T) {
			n := newTestCluster(t)
			n.disks[1] = vfs.NewMemFS()
			levels := map[string]int16{metadata.FeatureMetadataVersion: int16(level)}
			if _, err := offline.Format(broker.Config{FS: n.disks[1], Dir: "/data", ClusterID: n.cluster, InitialFeatureLevels: levels}, offline.FirstVoters{}); err != nil {
				t.Fatal(err)
			}
			n.checkUpgradeFromLevel(level)
		})
	}
}

// checkUpgradeFromLevel starts node 1 alone, raises its metadata.version to the newest and restarts it.
func (n *testCluster) checkUpgradeFromLevel(first metadata.VersionLevel) {
	t := n.t
	n.extra["controller.quorum.voters"] = "1@node-1:9093"
	for i, level := range []metadata.VersionLevel{first, metadata.NewestLevel} {
		n.stopNode(1)
		n.launch(1, "broker,controller")
		n.awaitReady(1)
		versions, err := n.admin(1).ApiVersions(t.Context())
		mustSucceed(t, err)
		for _, f := range versions.Sorted()[0].Raw().FinalizedFeatures {
			if f.Name == metadata.FeatureMetadataVersion && f.MaxVersionLevel != int16(level) {
				t.Errorf("metadata.version is %d, want %d", f.MaxVersionLevel, level)
			}
		}
		if _, err := n.admin(1).CreateTopic(t.Context(), 1, 1, nil, strings.Repeat("t", i+1)); err != nil {
			t.Errorf("creating a topic at %v: %v", level, err)
		}
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{
			{Feature: metadata.FeatureMetadataVersion, MaxVersionLevel: int16(metadata.NewestLevel), UpgradeType: 1},
		}
		if resp, err := req.RequestWith(t.Context(), n.client(1)); err != nil || resp.ErrorCode != 0 {
			t.Fatalf("upgrading from %v: %+v, %v", level, resp, err)
		}
	}
}
