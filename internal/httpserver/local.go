package httpserver

import (
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// IsLocalRequest reports whether a request comes from this machine and shows no sign of a proxy. It cannot
// recognize a proxy that connects to a loopback address and passes requests on unchanged.
func IsLocalRequest(r *http.Request) bool {
	// Check the destination address too. Istio's sidecar forwards remote requests from the loopback
	// address 127.0.0.6, but it sends them to the pod's address.
	if server, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok && !isLoopbackAddress(server.String()) {
		return false
	}
	for name := range r.Header {
		if isProxyHeader(name) {
			return false
		}
	}
	// Check the Host header too, because any web site can make its name resolve to 127.0.0.1 (DNS
	// rebinding).
	//
	// Also reject HTTP/1.0, because most versions of nginx forward requests with that version by
	// default. A remote request that a local nginx forwards would pass all other checks.
	return isLoopbackAddress(r.RemoteAddr) && isLoopbackAddress(r.Host) && r.ProtoAtLeast(1, 1)
}

// isLoopbackAddress reports whether address is localhost or a loopback IP address. The address has
// the form HOST or HOST:PORT.
func isLoopbackAddress(address string) bool {
	host := (&url.URL{Host: address}).Hostname()
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// isProxyHeader reports whether an HTTP header is one that proxies add to requests. It knows the
// common reverse proxy headers and those of Envoy and Linkerd.
func isProxyHeader(canonicalName string) bool {
	return slices.ContainsFunc([]string{"Forwarded", "Via", "X-Forwarded-", "X-Real-Ip", "X-Envoy-", "L5d-"},
		func(prefix string) bool { return strings.HasPrefix(canonicalName, prefix) })
}
