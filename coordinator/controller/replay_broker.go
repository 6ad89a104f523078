package controller

import (
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func (mr *metadataReplayer) setBroker(b *Broker) {
	if before, ok := mr.brokers.Get(b.ID); ok {
		if b.lastActive, b.previousEpoch = before.lastActive, before.previousEpoch; b.Epoch != before.Epoch {
			b.previousEpoch = before.Epoch
		}
	}
	if !b.Fenced || b.ShuttingDown {
		b.lastActive = Registration{b.Epoch, b.Incarnation}
	}
	mr.brokers.Set(b.ID, b)
	mr.changes.markBrokerChanged(b.ID)
}

// findBrokerByIDAndEpoch returns the broker with the given id. It fails if the broker is not registered or
// has a different epoch.
func (mr *metadataReplayer) findBrokerByIDAndEpoch(id int32, epoch int64) (*Broker, error) {
	b, ok := mr.brokers.Get(id)
	if !ok {
		return nil, fmt.Errorf("broker %d is not registered", id)
	}
	if b.Epoch != epoch {
		return nil, fmt.Errorf("broker %d has the epoch %d, not %d", id, b.Epoch, epoch)
	}
	return b, nil
}

func (mr *metadataReplayer) applyRegistrationChangeRecord(r *metadata.BrokerRegistrationChangeRecord) error {
	b, err := mr.findBrokerByIDAndEpoch(r.BrokerID, r.BrokerEpoch)
	if err != nil {
		return err
	}
	n := *b
	switch r.Fenced {
	case metadata.FenceAsBefore:
	case metadata.Fence:
		n.Fenced = true
	case metadata.Unfence:
		n.Fenced = false
	default:
		return fmt.Errorf("fenced is %d", r.Fenced)
	}
	switch r.InControlledShutdown {
	case 0:
	case metadata.ShutdownBegins:
		n.ShuttingDown = true
	default:
		return fmt.Errorf("in controlled shutdown is %d", r.InControlledShutdown)
	}
	if len(r.LogDirs) > 0 {
		n.Dirs = r.LogDirs
	}
	if r.CordonedLogDirs != nil {
		n.Cordoned = r.CordonedLogDirs
	}
	mr.setBroker(&n)
	return nil
}

func endpointsFromRecord(in []metadata.Endpoint) []Endpoint {
	var out []Endpoint
	for _, e := range in {
		out = append(out, Endpoint{Listener: e.Name, Host: e.Host, Port: e.Port, Protocol: e.SecurityProtocol})
	}
	return out
}

func featureRangesFromRecord(in []metadata.SupportedFeatureRange) map[string]FeatureLevelRange {
	out := make(map[string]FeatureLevelRange, len(in))
	for _, f := range in {
		out[f.Name] = FeatureLevelRange{f.MinSupportedVersion, f.MaxSupportedVersion}
	}
	return out
}

// HasDirOf reports whether the broker is registered with the log directory that holds its replica of
// p. If it is not, as after a change of its disk, the replica cannot lead.
func (b *Broker) HasDirOf(p *Partition) bool {
	dir, assigned := p.replicaLogDir(b.ID)
	return assigned && b.isDirOnline(dir)
}

// isDirOnline reports whether the broker's log directory dir is considered online.
func (b *Broker) isDirOnline(dir kafkaid.ID) bool {
	switch dir {
	case dirUnassigned, dirMigrating:
		return true
	case dirLost:
		return false
	}
	// A broker that registered before KIP-858 lists no directories.
	return len(b.Dirs) == 0 || slices.Contains(b.Dirs, dir)
}

// acceptsNewReplicas reports whether new replicas may be placed on the broker.
func (b *Broker) acceptsNewReplicas() bool {
	if len(b.Cordoned) == 0 {
		return true
	}
	return slices.ContainsFunc(b.Dirs, func(d kafkaid.ID) bool { return !slices.Contains(b.Cordoned, d) })
}

// defaultLogDir returns the log directory to record for a new replica on a broker. If the broker
// has several directories, the replica is left unassigned, because the broker chooses the
// directory itself.
func (s *clusterState) defaultLogDir(broker int32) kafkaid.ID {
	b, ok := s.brokers.Get(broker)
	switch {
	case !s.level.SupportsReplicaLogDirs():
		return dirMigrating
	case !ok:
		return dirUnassigned
	case len(b.Dirs) == 0:
		return dirMigrating
	case len(b.Dirs) == 1:
		return b.Dirs[0]
	}
	return dirUnassigned
}
