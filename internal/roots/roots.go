// Package roots gives TLS clients the authorities of the public internet, also on a machine without root certificates,
// such as our container images.
//
// It does not call x509.SetFallbackRoots. That would parse all certificates at each start, and panic in a program that
// embeds the broker and calls it, too.
package roots

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"sync"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// Pool returns the machine's root certificates, or Mozilla's list if it has none. The first call takes some milliseconds.
// The pool is shared, so clone it before you add to it.
func Pool() *x509.CertPool { return pool() }

var pool = sync.OnceValue(func() *x509.CertPool {
	p := x509.NewCertPool()
	if system, err := x509.SystemCertPool(); err == nil && !system.Equal(p) {
		return system
	}
	for root := range bundle.Roots() {
		if cert, err := x509.ParseCertificate(root.Certificate); err == nil {
			p.AddCertWithConstraint(cert, root.Constraint)
		}
	}
	return p
})

// Transport returns a transport that trusts [Pool], unless t has its own authorities. It loads the pool at its first request.
func Transport(t *http.Transport) http.RoundTripper { return &transport{Transport: t} }

type transport struct {
	*http.Transport
	once sync.Once
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	t.once.Do(func() {
		c := t.TLSClientConfig.Clone()
		if c == nil {
			c = new(tls.Config)
		}
		if c.RootCAs == nil {
			c.RootCAs = Pool()
		}
		t.TLSClientConfig = c
	})
	return t.Transport.RoundTrip(r)
}
