// Package mozilla makes Mozilla's root certificates the fallback of package roots. Only a main package imports it, for
// that effect, so that programs which embed the broker do not depend on the list.
package mozilla

import (
	"crypto/x509"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/moldau-broker/moldau/internal/roots"
)

func init() { roots.SetFallback(load) }

func load() *x509.CertPool {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		if cert, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(cert, root.Constraint)
		}
	}
	return pool
}
