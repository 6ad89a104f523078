package replica

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
)

// metadataImageApplier holds the temporary state for applying one cluster metadata update to this broker's
// replicas.
type metadataImageApplier struct {
	m   *Manager
	im  *controller.Image
	cfg func(topic string) TopicConfig
	now time.Time
	// configs caches the configurations by topic.
	configs map[string]*TopicConfig
	errs    []error
	losses  lossReport
	// hasNewReports is true if a partition has lost its leader.
	hasNewReports bool
	// unseen is true while the applier removes topics whose deletion this broker did not see: the
	// topics are simply missing from the metadata. Their log directories are not deleted, but renamed
	// with the suffix "-stray".
	unseen bool
}

// leads reports whether the metadata of a partition, which may be nil, names this broker as the leader.
func (a *metadataImageApplier) leads(p *controller.Partition) bool {
	return p != nil && p.Leader == a.m.opt.NodeID
}

// localPartitionsOfTopic returns this broker's partitions of a topic, ordered by number.
func (a *metadataImageApplier) localPartitionsOfTopic(topic string) []*Partition {
	h, ok := a.m.table.Load(topic)
	if !ok {
		return nil
	}
	return slices.Collect(h.(*topicReplicas).partitions.all)
}

// lossReport lists the partitions that one metadata image makes worth a line in the broker's log.
type lossReport struct {
	short   []string // The only replica has lost records, and goes on.
	gone    []string // The only replica has lost all records, and waits.
	offline []string // The partition has no leader.
}

// found returns what the start has decided about a replica. It is zero after the first image.
func (a *metadataImageApplier) found(key logstore.PartitionDir) foundReplica {
	return a.m.start.replicas[key]
}
