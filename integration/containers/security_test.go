package containers

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// password is that of the user alice, the keystores and the console. node/roundtrip.js uses the same
// value.
const password = "hunter2"

// TestUsersAndTLS checks that MOLDAU_USERS and MOLDAU_TLS are enough to get a healthy container with
// SASL_SSL, and that a client can download the CA certificate.
func TestUsersAndTLS(t *testing.T) {
	trusted := x509.NewCertPool()
	download := wait.ForHTTP("/ca.pem").WithPort("9464/tcp").WithResponseMatcher(func(body io.Reader) bool {
		text, err := io.ReadAll(body)
		return err == nil && trusted.AppendCertsFromPEM(text)
	})
	c := startContainer(t, testcontainers.WithEnv(map[string]string{"MOLDAU_USERS": "alice:" + password, "MOLDAU_TLS": "true"}),
		testcontainers.WithExposedPorts("9092/tcp", "9464/tcp"), testcontainers.WithWaitStrategy(download, wait.ForHealthCheck()))
	checkLogin(t, c, &tls.Config{RootCAs: trusted, MinVersion: tls.VersionTLS12})
}

// checkLogin checks that alice can use port 9092 with SASL_SSL, that a wrong password is rejected,
// and that the log does not show the password.
func checkLogin(t *testing.T, c testcontainers.Container, client *tls.Config) {
	t.Helper()
	logIn := func(password string) *kgo.Client {
		return newClient(t, publishedAddr(t, c, "9092/tcp"), kgo.DialTLSConfig(client),
			kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha512Mechanism()))
	}
	if err := logIn(password).ProduceSync(t.Context(), &kgo.Record{Topic: "numbers"}).FirstErr(); err != nil {
		t.Errorf("produce: %v\n%s", err, logOf(t, c))
	}
	if err := logIn("wrong").Ping(t.Context()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("a wrong password got %v, want SASL_AUTHENTICATION_FAILED", err)
	}
	if log := logOf(t, c); strings.Contains(log, password) {
		t.Errorf("the log has the password:\n%s", log)
	}
}

// writeCertificates returns a folder with a self-signed certificate.pem, its key.pem, and both in keystore.pfx.
func writeCertificates(t *testing.T) string {
	t.Helper()
	skipWithoutTools(t, "openssl")
	dir := t.TempDir()
	for _, args := range []string{
		"req -x509 -newkey rsa:2048 -nodes -subj /CN=kafka -addext subjectAltName=DNS:localhost,IP:127.0.0.1 -keyout key.pem -out certificate.pem",
		"pkcs12 -export -inkey key.pem -in certificate.pem -out keystore.pfx -passout pass:" + password,
	} {
		cmd := newCommand(t, "openssl", strings.Fields(args)...)
		cmd.Dir = dir
		wantOutput(t, cmd, "")
	}
	return dir
}

func TestBitnamiVariablesWithSASL(t *testing.T) {
	dir := writeCertificates(t)
	mount := func(name, as string) testcontainers.ContainerFile {
		return testcontainers.ContainerFile{HostFilePath: filepath.Join(dir, name), ContainerFilePath: "/opt/bitnami/kafka/config/certs/" + as, FileMode: 0o644}
	}
	c := startContainer(t, testcontainers.WithEnv(map[string]string{
		"KAFKA_CFG_NODE_ID":                              "0",
		"KAFKA_CFG_PROCESS_ROLES":                        "controller,broker",
		"KAFKA_CFG_CONTROLLER_QUORUM_VOTERS":             "0@localhost:9093",
		"KAFKA_CFG_LISTENERS":                            "SASL_SSL://:9092,CONTROLLER://:9093",
		"KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP":       "CONTROLLER:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
		"KAFKA_CFG_CONTROLLER_LISTENER_NAMES":            "CONTROLLER",
		"KAFKA_CFG_INTER_BROKER_LISTENER_NAME":           "SASL_SSL",
		"KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL":   "PLAIN",
		"KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
		"KAFKA_CLIENT_LISTENER_NAME":                     "SASL_SSL",
		"KAFKA_CLIENT_USERS":                             "bob,alice",
		"KAFKA_CLIENT_PASSWORDS":                         "other," + password,
		"KAFKA_CONTROLLER_USER":                          "controller",
		"KAFKA_CONTROLLER_PASSWORD":                      password,
		"KAFKA_INTER_BROKER_USER":                        "broker",
		"KAFKA_INTER_BROKER_PASSWORD":                    password,
		"KAFKA_TLS_TYPE":                                 "PEM",
	}), testcontainers.WithExposedPorts("9092/tcp"), testcontainers.WithWaitStrategy(wait.ForHealthCheck()), testcontainers.WithFiles(
		mount("key.pem", "kafka.keystore.key"), mount("certificate.pem", "kafka.keystore.pem"), mount("certificate.pem", "kafka.truststore.pem")))
	certificate, err := os.ReadFile(filepath.Join(dir, "certificate.pem"))
	if err != nil {
		t.Fatal(err)
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(certificate)
	// The broker advertises the address of the container, which is not in the certificate.
	checkLogin(t, c, &tls.Config{RootCAs: trusted, ServerName: "localhost", MinVersion: tls.VersionTLS12})
}

func TestNodeModuleWithSASL(t *testing.T) {
	nodeRoundtrip(t, tagImage(t, "moldau:8.0.0"), "CERTIFICATES="+writeCertificates(t))
}

func TestJavaModuleWithSASL(t *testing.T) {
	wantOutput(t, javaCommand(t, "java/Sasl.java", imageName()), joinLines(
		"PLAIN, alice, right password: created",
		"PLAIN, bob, right password: TopicAuthorizationException",
		"SCRAM-SHA-256, alice, right password: created",
		"SCRAM-SHA-256, alice, wrong password: SaslAuthenticationException"))
}
