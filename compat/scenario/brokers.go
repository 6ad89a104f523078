package scenario

import (
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// replication is the replication factor of the topics that T.CreateUniqueTopic creates, if the cluster has
// enough brokers.
const replication = 3

func brokerAddress(b kmsg.MetadataResponseBroker) string {
	return net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
}

// SortBrokers sorts brokers by their node ids. Kafka returns them in any order.
func SortBrokers(brokers []kmsg.MetadataResponseBroker) {
	SortBy(brokers, func(x kmsg.MetadataResponseBroker) int32 { return x.NodeID })
}

// nodeIDForAddress returns the ID of the broker that listens at addr. A host may have several names,
// so the host name need not match if only one broker uses the port of addr.
func nodeIDForAddress(addr string, brokers []kmsg.MetadataResponseBroker) (int32, error) {
	_, port, _ := net.SplitHostPort(addr) // An address without a port matches no broker.
	var samePort []int32
	var advertised []string
	for _, b := range brokers {
		if len(brokers) == 1 || brokerAddress(b) == addr {
			return b.NodeID, nil
		}
		if strconv.Itoa(int(b.Port)) == port {
			samePort = append(samePort, b.NodeID)
		}
		advertised = append(advertised, brokerAddress(b))
	}
	if len(samePort) != 1 {
		return 0, fmt.Errorf("no broker advertises this address: use one of %v", advertised)
	}
	return samePort[0], nil
}

// Brokers returns the brokers that the cluster had at the start of the run, sorted by node id.
func (t *T) Brokers() []kmsg.MetadataResponseBroker { return slices.Clone(t.target.brokers) }

// DefaultReplicaIDs returns the ids of the brokers on which CreateUniqueTopic places replicas. The
// first id is the broker under test, which is the leader. The other ids, at most two, are the
// followers.
func (t *T) DefaultReplicaIDs() []int32 {
	nodes := []int32{t.target.node}
	for _, b := range t.target.brokers {
		if b.NodeID != t.target.node && len(nodes) < replication {
			nodes = append(nodes, b.NodeID)
		}
	}
	return nodes
}

// SetCurrentBroker sends the scenario's later requests to the given broker. It does not affect connections
// already returned by Dial, or the scenario's cleanup functions.
func (t *T) SetCurrentBroker(node int32) { t.node = node }

// RunOnBroker runs f. While f runs, the scenario's requests go to the given broker.
func (t *T) RunOnBroker(node int32, f func()) {
	defer t.SetCurrentBroker(t.node)
	t.SetCurrentBroker(node)
	f()
}

// RunOnEachBroker runs f once for each running broker, with requests going to that broker.
func (t *T) RunOnEachBroker(f func()) {
	for _, b := range t.target.brokers {
		if b.NodeID != t.target.node || !t.target.stopped {
			t.RunOnBroker(b.NodeID, f)
		}
	}
}

// CurrentBrokerAddr returns the address of the broker that the scenario currently uses. Connect to it with
// DialContext.
func (t *T) CurrentBrokerAddr() string {
	if t.node == t.target.node {
		return t.target.addr
	}
	i := slices.IndexFunc(t.target.brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == t.node })
	if i < 0 {
		t.Fatalf("the cluster had no broker %d at the start of the run", t.node)
	}
	return brokerAddress(t.target.brokers[i])
}
