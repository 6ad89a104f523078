package pod

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"

	"github.com/moldau-broker/moldau/internal/textfile"
)

var errNoAuthorityKey = errors.New("the key of the CA is not here")

// readKeyPair reads the files NAME.crt and NAME.key.
func readKeyPair(name string) (tls.Certificate, error) {
	chain, chainErr := textfile.ReadFile(name + ".crt")
	key, keyErr := textfile.ReadFile(name + ".key")
	if err := cmp.Or(chainErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(chain, key)
}

// certificateFor returns a PEM keystore for host and for the names of dir's tls.crt, signed with dir's ca.key.
// It returns nil if tls.crt is already valid for host.
func certificateFor(host, dir string) ([]byte, error) {
	shared, err := readKeyPair(filepath.Join(dir, "tls"))
	if err != nil {
		return nil, fmt.Errorf("cannot read the certificate in %s: %w", dir, err)
	}
	if shared.Leaf.VerifyHostname(host) == nil {
		return nil, nil
	}
	authority, err := readKeyPair(filepath.Join(dir, "ca"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNoAuthorityKey
	} else if err != nil {
		return nil, fmt.Errorf("cannot read the CA in %s: %w", dir, err)
	}
	template := &x509.Certificate{
		Subject:     shared.Leaf.Subject,
		DNSNames:    shared.Leaf.DNSNames,
		IPAddresses: shared.Leaf.IPAddresses,
		// Nothing renews the certificate while the pod runs.
		NotBefore:   authority.Leaf.NotBefore,
		NotAfter:    authority.Leaf.NotAfter,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	if ip := net.ParseIP(host); ip != nil {
		template.IPAddresses = append(template.IPAddresses, ip)
	} else {
		template.DNSNames = append(template.DNSNames, host)
	}
	return issue(template, authority)
}

func issue(template *x509.Certificate, authority tls.Certificate) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	certificate, signErr := x509.CreateCertificate(rand.Reader, template, authority.Leaf, key.Public(), authority.PrivateKey)
	keyBytes, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(signErr, keyErr); err != nil {
		return nil, fmt.Errorf("cannot issue a certificate: %w", err)
	}
	keystore := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyBytes})
	return append(keystore, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})...), nil
}
