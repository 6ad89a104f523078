package securitytest

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/security/certs"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// mutualTLSConfig returns a client TLS config that always presents cert, even if the broker asks for a
// certificate from another authority.
func (bed *testbed) mutualTLSConfig(cert *tls.Certificate) *tls.Config {
	config := bed.clientTLS()
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
	return config
}

// serverCertificate returns the certificate that the broker presents on a TLS connection.
func (c *conn) serverCertificate() *x509.Certificate {
	c.t.Helper()
	encrypted := c.Conn.(*tls.Conn)
	requireNoError(c.t, encrypted.HandshakeContext(timeoutContext(c.t)))
	return encrypted.ConnectionState().PeerCertificates[0]
}

func TestClientCertificates(t *testing.T) {
	slow.Test(t)
	for name, tc := range map[string]struct {
		clientAuth, commonName string // An empty name means no certificate.
		age                    time.Duration
		foreign                bool
		wantUser               string // Empty if the broker must close the connection.
	}{
		"a rule shortens the subject":        {clientAuth: "required", commonName: "Alice.example", wantUser: "alice"},
		"DEFAULT keeps the subject":          {clientAuth: "required", commonName: "Bob", wantUser: "CN=Bob"},
		"a required certificate is missing":  {clientAuth: "required"},
		"a required certificate is foreign":  {clientAuth: "required", commonName: "Bob", foreign: true},
		"a required certificate has expired": {clientAuth: "required", commonName: "Bob", age: certs.Lifetime + time.Second},
		"a requested certificate is missing": {clientAuth: "requested", wantUser: "ANONYMOUS"},
		"a requested certificate is foreign": {clientAuth: "requested", commonName: "Bob", foreign: true},
		"the broker asks for no certificate": {clientAuth: "none", commonName: "Bob", wantUser: "ANONYMOUS"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bed := startSingleNode(t, settings{
					"ssl.client.auth": tc.clientAuth, "ssl.principal.mapping.rules": `RULE:^CN=(.*)\.example$/$1/L,DEFAULT`,
				})
				issuer, config := bed.ca, bed.clientTLS()
				if tc.foreign {
					issuer = newAuthority(t)
				}
				if tc.commonName != "" {
					cert, err := issuer.IssueCertificate(time.Now().Add(-tc.age), tc.commonName, nil)
					requireNoError(t, err)
					config = bed.mutualTLSConfig(cert)
				}
				for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
					config.MinVersion, config.MaxVersion = version, version
					if c := bed.connect(tlsAddress, config); tc.wantUser == "" {
						c.expectDisconnect(&kmsg.ApiVersionsRequest{})
					} else {
						c.checkUser(tc.wantUser)
					}
				}
			})
		})
	}
}

func TestClientsWorkWithCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, settings{"ssl.client.auth": "required", "authorizer.class.name": standardAuthorizer, "super.users": "User:CN=app"})
		bed.runWorkload(tlsAddress, bed.mutualTLSConfig(bed.issueCertificate("app")))
	})
}

func TestCertificateDoesNotReplaceSASL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := startSingleNode(t, settings{"listener.name.sasl_ssl.ssl.client.auth": "required"})
		config := bed.mutualTLSConfig(bed.issueCertificate("admin"))
		bed.connect(saslTLSAddress, bed.clientTLS()).expectDisconnect(&kmsg.ApiVersionsRequest{})
		bed.connect(saslTLSAddress, config).expectDisconnect(metadataRequest(topic))
		bed.connect(saslTLSAddress, config).mustLogIn(userLogin("alice")).checkUser("alice")
	})
}

func TestCertificateIsReplacedUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const setting = "listener.name.ssl.ssl.keystore.location"
		bed := newTestbed(t)
		cfg := bed.singleNodeConfig(nil)
		n := bed.start(cfg)
		var open []*conn
		checkServed := func(when string, want *tls.Certificate) {
			t.Helper()
			c := bed.connect(tlsAddress, bed.clientTLS())
			checkEqual(t, "serial number "+when, c.serverCertificate().SerialNumber.String(), want.Leaf.SerialNumber.String())
			open = append(open, c)
		}
		produceForThreeSeconds := func() {
			for range 12 {
				time.Sleep(time.Second / 4)
				for _, c := range open {
					c.expect(produceRequest(topic), nil)
				}
			}
			synctest.Wait() // The broker must not read a file while the test writes it.
		}
		open = append(open, bed.connect(tlsAddress, bed.clientTLS()))
		produceForThreeSeconds()

		second, third := bed.issueCertificate("127.0.0.1"), bed.issueCertificate("127.0.0.1")
		bed.writeKeystore("node.pem", second)
		produceForThreeSeconds()
		checkServed("after the file changed", second)

		bed.writeFile("node.pem", []byte("no keystore"))
		produceForThreeSeconds()
		checkServed("while the file is invalid", second)
		bed.checkLogged(`the listener keeps the old ones; correct the files, no restart is needed" listener=SSL`, 1)
		bed.writeKeystore("node.pem", second)

		admin := bed.connectAs("admin")
		admin.applyChange(alterSettingRequest(setting, bed.writeKeystore("third.pem", third)))
		admin.expect(alterSettingRequest(setting, bed.writeFile("invalid.pem", []byte("no keystore"))), kerr.InvalidRequest)
		admin.expect(alterSettingRequest(setting, bed.writeKeystore("other.pem", bed.issueCertificate("other-host"))), kerr.InvalidRequest)
		produceForThreeSeconds()
		checkServed("after the setting changed", third)

		n.stop()
		bed.start(cfg)
		checkServed("after a restart", third)
	})
}

func TestGeneratedAuthoritySurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "localhost:9092"
		bed := newTestbed(t)
		cfg := bed.newConfig(settings{"moldau.users": formatUsers("alice"), "moldau.tls": "true"})
		n := bed.start(cfg)
		config := tlsConfigWithCA(n.CACertificate())
		bed.connect(address, config).mustLogIn(userLogin("alice"))
		n.stop()
		time.Sleep(2 * certs.Lifetime)
		bed.start(cfg)
		bed.connect(address, config).mustLogIn(userLogin("alice"))
	})
}

// TestGeneratedCertificateIsRenewed checks that a node renews its generated certificate before the
// certificate expires. The test runs only the TLS handshake of a listener, because simulating a whole
// broker for months would take too long.
func TestGeneratedCertificateIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bed := newTestbed(t)
		cfg := bed.newConfig(settings{"moldau.tls": "true"})
		n, err := security.New(security.Config{
			Settings: cfg.Settings, Logger: cfg.Logger, Listeners: []security.Listener{{Name: "SSL", Protocol: "SSL", Accepts: true}},
		})
		requireNoError(t, err)
		requireNoError(t, cfg.FS.MkdirAll(cfg.Dir, 0o755))
		authority, err := n.LoadOrCreateCertAuthority(cfg.FS, cfg.Dir, []string{"127.0.0.1"})
		requireNoError(t, err)
		listener, err := bed.listen("tcp", tlsAddress)
		requireNoError(t, err)
		defer listener.Close()
		for _, quartersLeft := range []time.Duration{4, 3, 2, 4, 3} {
			c := bed.connect(tlsAddress, tlsConfigWithCA(authority))
			accepted, err := listener.Accept()
			requireNoError(t, err)
			go func() {
				_, _, err := n.TLSHandshakeFunc("SSL")(t.Context(), accepted)
				checkError(t, "handshake", err, nil)
			}()
			checkEqual(t, "remaining lifetime", time.Until(c.serverCertificate().NotAfter), quartersLeft*certs.Lifetime/4)
			time.Sleep(certs.Lifetime / 4)
		}
	})
}
