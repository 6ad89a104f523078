package environment

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/moldau-broker/moldau/protocol/config"
)

const engineSocket = "/var/run/docker.sock"

// AdvertisePublishedPort does what wurstmeister's image does for a service that is scaled. If the variables name a
// host but no port, and the engine's socket is mounted, the broker advertises the port that the engine has
// published for this container. If the engine does not tell it, the broker advertises the container's own
// address, because all containers would otherwise have the same. The result is then a warning.
func AdvertisePublishedPort(ctx context.Context, environ []string, settings map[string]string) (warning string) {
	env := parseEnviron(environ)
	host, port := env["KAFKA_ADVERTISED_HOST_NAME"], cmp.Or(settings["port"], "9092")
	if _, err := os.Stat(engineSocket); err != nil || host == "" || config.IsLoopbackHost(host) ||
		env["KAFKA_ADVERTISED_PORT"]+env["KAFKA_LISTENERS"]+env["KAFKA_ADVERTISED_LISTENERS"] != "" {
		return ""
	}
	published, err := askPublishedPort(ctx, port)
	if err != nil {
		host, published = cmp.Or(containerAddress(), host), port
		warning = fmt.Sprintf("the published port is unknown (%v), so clients are told %s, which they reach only from this machine; "+
			"set KAFKA_ADVERTISED_PORT, or let the container read %s with group_add", err, net.JoinHostPort(host, port), engineSocket)
	}
	settings["advertised.listeners"] = "PLAINTEXT://" + net.JoinHostPort(host, published)
	return warning
}

func askPublishedPort(ctx context.Context, port string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	name, _ := os.Hostname() // By default it is the id of the container.
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://engine/containers/"+name+"/json", nil)
	if err != nil {
		return "", err
	}
	transport := http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", engineSocket)
	}}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var container struct {
		NetworkSettings struct {
			Ports map[string][]struct{ HostPort string }
		}
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&container)
	if bindings := container.NetworkSettings.Ports[port+"/tcp"]; len(bindings) > 0 {
		return bindings[0].HostPort, nil
	}
	return "", cmp.Or(err, errors.New("the engine knows no published port "+port+" of the container "+name))
}

// containerAddress returns the first IPv4 address of this container, or "".
func containerAddress() string {
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && !n.IP.IsLoopback() {
			return n.IP.String()
		}
	}
	return ""
}
