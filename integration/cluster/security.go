package cluster

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// EnableSecurity configures SASL_SSL for every listener of a stopped cluster, and turns on the authorizer.
// Sessions are short, so that nodes and clients often authenticate again.
func (c *Cluster) EnableSecurity(t *testing.T) {
	t.Helper()
	certificate, key := NewSelfSignedPEM(t, c.Addrs())
	keystore, truststore := filepath.Join(t.TempDir(), "node.pem"), filepath.Join(t.TempDir(), "ca.pem")
	if err := errors.Join(os.WriteFile(keystore, append(key, certificate...), 0o600), os.WriteFile(truststore, certificate, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, setting := range []string{
		"listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SASL_SSL",
		"ssl.keystore.location=" + keystore, "ssl.truststore.location=" + truststore,
		"moldau.users=node:node-secret,client:client-secret", "connections.max.reauth.ms=20000",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:node;User:client",
	} {
		for _, n := range c.Nodes {
			n.Args = append(n.Args, "--set", setting)
		}
	}
	c.Login, c.caFile = LoginOptions(certificate, "client", "client-secret"), truststore
}

// Command returns a command of moldau that talks to the cluster, with the client's login if it needs one.
func (c *Cluster) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.Nodes[0].Bin, args...)
	cmd.Args = append(cmd.Args, "-b", strings.Join(c.Addrs(), ","))
	if c.caFile != "" {
		cmd.Args = append(cmd.Args, "--ca-file", c.caFile, "--user", "client")
		cmd.Env = append(os.Environ(), "MOLDAU_PASSWORD=client-secret")
	}
	return cmd
}

// LoginOptions returns the options of a client for SASL_SSL.
func LoginOptions(certificate []byte, user, password string) []kgo.Opt {
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(certificate)
	return []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: trusted}), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism())}
}

// NewSelfSignedPEM returns a certificate for the given IP:port addresses, and its private key.
func NewSelfSignedPEM(t *testing.T, addrs []string) (certificate, key []byte) {
	t.Helper()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "node"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	for _, addr := range addrs {
		template.IPAddresses = append(template.IPAddresses, netip.MustParseAddrPort(addr).Addr().AsSlice())
	}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	certificate, signErr := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	key, encodeErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(signErr, encodeErr); err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
}
