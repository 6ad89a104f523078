// Package roots gives TLS clients the root certificates of the public internet, also on a machine that has none, such
// as our container images. For that case, the program must call [SetFallback].
//
// It does not use x509.SetFallbackRoots, which would parse all certificates at each startup of each command.
package roots

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"sync"
)

var fallback = x509.NewCertPool

// SetFallback sets the function that loads the roots on a machine without any. Call it before the first use of [Pool].
func SetFallback(load func() *x509.CertPool) { fallback = load }

// Pool returns the machine's root certificates, or the fallback if it has none. The first call takes some milliseconds.
// The pool is shared, so clone it before you add to it.
func Pool() *x509.CertPool { return pool() }

var pool = sync.OnceValue(func() *x509.CertPool {
	if system, err := x509.SystemCertPool(); err == nil && !system.Equal(x509.NewCertPool()) {
		return system
	}
	return fallback()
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
