package testapi

import (
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/httpserver"
	"github.com/moldau-broker/moldau/protocol/config"
)

// requireLoopbackListeners returns an error if a listener binds a non-loopback address. A broker with
// such a listener may have real users, and the test API can delete all their data. The check is
// skipped if InContainer or AllowRemote is set.
func (cfg Config) requireLoopbackListeners(adminAddress string, listeners []broker.ClientListener) error {
	adminHost, _, err := net.SplitHostPort(adminAddress)
	if err != nil {
		return fmt.Errorf("setting %s must be HOST:PORT: %w", config.AdminListener, err)
	}
	if cfg.InContainer || cfg.AllowRemote {
		return nil
	}
	for _, l := range append([]broker.ClientListener{{Name: config.AdminListener, Host: adminHost}}, listeners...) {
		if !config.IsLoopbackHost(l.Host) {
			return fmt.Errorf("the test API can delete all data without authentication, and the listener %s is not on "+
				"loopback; bind it to 127.0.0.1, or confirm with --test-api-allow-remote", l.Name)
		}
	}
	return nil
}

// TokenVariable is the environment variable from which the command moldau takes Config.Token.
const TokenVariable = "MOLDAU_TEST_API_TOKEN"

// authenticate returns an error for a request that lacks the token. A container without a token serves only itself,
// because a container engine publishes a port on all interfaces of its machine by default.
func (cfg Config) authenticate(r *http.Request) error {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch {
	case cfg.Token != "" && (!strings.EqualFold(scheme, "Bearer") || subtle.ConstantTimeCompare([]byte(token), []byte(cfg.Token)) == 0):
		return &statusError{http.StatusForbidden, "the token is missing or wrong; send the value of " + TokenVariable + " as Authorization: Bearer TOKEN"}
	case cfg.Token == "" && cfg.InContainer && !cfg.AllowRemote && !httpserver.IsLocalRequest(r):
		return &statusError{http.StatusForbidden, "requests from outside the container need a token; start the container with a random " +
			TokenVariable + ", and send it as Authorization: Bearer TOKEN"}
	}
	return nil
}

// rejectBrowserRequest returns an error for a request that a web page could have sent through the
// user's browser.
//
// Browsers add the Origin header to all such requests except GET, so any request with Origin or with
// a page's Sec-Fetch-Site header is rejected. A page can read the response to a GET only if the
// page's domain name resolves to this server (DNS rebinding). So a request is also rejected if its
// Host header is a public domain name, unless AllowRemote is set.
func (cfg Config) rejectBrowserRequest(r *http.Request) error {
	if site := r.Header.Get("Sec-Fetch-Site"); r.Header.Get("Origin") != "" || site != "" && site != "none" {
		return &statusError{http.StatusForbidden, "web pages may not use the test API; send the request without the headers Origin and Sec-Fetch-Site"}
	}
	if host := (&url.URL{Host: r.Host}).Hostname(); !cfg.AllowRemote && httpserver.IsPublicDomainName(host) {
		return &statusError{http.StatusForbidden, "to prevent DNS rebinding, the server rejects the host name " + host + "; use localhost or an IP address, or start with --test-api-allow-remote"}
	}
	return nil
}
