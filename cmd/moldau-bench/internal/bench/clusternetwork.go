package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
)

// insideVariable is the environment variable that marks the child of rerunInNamespaces.
const insideVariable = "INSIDE_MOLDAU_BENCH"

// networkScript connects hosts through a router. Its arguments are their IP addresses. The first host
// is the benchmark itself, and each other host is a new network namespace. Only the router drops packets,
// because a sender notices if its own kernel drops them.
const networkScript = `
mount -n -t tmpfs run /run # The ip command stores its namespaces in /run.
ip netns add router
router='nsenter --net=/run/netns/router'
$router sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
$router nft 'add table ip bench; add chain ip bench cuts { type filter hook prerouting priority 0; }'
for address; do
	host=
	if [ $address != $1 ]; then
		ip netns add $address
		host="nsenter --net=/run/netns/$address"
	fi
	$host ip link add eth0 type veth peer name to$address netns router
	$router ip address add 10.0.0.254 peer $address dev to$address
	$router ip link set to$address up
	$host ip address add $address peer 10.0.0.254 dev eth0
	$host ip link set lo up
	$host ip link set eth0 up
	$host ip route add default via 10.0.0.254
done`

// createNetwork creates n hosts for nodes, and returns their IP addresses. It refuses to change a
// network that is in use.
func createNetwork(ctx context.Context, n int) ([]string, error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	if os.Getpid() != 1 || slices.ContainsFunc(links, func(l net.Interface) bool { return l.Flags&net.FlagUp != 0 }) {
		return nil, errors.New("the part cut would change the real machine; unset " + insideVariable)
	}
	var hosts []string
	for i := range 1 + n {
		hosts = append(hosts, fmt.Sprint("10.0.0.", 1+i))
	}
	if out, err := exec.CommandContext(ctx, "sh", append([]string{"-ec", networkScript, "sh"}, hosts...)...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("the part cut needs mount, nsenter, ip and nft, and the right to use them in a user namespace: %w\n%s", err, out)
	}
	return hosts[1:], nil
}

// commandOnHost returns a command line that runs argv in a network namespace of networkScript.
func commandOnHost(host string, argv ...string) []string {
	return append([]string{"nsenter", "--net=/run/netns/" + host}, argv...)
}

// runOnRouter runs nft commands on the router, as one transaction, and returns their output.
func runOnRouter(ctx context.Context, commands string) (string, error) {
	argv := commandOnHost("router", "nft", commands)
	out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("nft %s: %w\n%s", commands, err, out)
	}
	return string(out), nil
}
