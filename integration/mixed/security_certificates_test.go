//go:build mixed

package mixed

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// newCertificate creates a key and a certificate from a template. If issuer is nil, the certificate
// is self-signed.
func newCertificate(t *testing.T, template *x509.Certificate, issuer *tls.Certificate) *tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template.NotBefore, template.NotAfter = time.Now().Add(-24*time.Hour), cmp.Or(template.NotAfter, time.Now().Add(24*time.Hour))
	issuer = cmp.Or(issuer, &tls.Certificate{Leaf: template, PrivateKey: key})
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	must(t, err)
	leaf, err := x509.ParseCertificate(der)
	must(t, err)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func newAuthority(t *testing.T) *tls.Certificate {
	return newCertificate(t, &x509.Certificate{
		Subject: pkix.Name{CommonName: "authority"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}, nil)
}

// newAliceCertificate returns a certificate that the nodes map to the user alice, and a PEM file with
// the key and the certificate.
func newAliceCertificate(t *testing.T, authority *tls.Certificate) (certificate *tls.Certificate, file string) {
	certificate = newCertificate(t, &x509.Certificate{Subject: pkix.Name{CommonName: "alice", OrganizationalUnit: []string{"mapped"}}}, authority)
	key, err := x509.MarshalPKCS8PrivateKey(certificate.PrivateKey)
	must(t, err)
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Leaf.Raw})...)
	file = filepath.Join(t.TempDir(), "alice.pem")
	must(t, os.WriteFile(file, text, 0o600))
	return certificate, file
}

func unusualSubjects() map[string]pkix.RDNSequence {
	attribute := func(oid ...int) func(any) pkix.AttributeTypeAndValue {
		return func(value any) pkix.AttributeTypeAndValue { return pkix.AttributeTypeAndValue{Type: oid, Value: value} }
	}
	encoded := func(tag int, text string) asn1.RawValue { return asn1.RawValue{Tag: tag, Bytes: []byte(text)} }
	cn, o, ou, serial := attribute(2, 5, 4, 3), attribute(2, 5, 4, 10), attribute(2, 5, 4, 11), attribute(2, 5, 4, 5)
	dc, uid := attribute(0, 9, 2342, 19200300, 100, 1, 25), attribute(0, 9, 2342, 19200300, 100, 1, 1)
	email := attribute(1, 2, 840, 113549, 1, 9, 1)
	return map[string]pkix.RDNSequence{
		"a postal address": pkix.Name{
			CommonName: "a", Country: []string{"CZ"}, Province: []string{"p"}, Locality: []string{"l"}, StreetAddress: []string{"s"}, PostalCode: []string{"1"},
		}.ToRDNSequence(),
		"an unusual order":        {{cn("a")}, {ou("x")}, {o("b")}, {ou("y")}},
		"a mapping rule":          {{ou("mapped")}, {cn("Alice, Jr.")}},
		"an email address":        {{cn("a")}, {email(encoded(asn1.TagIA5String, "a@example.org"))}},
		"a serial number":         {{cn("a")}, {serial("42")}},
		"domain components":       {{dc(encoded(asn1.TagIA5String, "org"))}, {dc(encoded(asn1.TagIA5String, "example"))}, {uid("a")}},
		"several values in a set": {{o("b")}, {cn("long name"), ou("x"), uid("a")}},
		"special characters":      {{cn(`#a,b+c"d\e<f>g;h=i#`)}},
		"outer spaces":            {{cn("  a  b  ")}},
		"control characters":      {{cn("\ra\x00b\nc\t")}},
		"an empty value":          {{o("b")}, {cn("")}},
		"UTF-8":                   {{cn("Dvořák 東京")}},
		"a BMPString":             {{cn(encoded(asn1.TagBMPString, "\x00a\x01\x59"))}},
		"a T61String":             {{cn(encoded(asn1.TagT61String, "caf\xe9"))}},
		"a NumericString":         {{cn(encoded(asn1.TagNumericString, "42"))}},
	}
}

// compareCertificates checks that Moldau and Apache Kafka accept the same TLS clients, and derive the
// same principals from the client certificates.
func compareCertificates(c *comparison) {
	try := func(name, listener string, config *tls.Config, accepted bool) {
		answers := [2]string{dial(c.T, c.addrs[0][listener], config).askPrincipal(), dial(c.T, c.addrs[1][listener], config).askPrincipal()}
		if (answers[0] != errClosed.Error()) != accepted {
			c.Errorf("%s: the case is wrong, because Apache Kafka's reaction is: %s", name, answers[0])
		}
		c.compare(name, answers)
	}
	present := func(template *x509.Certificate, issuer *tls.Certificate) *tls.Config {
		template.Subject.CommonName = "a" // Ignored if the template has a RawSubject.
		config, certificate := c.clientTLS.Clone(), newCertificate(c.T, template, issuer)
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
		return config
	}
	for name, subject := range unusualSubjects() {
		raw, err := asn1.Marshal(subject)
		must(c.T, err)
		try("a subject with "+name, ssl, present(&x509.Certificate{RawSubject: raw}, c.authority), true)
	}
	for version, accepted := range map[uint16]bool{tls.VersionTLS11: false, tls.VersionTLS12: true, tls.VersionTLS13: true} {
		config := present(&x509.Certificate{}, c.authority)
		config.MinVersion, config.MaxVersion = version, version
		try(tls.VersionName(version), ssl, config, accepted)
	}
	for name, config := range map[string]*tls.Config{
		"no TLS":                    nil,
		"no certificate":            c.clientTLS,
		"an expired certificate":    present(&x509.Certificate{NotAfter: time.Now().Add(-time.Hour)}, c.authority),
		"a foreign authority":       present(&x509.Certificate{}, newAuthority(c.T)),
		"a certificate for servers": present(&x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}, c.authority),
	} {
		try(name, ssl, config, false)
	}
	try("TLS on a listener without it", plaintext, c.clientTLS, false)
}
