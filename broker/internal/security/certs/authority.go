package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"time"
)

const (
	day               = 24 * time.Hour
	authorityLifetime = 3650 * day
	// Lifetime is the validity period of the certificates that Authority.IssueCertificate generates.
	Lifetime = 90 * day
)

// Authority is a certificate authority with its private key.
type Authority struct{ cert tls.Certificate }

// NewAuthority generates a self-signed authority that is valid for ten years.
func NewAuthority(now time.Time) (*Authority, error) {
	cert, err := generateCertificate(&x509.Certificate{
		Subject:   pkix.Name{CommonName: "Moldau CA " + rand.Text()[:8]},
		NotBefore: now.Add(-day), NotAfter: now.Add(authorityLifetime),
		KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}, nil)
	if err != nil {
		return nil, err
	}
	return &Authority{*cert}, nil
}

// ParseAuthority parses a PEM certificate and private key, as written by CertificateAndKeyPEM.
func ParseAuthority(text []byte) (*Authority, error) {
	cert, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, err
	}
	return &Authority{cert}, nil
}

// CertificateAndKeyPEM returns the certificate and the private key as PEM.
func (a *Authority) CertificateAndKeyPEM() ([]byte, error) { return EncodePEM(&a.cert) }

// CertificatePEM returns the certificate that clients must trust.
func (a *Authority) CertificatePEM() []byte { return certificatePEM(&a.cert) }

// IssueCertificate generates a certificate for servers and clients. hosts are DNS names and IP addresses.
func (a *Authority) IssueCertificate(now time.Time, commonName string, hosts []string) (*tls.Certificate, error) {
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: commonName},
		NotBefore: now.Add(-day), NotAfter: now.Add(Lifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return generateCertificate(template, &a.cert)
}

// generateCertificate creates a key and its certificate. If issuer is nil, the certificate is self-signed.
func generateCertificate(template *x509.Certificate, issuer *tls.Certificate) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// EncodePEM returns a certificate and its private key as a PEM keystore.
func EncodePEM(cert *tls.Certificate) ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	return append(certificatePEM(cert), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), err
}

func certificatePEM(cert *tls.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]})
}
