package httpserver_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/moldau-broker/moldau/internal/httpserver"
)

func TestIsLocalRequest(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*http.Request)
		want   bool
	}{
		"IPv4 loopback":          {func(*http.Request) {}, true},
		"IPv6 loopback":          {func(r *http.Request) { r.RemoteAddr, r.Host = "[::1]:1", "[::1]:9464" }, true},
		"another machine":        {func(r *http.Request) { r.RemoteAddr = "192.0.2.1:1" }, false},
		"DNS rebinding":          {func(r *http.Request) { r.Host = "localhost.example.com:9464" }, false},
		"a reverse proxy":        {func(r *http.Request) { r.Header.Set("x-forwarded-for", "192.0.2.1") }, false},
		"an empty header first":  {func(r *http.Request) { r.Header["X-Forwarded-For"] = []string{"", "192.0.2.1"} }, false},
		"nginx without settings": {func(r *http.Request) { r.ProtoMinor = 0 }, false},
		"Envoy":                  {func(r *http.Request) { r.Header.Set("x-forwarded-proto", "http") }, false},
		"Linkerd":                {func(r *http.Request) { r.Header.Set("l5d-client-id", "web") }, false},
		"Istio as a TCP proxy": {func(r *http.Request) {
			*r = *r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 7), Port: 9464}))
			r.RemoteAddr = "127.0.0.6:1"
		}, false},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost:9464/", nil)
		r.RemoteAddr = "127.0.0.1:1"
		tc.change(r)
		if got := httpserver.IsLocalRequest(r); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
