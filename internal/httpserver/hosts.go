package httpserver

import (
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/protocol/config"
)

// Hosts lists the public host names that a listener serves, as in moldau.admin.hosts. The owner of another such name
// can make it resolve to this node, and can then use the listener with a script in the browser of a visitor (DNS
// rebinding). IP addresses and names that nobody can register are always served.
type Hosts []string

// AnyHost is for a listener that such a script cannot use, or whose handler checks the host for each path.
func AnyHost() Hosts { return Hosts{"*"} }

// Require wraps a handler so that it refuses the requests for other public host names.
func (hosts Hosts) Require(h http.Handler) http.Handler { return hosts.require(h, nil) }

func (hosts Hosts) require(h http.Handler, refuse func(http.ResponseWriter, int, string)) http.Handler {
	const message = "to prevent DNS rebinding, the server rejects this host name; use an IP address, or add the name to " +
		config.AdminHosts + " (the variable MOLDAU_ADMIN_HOSTS)"
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case hosts.allow(r.Host):
			h.ServeHTTP(w, r)
		case refuse != nil:
			refuse(w, http.StatusForbidden, message)
		default:
			http.Error(w, message, http.StatusForbidden)
		}
	})
}

func (hosts Hosts) allow(header string) bool {
	host := strings.ToLower(strings.TrimSuffix((&url.URL{Host: header}).Hostname(), "."))
	return !IsPublicDomainName(host) || slices.ContainsFunc(hosts, func(allowed string) bool {
		suffix, wildcard := strings.CutPrefix(strings.ToLower(strings.TrimSuffix(allowed, ".")), "*")
		return host == suffix || wildcard && strings.HasSuffix(host, suffix)
	})
}

// IsPublicDomainName reports whether the host is a name that anyone could register in the public
// DNS.
func IsPublicDomainName(host string) bool {
	lastDot := strings.LastIndexByte(host, '.')
	return lastDot >= 0 && net.ParseIP(host) == nil &&
		!slices.Contains([]string{"localhost", "internal", "local", "svc"}, strings.ToLower(host[lastDot+1:]))
}
