package keystore

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/protocol/config"
)

// ServerTLSConfig returns the TLS configuration of a listener. It applies ssl.enabled.protocols,
// ssl.cipher.suites and ssl.client.auth. If no keystore is configured, the caller must add a
// certificate to the result.
func (s KeyAndTrustStores) ServerTLSConfig(get SettingLookup) (*tls.Config, error) {
	c, err := s.baseTLSConfig(get)
	if err != nil {
		return nil, err
	}
	c.ClientCAs = s.Trusted
	// This replaces the check of crypto/tls, which refuses certificates that Java accepts. It also runs when a session is resumed.
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) == 0 {
			return nil // ClientAuth decides.
		}
		if s.Trusted == nil {
			return errors.New("the client has a certificate, but there is no truststore")
		}
		return s.verifyChain(state.PeerCertificates, x509.ExtKeyUsageClientAuth)
	}
	// Ask for client certificates only if a truststore is configured. Without one, only the public
	// certificate authorities could vouch for them.
	switch auth := get("ssl.client.auth"); strings.ToLower(auth) {
	case "", "none":
	case "requested":
		if s.Trusted != nil {
			c.ClientAuth = tls.RequestClientCert
		}
	case "required":
		if s.Trusted == nil {
			return nil, errors.New("ssl.client.auth=required needs the issuers of client certificates; set ssl.truststore.location")
		}
		c.ClientAuth = tls.RequireAnyClientCert
	default:
		return nil, fmt.Errorf("ssl.client.auth cannot be %q; use none, requested or required", auth)
	}
	return c, nil
}

// NewClientSettingLookup returns a SettingLookup for the given client settings. If
// ssl.endpoint.identification.algorithm is not set, the lookup returns Kafka's default "https", which
// enables the host name check.
func NewClientSettingLookup(values map[string]string) SettingLookup {
	return func(name string) string {
		value, ok := values[name]
		if !ok && name == "ssl.endpoint.identification.algorithm" {
			return "https"
		}
		return strings.TrimSpace(value)
	}
}

// ClientTLSConfig returns the TLS configuration for a connection to host. If no truststore is
// configured, the client trusts the certificate authorities of the operating system, or else those in the binary.
//
// An empty ssl.endpoint.identification.algorithm disables the host name check. So if the user did not
// configure that setting, the function get must return Kafka's default, "https".
// NewClientSettingLookup returns such a function.
func (s KeyAndTrustStores) ClientTLSConfig(get SettingLookup, host string) (*tls.Config, error) {
	c, err := s.baseTLSConfig(get)
	if err != nil {
		return nil, err
	}
	checkHost := get("ssl.endpoint.identification.algorithm") != ""
	c.ServerName = host
	c.InsecureSkipVerify = true // VerifyConnection replaces the built-in check, which has other rules for names.
	c.VerifyConnection = func(state tls.ConnectionState) error {
		leaf := state.PeerCertificates[0]
		if err := s.verifyChain(state.PeerCertificates, x509.ExtKeyUsageServerAuth); err != nil || !checkHost {
			return err
		}
		if len(leaf.DNSNames) == 0 && net.ParseIP(host) == nil {
			// If a certificate has no DNS names, Java checks its common name instead. Many Kafka
			// clusters rely on this behaviour.
			leaf = &x509.Certificate{DNSNames: []string{leaf.Subject.CommonName}}
		}
		return leaf.VerifyHostname(host)
	}
	return c, nil
}

func (s KeyAndTrustStores) baseTLSConfig(get SettingLookup) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, MaxVersion: tls.VersionTLS13}
	if s.Certificate != nil {
		c.Certificates = []tls.Certificate{*s.Certificate}
	}
	versions := config.SplitList(cmp.Or(get("ssl.enabled.protocols"), "TLSv1.2,TLSv1.3"))
	tls12, tls13 := slices.Contains(versions, "TLSv1.2"), slices.Contains(versions, "TLSv1.3")
	if names := config.SplitList(get("ssl.cipher.suites")); len(names) > 0 {
		has13 := false
		for _, suite := range tls.CipherSuites() {
			switch {
			case !slices.Contains(names, suite.Name):
			case slices.Contains(suite.SupportedVersions, tls.VersionTLS13):
				has13 = true // crypto/tls cannot restrict the suites of TLS 1.3.
			default:
				c.CipherSuites = append(c.CipherSuites, suite.ID)
			}
		}
		tls12, tls13 = tls12 && len(c.CipherSuites) > 0, tls13 && has13
	}
	switch {
	case !tls12 && !tls13:
		return nil, errors.New("ssl.enabled.protocols and ssl.cipher.suites allow neither TLSv1.2 nor TLSv1.3 with a secure cipher suite; remove them")
	case !tls12:
		c.MinVersion = tls.VersionTLS13
	case !tls13:
		c.MaxVersion = tls.VersionTLS12
	}
	return c, nil
}
