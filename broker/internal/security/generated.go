package security

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/security/certs"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// AuthorityFile names the file that stores the generated CA certificate and its private key. The
// file is in the data directory, so that clients still trust the broker after a restart.
const AuthorityFile = ".moldau_ca.pem"

// generatedCertificate is the certificate of TLS listeners that have no keystore.
type generatedCertificate struct {
	authority *certs.Authority
	hosts     []string
	current   atomic.Pointer[tls.Certificate]
}

// getOrRenew returns the certificate. It renews the certificate when at most a third of the lifetime is
// left.
func (g *generatedCertificate) getOrRenew(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if cert := g.current.Load(); cert != nil && time.Until(cert.Leaf.NotAfter) > certs.Lifetime/3 {
		return cert, nil
	}
	cert, err := g.authority.IssueCertificate(time.Now(), "moldau", g.hosts)
	g.current.Store(cert)
	return cert, err
}

// LoadOrCreateCertAuthority loads the certificate authority (CA) from the data directory, or creates
// a new CA. It returns the CA certificate as PEM. The CA later signs a certificate for the listeners,
// which is valid for the given hosts. If moldau.tls is true, call this method before any listener
// opens.
func (n *Manager) LoadOrCreateCertAuthority(fsys vfs.FS, dir string, hosts []string) ([]byte, error) {
	path := filepath.Join(dir, AuthorityFile)
	text, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		text, err = createCertAuthorityFile(fsys, path)
	}
	if err != nil {
		return nil, fmt.Errorf("generated certificate authority: %w", err)
	}
	if n.generated.authority, err = certs.ParseAuthority(text); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w; delete it to generate a new certificate authority", path, err)
	}
	n.generated.hosts = hosts
	return n.generated.authority.CertificatePEM(), nil
}

func createCertAuthorityFile(fsys vfs.FS, path string) ([]byte, error) {
	authority, err := certs.NewAuthority(time.Now())
	if err != nil {
		return nil, err
	}
	text, err := authority.CertificateAndKeyPEM()
	if err != nil {
		return nil, err
	}
	return text, vfs.WriteFileAtomic(fsys, path, text)
}
