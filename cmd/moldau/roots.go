package main

import (
	"crypto/x509"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/moldau-broker/moldau/internal/roots"
)

// The container images have no root certificates, so the command brings those of Mozilla. Programs that embed the
// broker do not depend on the list.
func init() { roots.SetFallback(loadMozillaRoots) }

func loadMozillaRoots() *x509.CertPool {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		if cert, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(cert, root.Constraint)
		}
	}
	return pool
}
