package bench

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// securedNodeSettings is the server.properties template for both Moldau and Apache Kafka.
const securedNodeSettings = `process.roles=broker,controller
node.id=0
listeners=PLAINTEXT://%s,SSL://%s,SASL_PLAINTEXT://%s,SASL_SSL://%s,CONTROLLER://%s
controller.quorum.voters=0@%[5]s
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT
ssl.keystore.type=PEM
ssl.keystore.location=%s
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
log.segment.delete.delay.ms=1000
log.initial.task.delay.ms=1000
`

// apacheSecuritySettings makes Apache Kafka use the same TLS cipher suite and the same listen backlog
// as Moldau, which uses Go's defaults on Linux. With Kafka's default backlog of 50, most of the
// simultaneous connection attempts would have to wait for a TCP retransmission.
const apacheSecuritySettings = `ssl.cipher.suites=TLS_AES_128_GCM_SHA256
socket.listen.backlog.size=4096
`

// securedNode is a single node with one listener for each security protocol.
type securedNode struct {
	brokerProcess
	listeners map[string]TargetBroker // By security protocol.
}

// startNode starts a node, adds it to b.nodes and creates the SCRAM user that the benchmark logs in
// as.
func (b *securityBench) startNode(ctx context.Context, name string, command nodeCommandBuilder) error {
	addrs, err := freeAddrs(5)
	if err != nil {
		return err
	}
	config, err := loadClientTLS(b.keystore)
	if err != nil {
		return err
	}
	n := &securedNode{brokerProcess: brokerProcess{name: name, addr: addrs[0]}}
	b.nodes = append(b.nodes, n)
	settings := fmt.Sprintf(securedNodeSettings, addrs[0], addrs[1], addrs[2], addrs[3], addrs[4], b.keystore)
	if name == nameApache {
		settings += apacheSecuritySettings
	}
	if err := n.startWithSettings(ctx, b.dir, settings, command); err != nil {
		return err
	}
	if _, err := n.awaitFirstResponse(ctx); err != nil {
		return err
	}
	target := func(addr string, config *tls.Config) TargetBroker {
		t := n.asTargetBroker()
		t.Bootstrap, t.TLS = []string{addr}, config
		return t
	}
	n.listeners = map[string]TargetBroker{
		"PLAINTEXT": target(addrs[0], nil), "SSL": target(addrs[1], config),
		"SASL_PLAINTEXT": target(addrs[2], nil), "SASL_SSL": target(addrs[3], config),
	}
	return n.createUser(ctx)
}

func (n *securedNode) createUser(ctx context.Context) error {
	cl, err := n.asTargetBroker().newClient()
	if err != nil {
		return err
	}
	adm := kadm.NewClient(cl)
	defer adm.Close()
	salted, err := deriveSaltedPassword()
	if err != nil {
		return err
	}
	altered, err := adm.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{
		User: loginUser, Mechanism: kadm.ScramSha512, Iterations: loginIterations, Salt: []byte(loginSalt), SaltedPassword: salted,
	}})
	if err == nil {
		err = altered.Error()
	}
	if err != nil {
		return fmt.Errorf("%s did not create the user: %w", n.name, err)
	}
	return nil
}

// writeKeystore writes a private key and a self-signed certificate as PEM. It uses an RSA key,
// because RSA is common and costs a server much more CPU time than an elliptic curve key does.
func writeKeystore(path string) error {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "moldau-bench"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	return os.WriteFile(path, append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})...), 0o600)
}

// loadClientTLS returns a configuration that trusts the certificates in a PEM file. It offers only
// one key exchange, so that all brokers do the same work.
func loadClientTLS(path string) (*tls.Config, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no PEM certificate", path)
	}
	return &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13, CurvePreferences: []tls.CurveID{tls.X25519}}, nil
}
