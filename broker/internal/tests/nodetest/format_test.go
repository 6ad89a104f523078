package nodetest

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestFormatNamesTheCluster checks that a formatted directory cannot be formatted again, and that a
// broker of another cluster refuses to use it.
func TestFormatNamesTheCluster(t *testing.T) {
	disk := vfs.NewMemFS()
	cfg := broker.Config{
		FS: disk, Dir: "/data", ClusterID: "4L6g3nShT-eMCtK--X86sw",
		Settings: map[string]string{"listeners": "PLAINTEXT://127.0.0.1:0"},
	}
	levels, err := offline.Format(cfg, offline.FirstVoters{})
	mustSucceed(t, err)
	if len(levels) == 0 || levels[0].Name != "metadata.version" {
		t.Errorf("begins with %v, want metadata.version first", levels)
	}
	if _, err := offline.Format(cfg, offline.FirstVoters{}); !errors.Is(err, datadir.ErrFormatted) {
		t.Errorf("formatted twice: %v", err)
	}
	cfg.ClusterID = "MkU3OEVBNTcwNTJENDM2Qk"
	b := newBroker(t, cfg)
	if _, ok := errors.AsType[*broker.ForeignDirectoryError](b.Run(t.Context())); !ok {
		t.Error("a broker of another cluster took the directory")
	}
}

// formatNode formats the disk of a node that knows three bootstrap servers.
func (n *testCluster) formatNode(id int, first offline.FirstVoters) error {
	n.useBootstrapServers()
	settings := maps.Clone(n.extra)
	settings["node.id"] = strconv.Itoa(id)
	settings["listeners"] = fmt.Sprintf("PLAINTEXT://node-%d:9092,CONTROLLER://node-%[1]d:9093", id)
	n.disks[id] = vfs.NewMemFS()
	_, err := offline.Format(broker.Config{FS: n.disks[id], Dir: "/data", ClusterID: "cluster", Settings: settings}, first)
	return err
}

const firstVoter = "1@node-1:9093:AAAAAAAAAAAAAAAAAAAB1A"

// TestFormatWithFirstVoters checks that formatted nodes form a cluster. A standalone node does not wait for node 3, as
// nodes with empty directories would.
func TestFormatWithFirstVoters(t *testing.T) {
	list := offline.FirstVoters{List: firstVoter + ",2@node-2:9093:AAAAAAAAAAAAAAAAAAAB2A,3@node-3:9093:AAAAAAAAAAAAAAAAAAAB3A"}
	for name, firsts := range map[string][]offline.FirstVoters{
		"three initial controllers":            {list, list, list},
		"a standalone node and one that joins": {{Standalone: true}, {}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				for i, first := range firsts {
					mustSucceed(t, n.formatNode(i+1, first))
					n.launch(i+1, "broker,controller")
				}
				n.awaitReady(1, 2)
				if _, err := n.admin(2).CreateTopic(t.Context(), 1, 2, nil, "orders"); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestFormatRefusesWrongVoters(t *testing.T) {
	for _, list := range []string{"1", "1@node-1:9093", firstVoter[2:], firstVoter + "A", firstVoter + "," + firstVoter} {
		if newTestCluster(t).formatNode(1, offline.FirstVoters{List: list}) == nil {
			t.Errorf("%q was accepted", list)
		}
	}
}
