package containers

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// Two variables give a healthy container with SASL_SSL, whose authority a client can download.
func TestUsersAndTLS(t *testing.T) {
	const password = "hunter2"
	trusted := x509.NewCertPool()
	download := wait.ForHTTP("/ca.pem").WithPort("9464/tcp").WithResponseMatcher(func(body io.Reader) bool {
		text, err := io.ReadAll(body)
		return err == nil && trusted.AppendCertsFromPEM(text)
	})
	c := run(t, testcontainers.WithEnv(map[string]string{"MOLDAU_USERS": "alice:" + password, "MOLDAU_TLS": "true"}),
		testcontainers.WithExposedPorts("9092/tcp", "9464/tcp"), testcontainers.WithWaitStrategy(download, wait.ForHealthCheck()))
	logIn := func(password string) *kgo.Client {
		return connect(t, mapped(t, c, "9092/tcp"), kgo.DialTLSConfig(&tls.Config{RootCAs: trusted, MinVersion: tls.VersionTLS12}),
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
