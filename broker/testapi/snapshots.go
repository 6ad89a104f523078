package testapi

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

type snapshotNameInput struct {
	Snapshot string `json:"snapshot"`
}

func (s *Server) findSnapshot(name string) (*testcluster.Snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if snapshot := s.mu.snapshots[name]; snapshot != nil {
		return snapshot, nil
	}
	return nil, testcluster.NotFoundError("there is no snapshot " + name)
}

func (c operationContext) saveSnapshot(in resourceNameInput) (emptyPayload, error) {
	snapshot, err := c.cluster.Snapshot()
	if err := errors.Join(err, in.validateURLSafeName()); err != nil {
		return emptyPayload{}, err
	}
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	if len(c.server.mu.snapshots) >= maxSnapshots && c.server.mu.snapshots[in.Name] == nil {
		return emptyPayload{}, fmt.Errorf("there are %d snapshots; delete one first", maxSnapshots)
	}
	c.server.mu.snapshots[in.Name] = snapshot
	return emptyPayload{}, nil
}

func (c operationContext) listSnapshots(emptyPayload) (nameList, error) {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	return sortedNames(c.server.mu.snapshots), nil
}

func (c operationContext) deleteSnapshot(in snapshotNameInput) (emptyPayload, error) {
	if _, err := c.server.findSnapshot(in.Snapshot); err != nil {
		return emptyPayload{}, err
	}
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	delete(c.server.mu.snapshots, in.Snapshot)
	return emptyPayload{}, nil
}

func (c operationContext) restoreSnapshot(in snapshotNameInput) (clusterState, error) {
	snapshot, err := c.server.findSnapshot(in.Snapshot)
	if err != nil {
		return clusterState{}, err
	}
	return c.clusterStateAndError(c.cluster.Restore(snapshot))
}

type startFromSnapshotInput struct {
	snapshotNameInput
	clusterNameAndAddressInput
}

func (c operationContext) startClusterFromSnapshot(in startFromSnapshotInput) (clusterState, error) {
	snapshot, err := c.server.findSnapshot(in.Snapshot)
	if err != nil {
		return clusterState{}, err
	}
	return c.server.addCluster(in.resourceNameInput, func(log *slog.Logger) (*testcluster.Cluster, error) {
		return testcluster.StartFromSnapshot(snapshot, testcluster.SnapshotStartConfig{Port: in.Port, Advertise: in.Advertise, Logger: log})
	})
}
