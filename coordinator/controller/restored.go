package controller

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Restored says how a cluster came out of a backup. It is zero for a cluster that was never restored.
type Restored struct {
	// Generation rises with each restore. Clusters of lower generations stop writing to the object store.
	Generation int32
	// ReadOnly is true for a drill, which must not write to the object store.
	ReadOnly bool
	// ClusterID is the id that the restore has given to the cluster.
	ClusterID string
}

// Restored is stored as settings of a broker id that no node can have, so that no request can change it.
const (
	restoredResource = "-1"
	generationKey    = "moldau.restored.generation"
	readOnlyKey      = "moldau.restored.read.only"
	clusterIDKey     = "moldau.restored.cluster.id"
)

// Restored returns what the last restore has stored. The image may be nil.
func (im *Image) Restored() Restored {
	if im == nil {
		return Restored{}
	}
	set := im.ResourceConfig(KindBroker, restoredResource)
	generation, _ := strconv.ParseInt(set[generationKey], 10, 32) // Missing means 0.
	return Restored{Generation: int32(generation), ReadOnly: set[readOnlyKey] == "true", ClusterID: set[clusterIDKey]}
}

// Records returns the records that store r.
func (r Restored) Records() []metadata.Record {
	set := func(key, value string) metadata.Record {
		return &metadata.ConfigRecord{ResourceType: int8(KindBroker), ResourceName: restoredResource, Name: key, Value: &value}
	}
	return []metadata.Record{set(generationKey, strconv.Itoa(int(r.Generation))), set(readOnlyKey, strconv.FormatBool(r.ReadOnly)), set(clusterIDKey, r.ClusterID)}
}

// RestoredIncarnation returns the incarnation id that a restore gives to all brokers. Each has it until it registers.
func RestoredIncarnation() kafkaid.ID { return kafkaid.ID([]byte("moldau.restored.")) }

// checkWasRestored refuses the first registration after a restore if the broker has other disks, and is the only replica of a
// partition. That partition would go on empty, although the backup has its records.
func (s *Shard) checkWasRestored(b *Broker, req *kmsg.BrokerRegistrationRequest) *APIError {
	if b == nil || b.Incarnation != RestoredIncarnation() || len(b.Dirs) == 0 || req.PreviousBrokerEpoch == b.Epoch ||
		slices.ContainsFunc(kafkaid.FromWire(req.LogDirs), func(dir kafkaid.ID) bool { return slices.Contains(b.Dirs, dir) }) {
		return nil
	}
	for t := range btreeValues(s.topics) {
		if slices.ContainsFunc(t.Partitions, func(p *Partition) bool { return slices.Equal(p.Replicas, []int32{b.ID}) }) {
			return newAPIError(kerr.LogDirNotFound, "Broker %d was not restored, and has the only replica of a partition of %s.", b.ID, t.Name)
		}
	}
	return nil
}
