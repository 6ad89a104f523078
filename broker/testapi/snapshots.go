package testapi

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/moldau-broker/moldau/broker/internal/testcluster"
)

type snapshotInput struct {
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

func (c call) saveSnapshot(in nameInput) (empty, error) {
	snapshot, err := c.cluster.Snapshot()
	if err := errors.Join(err, in.checkUsableInPath()); err != nil {
		return empty{}, err
	}
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	if len(c.server.mu.snapshots) >= maxSnapshots && c.server.mu.snapshots[in.Name] == nil {
		return empty{}, fmt.Errorf("there are %d snapshots; delete one first", maxSnapshots)
	}
	c.server.mu.snapshots[in.Name] = snapshot
	return empty{}, nil
}

func (c call) listSnapshots(empty) (nameList, error) {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	return listNames(c.server.mu.snapshots), nil
}

func (c call) deleteSnapshot(in snapshotInput) (empty, error) {
	if _, err := c.server.findSnapshot(in.Snapshot); err != nil {
		return empty{}, err
	}
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	delete(c.server.mu.snapshots, in.Snapshot)
	return empty{}, nil
}

func (c call) restoreSnapshot(in snapshotInput) (clusterState, error) {
	snapshot, err := c.server.findSnapshot(in.Snapshot)
	if err != nil {
		return clusterState{}, err
	}
	return c.clusterStateResult(c.cluster.Restore(snapshot))
}

type forkInput struct {
	snapshotInput
	newClusterInput
}

func (c call) forkSnapshot(in forkInput) (clusterState, error) {
	snapshot, err := c.server.findSnapshot(in.Snapshot)
	if err != nil {
		return clusterState{}, err
	}
	return c.server.addCluster(in.nameInput, func(log *slog.Logger) (*testcluster.Cluster, error) {
		return testcluster.Fork(snapshot, testcluster.ForkConfig{Port: in.Port, Advertise: in.Advertise, Logger: log})
	})
}
