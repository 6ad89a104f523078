package admin

import (
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/protocol/config"
)

// requireKnownHost wraps a handler so that it refuses requests for a public host name that is not in
// hosts. The owner of such a name can make it resolve to this node, and can then read the response
// with a script in the browser of a visitor (DNS rebinding).
func requireKnownHost(hosts []string, h http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		host := strings.ToLower(strings.TrimSuffix((&url.URL{Host: r.Host}).Hostname(), "."))
		matches := func(allowed string) bool {
			suffix, wildcard := strings.CutPrefix(strings.ToLower(strings.TrimSuffix(allowed, ".")), "*")
			return host == suffix || wildcard && strings.HasSuffix(host, suffix)
		}
		if IsPublicDomainName(host) && !slices.ContainsFunc(hosts, matches) {
			writeTextResponse(w, http.StatusForbidden, "a web page could own this host name; use an IP address, or add the name to "+config.AdminHosts)
			return
		}
		h.ServeHTTP(w, r)
	}
}

// IsPublicDomainName reports whether the host is a name that anyone could register in the public
// DNS.
func IsPublicDomainName(host string) bool {
	lastDot := strings.LastIndexByte(host, '.')
	return lastDot >= 0 && net.ParseIP(host) == nil &&
		!slices.Contains([]string{"localhost", "internal", "local", "svc"}, strings.ToLower(host[lastDot+1:]))
}
