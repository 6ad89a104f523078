package checkpoint

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestKafkaFiles decodes the checkpoint, partition metadata and clean shutdown files that Apache
// Kafka wrote, and checks that they encode to the same bytes.
func TestKafkaFiles(t *testing.T) {
	again := map[string]func([]byte) ([]byte, error){
		RecoveryPoints:    reencodeOffsets,
		LogStarts:         reencodeOffsets,
		HighWatermarks:    reencodeOffsets,
		Cleaned:           reencodeOffsets,
		LeaderEpochs:      func(b []byte) ([]byte, error) { v, err := DecodeLeaderEpochs(b); return EncodeLeaderEpochs(v), err },
		PartitionMetadata: func(b []byte) ([]byte, error) { v, err := DecodeTopicID(b); return EncodeTopicID(v), err },
		CleanShutdown: func(b []byte) ([]byte, error) {
			v, err := DecodeCleanShutdownFile(b)
			return EncodeCleanShutdownFile(v), err
		},
	}
	found := map[string]int{}
	err := filepath.WalkDir("../../testdata/kafka-4.2", func(path string, _ fs.DirEntry, err error) error {
		name := filepath.Base(path)
		if err != nil || again[name] == nil {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		found[name]++
		if name == LeaderEpochs && len(b) == 0 {
			return nil // Kafka created the file, but had not written it yet.
		}
		got, err := again[name](b)
		if diff := cmp.Diff(string(b), string(got)); diff != "" || err != nil {
			t.Errorf("%s: %v (-Kafka +ours):\n%s", path, err, diff)
		}
		return nil
	})
	mustDo(t, err)
	for name := range again {
		if found[name] == 0 {
			t.Errorf("no file %s", name)
		}
	}
}

func reencodeOffsets(b []byte) ([]byte, error) {
	v, err := DecodeOffsets(b)
	return EncodeOffsets(v), err
}

// TestKafkaMetaProperties decodes a meta.properties file that Apache Kafka wrote. It cannot compare
// bytes, because Java writes a date and does not sort the keys.
func TestKafkaMetaProperties(t *testing.T) {
	b, err := os.ReadFile("../../testdata/kafka-4.2/clean/" + MetaProperties)
	mustDo(t, err)
	m, err := DecodeMetaProperties(b)
	if err != nil || m.Version != 1 || m.NodeID != 1 || len(m.ClusterID) != 22 || m.Directory == (kafkaid.ID{}) {
		t.Errorf("read %+v, %v", m, err)
	}
}
