package brokertest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"net"
)

// Users creates users from a map of user names to passwords. Clients must then log in with PLAIN,
// SCRAM-SHA-256 or SCRAM-SHA-512. If the option Dir names a cluster that already has users, the
// cluster keeps its users and creates no new ones.
func Users(passwords map[string]string) Option {
	return func(o *options) {
		if o.Users == nil {
			o.Users = map[string]string{}
		}
		maps.Copy(o.Users, passwords)
	}
}

// TLS makes clients connect with TLS. See TLSConfig, DialTLS and CACertificate. All nodes have the
// same certificate, also after Restart and Reset. It is valid for 90 days.
func TLS() Option { return func(o *options) { o.TLS = true } }

// ACLs turns authorization on: a user may do only what an ACL allows. The users named in superUsers
// may do everything. The methods of Cluster may also do everything, so a test can create ACLs with
// Cluster.Do. This option requires the option Users.
func ACLs(superUsers ...string) Option {
	return func(o *options) { o.ACLs, o.SuperUsers = true, append(o.SuperUsers, superUsers...) }
}

// CACertificate returns the PEM certificate that clients must trust. It is nil without the option TLS.
func (c *Cluster) CACertificate() []byte { return c.cluster.CACertificate() }

// TLSConfig returns a new client configuration that trusts the certificate of the nodes. It returns
// nil if the cluster was started without the option TLS.
func (c *Cluster) TLSConfig() *tls.Config {
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM(c.CACertificate()) {
		return nil
	}
	return &tls.Config{RootCAs: trusted, ServerName: "localhost", MinVersion: tls.VersionTLS12}
}

// DialTLS is like Dial, but also does the TLS handshake. Use it for clients such as franz-go, which
// accept a custom dialer or a TLS configuration, but not both.
func (c *Cluster) DialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	cfg := c.TLSConfig()
	if cfg == nil {
		return nil, errors.New("the cluster has no TLS: use Dial, or start it with the option TLS")
	}
	plain, err := c.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(plain, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close() // The error of the handshake says more.
		return nil, err
	}
	return conn, nil
}
