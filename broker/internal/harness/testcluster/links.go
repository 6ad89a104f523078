package testcluster

import (
	"context"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
)

// controllerPort and brokerPort are the ports for traffic between nodes, on the in-memory network.
// The numbers are unusually low so that they do not collide with the port of a client listener.
const controllerPort, brokerPort = 1, 2

// maxNodes is the maximum cluster size, limited by the number of IP addresses that nodeHostAddress can
// return.
const maxNodes = 254

// nodeHostAddress returns the IP address at which other nodes reach a node.
func nodeHostAddress(id int) string { return "127.0.1." + strconv.Itoa(id) }

// interNodeNetwork is the network between the nodes. It is always in memory. It is safe for concurrent
// use.
type interNodeNetwork struct {
	mem *memnet.Network
	ids map[string]int // Node ids by host. Never modified.

	mu struct {
		sync.Mutex

		plugged      map[int]bool
		disconnected map[[2]int]bool // Disconnected node pairs, in both orders.
	}
}

func newInterNodeNetwork(nodes int) *interNodeNetwork {
	l := &interNodeNetwork{mem: memnet.New(), ids: map[string]int{}}
	l.mu.plugged, l.mu.disconnected = map[int]bool{}, map[[2]int]bool{}
	for id := 1; id <= nodes; id++ {
		l.ids[nodeHostAddress(id)] = id
	}
	return l
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// dialer returns the function with which a node connects to the others.
func (l *interNodeNetwork) dialer(from int, dialClientPort dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		if l.ids[host] == 0 { // The web console connects like a client.
			return dialClientPort(ctx, network, address)
		}
		conn, err := l.mem.DialFrom(ctx, nodeHostAddress(from), network, address)
		// Check reachability after dialing, not before. If disconnectNodePair runs during the dial,
		// it may fail to close this new connection.
		if err == nil && !slices.Contains(l.reachableNodes(from), l.ids[host]) {
			conn.Close()
			return nil, &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.EHOSTUNREACH)}
		}
		return conn, err
	}
}

// connectNode connects a starting node to the network.
func (l *interNodeNetwork) connectNode(id int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.plugged[id] = true
}

// disconnectNode disconnects a stopping node from the network.
func (l *interNodeNetwork) disconnectNode(id int) {
	l.mu.Lock()
	delete(l.mu.plugged, id)
	l.mu.Unlock()
	for host := range l.ids {
		l.mem.ResetConnsBetween(nodeHostAddress(id), host)
	}
}

// disconnectNodePair disconnects two nodes from each other until restoreAllLinks is called.
func (l *interNodeNetwork) disconnectNodePair(a, b int) {
	l.mu.Lock()
	l.mu.disconnected[[2]int{a, b}], l.mu.disconnected[[2]int{b, a}] = true, true
	l.mu.Unlock()
	l.mem.ResetConnsBetween(nodeHostAddress(a), nodeHostAddress(b))
}

func (l *interNodeNetwork) restoreAllLinks() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.mu.disconnected)
}

// reachableNodes returns the nodes that a node can connect to, including itself.
func (l *interNodeNetwork) reachableNodes(from int) []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	var ids []int
	for to := range l.mu.plugged {
		if l.mu.plugged[from] && !l.mu.disconnected[[2]int{from, to}] {
			ids = append(ids, to)
		}
	}
	return ids
}

func (l *interNodeNetwork) canReachMajority(id int) bool {
	return len(l.reachableNodes(id)) > len(l.ids)/2
}

// canReachController reports whether a controller can be elected and the given node can reach
// every node that could be the active controller.
func (l *interNodeNetwork) canReachController(id int) bool {
	reached := l.reachableNodes(id)
	for _, other := range l.ids {
		if l.canReachMajority(other) && !slices.Contains(reached, other) {
			return false
		}
	}
	return l.canReachMajority(id)
}
