package brokertest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/security/certs"
	"github.com/moldau-broker/moldau/protocol"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Users creates users from a map of user names to passwords. Clients must then log in with PLAIN,
// SCRAM-SHA-256 or SCRAM-SHA-512. If the option Dir names a cluster that already has users, the
// cluster keeps its users and creates no new ones.
func Users(passwords map[string]string) Option {
	return func(o *options) {
		if len(passwords) == 0 {
			o.errs = append(o.errs, errors.New("the option Users needs at least one user"))
		}
		for _, name := range slices.Sorted(maps.Keys(passwords)) {
			entry := name + ":" + passwords[name]
			if strings.Contains(name, ":") || strings.Contains(entry, ",") || entry != strings.TrimSpace(entry) {
				o.errs = append(o.errs, fmt.Errorf("user %q: use no colon in the name, and no comma or outer space in name and password", name))
			}
			o.users = append(o.users, entry)
		}
		o.clientProtocol = o.clientProtocol.WithSASL()
	}
}

// TLS makes clients connect with TLS. See TLSConfig, DialTLS and CACertificate. All nodes have the
// same certificate, also after Restart and Reset. It is valid for 90 days.
func TLS() Option { return func(o *options) { o.clientProtocol = o.clientProtocol.WithTLS() } }

// ACLs turns authorization on: a user may do only what an ACL allows. The users named in superUsers
// may do everything. The methods of Cluster may also do everything, so a test can create ACLs with
// Cluster.Do. This option requires the option Users.
func ACLs(superUsers ...string) Option {
	return func(o *options) {
		// Make the anonymous principal a super user, because the brokers and the test helper Cluster.Do
		// use it. This is safe, because all other clients must log in.
		o.superUsers = append(o.superUsers, protocol.AnonymousPrincipal)
		for _, name := range superUsers {
			o.superUsers = append(o.superUsers, "User:"+strings.TrimPrefix(name, "User:"))
		}
	}
}

// addSecuritySettings converts the options Users, TLS and ACLs to broker settings.
func (o *options) addSecuritySettings() error {
	if len(o.users) > 0 {
		o.settings[config.FirstUsers] = strings.Join(o.users, ",")
	}
	if len(o.superUsers) > 0 {
		if len(o.users) == 0 {
			return errors.New("the option ACLs needs the option Users, because ACLs apply only to clients that log in")
		}
		o.settings["authorizer.class.name"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
		o.settings["super.users"] = strings.Join(o.superUsers, ";") + ";" + o.settings["super.users"]
	}
	if !o.clientProtocol.UsesTLS() {
		return nil
	}
	authority, err := certs.NewAuthority(time.Now())
	if err != nil {
		return err
	}
	cert, err := authority.Issue(time.Now(), "brokertest", []string{"localhost", "127.0.0.1"})
	if err != nil {
		return err
	}
	keystore, err := certs.EncodePEM(cert)
	o.settings["ssl.keystore.key"] = string(keystore) // The broker also finds the certificate in this setting.
	o.caCertificate = authority.CertificatePEM()
	return err
}

// CACertificate returns the PEM certificate that clients must trust. It is nil without the option TLS.
func (c *Cluster) CACertificate() []byte { return slices.Clone(c.opts.caCertificate) }

// TLSConfig returns a new client configuration that trusts the certificate of the nodes. It returns
// nil if the cluster was started without the option TLS.
func (c *Cluster) TLSConfig() *tls.Config {
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM(c.opts.caCertificate) {
		return nil
	}
	return &tls.Config{RootCAs: trusted, ServerName: "localhost", MinVersion: tls.VersionTLS12}
}

// DialTLS is like Dial, but also does the TLS handshake. It is for clients such as franz-go, which
// accept either a dialer or a TLS configuration.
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
