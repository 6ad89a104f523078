// Package formation decides which cluster a node with an empty data directory belongs to, so that
// users need not format directories by hand.
//
// The node queries each controller that its settings name. If one of them belongs to a cluster, the
// node joins that cluster. If all of them are also controllers with empty data directories, they
// create a new cluster together: each computes the same voters and the same cluster id
// independently. Otherwise the node waits. A majority of empty controllers is not enough, because
// the missing controller may have the data of an existing cluster.
//
// The package does no I/O. The caller sends the queries and passes the responses to
// ChooseBootstrapPlan.
package formation

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// UnformattedController is a controller that belongs to no cluster yet.
type UnformattedController struct {
	ID        int32      // The controller's node.id.
	Directory kafkaid.ID // The controller's permanent directory.id.
	Host      string     // Host at which other nodes reach the controller listener.
	Port      uint16
}

// ClusterIDProbeResponse is a node's reply when it is asked which cluster it belongs to. A cluster member
// replies with the cluster id. A node without a cluster replies with its own identity.
type ClusterIDProbeResponse struct {
	ClusterID string
	Node      UnformattedController
	HasLog    bool // The node has metadata records.
	// Leader is the id of the active controller that the node follows. It is valid only if HasLeader is true.
	Leader    int32
	HasLeader bool
}

// BootstrapPlan tells a node with an empty data directory whether to join a cluster, create one or
// wait.
type BootstrapPlan struct {
	// Join is the id of an existing cluster that the node joins. It learns the voters from
	// the cluster's metadata log.
	Join string
	// Found is set if this node must create (found) a new cluster. It lists the voters of that
	// cluster, including this node, sorted by id.
	Found []UnformattedController
	// Wait lists the addresses of the controllers that the node must wait for, because they have not
	// responded or have not created the cluster yet. It is empty if Join or Found is set.
	Wait []string
}

// BootstrapConflictError means that the controllers with empty data directories cannot create a
// cluster together.
type BootstrapConflictError struct{ Reason, Mend string }

func (e *BootstrapConflictError) Error() string { return e.Reason + ": " + e.Mend }

// ChooseBootstrapPlan decides whether a node with an empty data directory joins a cluster, creates
// one or waits. The answers map is keyed by address and omits servers that did not respond. The
// parameter self is nil if the node is not a controller; such a node cannot create a cluster.
func ChooseBootstrapPlan(self *UnformattedController, servers []string, answers map[string]ClusterIDProbeResponse) (BootstrapPlan, error) {
	cluster, at := "", ""
	for _, server := range servers {
		switch a := answers[server]; {
		case a.ClusterID == "":
		case cluster == "":
			cluster, at = a.ClusterID, server
		case a.ClusterID != cluster && lineage.AreRelated(a.ClusterID, cluster):
			return BootstrapPlan{}, &lineage.MixError{A: lineage.Member{Name: at, ClusterID: cluster}, B: lineage.Member{Name: server, ClusterID: a.ClusterID}}
		case a.ClusterID != cluster:
			return BootstrapPlan{}, &BootstrapConflictError{
				fmt.Sprintf("%s belongs to cluster %s, and %s to cluster %s", at, cluster, server, a.ClusterID),
				"name only controllers of one cluster in controller.quorum.voters or controller.quorum.bootstrap.servers",
			}
		}
	}
	if cluster != "" {
		return BootstrapPlan{Join: cluster}, nil
	}
	var voters []UnformattedController
	var missing []string
	for _, server := range servers {
		a, ok := answers[server]
		if !ok {
			missing = append(missing, server)
			continue
		}
		known := slices.IndexFunc(voters, func(v UnformattedController) bool { return v.ID == a.Node.ID })
		switch {
		case known < 0:
			voters = append(voters, a.Node)
		case voters[known].Directory != a.Node.Directory:
			return BootstrapPlan{}, &BootstrapConflictError{
				fmt.Sprintf("two controllers have node.id %d, one of them is %s", a.Node.ID, server),
				"give each node a unique id",
			}
		}
	}
	if len(missing) > 0 {
		return BootstrapPlan{Wait: missing}, nil
	}
	if self == nil || !slices.ContainsFunc(voters, func(v UnformattedController) bool { return v.Directory == self.Directory }) {
		return BootstrapPlan{Wait: servers}, nil // Wait until the other nodes create the cluster, then join it.
	}
	slices.SortFunc(voters, func(a, b UnformattedController) int { return cmp.Compare(a.ID, b.ID) })
	return BootstrapPlan{Found: voters}, nil
}

// CheckNoSecondCluster returns an error if one of the servers belongs to a second
// cluster. The caller is the only voter of its quorum, so it needs no answer from them to serve and
// would not notice them otherwise.
func CheckNoSecondCluster(self int32, clusterID string, servers []string, answers map[string]ClusterIDProbeResponse) error {
	for _, server := range servers {
		var found string
		switch a := answers[server]; {
		case a.ClusterID != clusterID && lineage.AreRelated(a.ClusterID, clusterID):
			return &lineage.MixError{A: lineage.Member{Name: "this node", ClusterID: clusterID}, B: lineage.Member{Name: server, ClusterID: a.ClusterID}}
		case a.ClusterID != "" && a.ClusterID != clusterID:
			found = "belongs to cluster " + a.ClusterID
		case a.HasLeader && a.Leader != self:
			found = fmt.Sprintf("has the same cluster id, but follows controller %d", a.Leader)
		default:
			continue
		}
		return &BootstrapConflictError{
			fmt.Sprintf("there are two clusters: this node is the only voter of cluster %s, and the controller at %s %s", clusterID, server, found),
			"to keep this node's data, stop the other nodes, move their data directories away, start this node first and then the others; " +
				"to keep their data, move the data directory of this node away",
		}
	}
	return nil
}

// DeriveClusterID derives the id of a new cluster from its voter list, so that every voter computes
// the same id. The id has the format of Kafka's random UUIDs.
func DeriveClusterID(voters []UnformattedController) kafkaid.ID {
	h := sha256.New()
	for _, v := range voters {
		fmt.Fprintf(h, "%d %x\n", v.ID, v.Directory[:])
	}
	return kafkaid.ID(h.Sum(nil))
}
