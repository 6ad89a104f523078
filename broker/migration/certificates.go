package migration

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/keystore"
)

// A node starts with what this file finds. Only its first connections would fail.

// checkCertificates checks a listener with TLS for what Java accepts and Moldau refuses on purpose.
func (r *Report) checkCertificates(where string, s *settings.Settings, l security.Listener) {
	get := l.Settings(s.Static)
	r.checkTLSSettings(where, get)
	stores, err := keystore.Load(get)
	if err != nil || stores.Certificate == nil {
		return // The set-up of the listener reports errors.
	}
	var chain []*x509.Certificate
	for _, der := range stores.Certificate.Certificate {
		if c, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, c)
		}
	}
	i := slices.IndexFunc(chain, isSignedWithSHA1)
	if i < 0 || isTrusted(chain, stores.Trusted) {
		return
	}
	what := fmt.Sprintf("listener %s: the certificate %q is signed with SHA-1, and Moldau accepts no such certificate of a node or a client", l.Name, chain[i].Subject)
	level := Differs
	if !s.IsSingleNode() && (l.Dials || l.Controller) {
		level = Stops
	}
	r.Add(level, KindCertificate, where, what, "issue the certificates again with SHA-256")
}

// isSignedWithSHA1 is false for a root, because nobody checks its signature.
func isSignedWithSHA1(c *x509.Certificate) bool {
	weak := []x509.SignatureAlgorithm{x509.SHA1WithRSA, x509.ECDSAWithSHA1, x509.DSAWithSHA1}
	return slices.Contains(weak, c.SignatureAlgorithm) && string(c.RawIssuer) != string(c.RawSubject)
}

// isTrusted is true for a chain with SHA-1 only if the truststore holds the weak certificate itself.
func isTrusted(chain []*x509.Certificate, roots *x509.CertPool) bool {
	o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}, CurrentTime: chain[0].NotBefore}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(o)
	return err == nil
}

// checkTLSSettings finds the versions and cipher suites that a listener's settings allow and Moldau does not.
func (r *Report) checkTLSSettings(where string, get func(name string) string) {
	refused := slices.DeleteFunc(config.SplitList(get("ssl.cipher.suites")), func(name string) bool {
		return slices.ContainsFunc(tls.CipherSuites(), func(s *tls.CipherSuite) bool { return s.Name == name })
	})
	for _, version := range config.SplitList(get("ssl.enabled.protocols")) {
		if version != "TLSv1.2" && version != "TLSv1.3" {
			refused = append(refused, version)
		}
	}
	if len(refused) > 0 {
		r.Add(Differs, KindCertificate, where, "Moldau does not offer "+strings.Join(refused, ", ")+"; it has neither RSA key exchange nor TLS before 1.2",
			"make sure that all clients can use TLS 1.3, or TLS 1.2 with ECDHE")
	}
}
