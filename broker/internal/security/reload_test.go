package security

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/security/certs"
)

func generateKeystore(commonName string, hosts ...string) string {
	return string(must(certs.EncodePEM(must(must(certs.NewAuthority(time.Now())).IssueCertificate(time.Now(), commonName, hosts)))))
}

func TestReloadKeepsLastValidCertificate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "node.pem")
	writeTestFile(t, path, generateKeystore("old"))
	var log strings.Builder
	cfg := testConfig("SSL", "ssl.keystore.location="+path)
	cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	n, renewed := must(New(cfg)), generateKeystore("new")
	for _, step := range []struct{ content, want, level string }{{renewed[:len(renewed)-50], "old", "ERROR"}, {renewed, "new", "INFO"}} {
		log.Reset()
		writeTestFile(t, path, step.content)
		n.ReloadCertificates()
		n.ReloadCertificates()
		got := n.listener("IN").tls.current.Load().server.Certificates[0].Leaf.Subject.CommonName
		if got != step.want || strings.Count(log.String(), "level="+step.level) != 1 {
			t.Errorf("the certificate is %s, want %s and one %s line in:\n%s", got, step.want, step.level, &log)
		}
	}
}

func TestCheckDynamicSettings(t *testing.T) {
	const key = "listener.name.in.ssl.keystore.key"
	n := must(New(testConfig("SSL", "ssl.keystore.key="+generateKeystore("node", "a", "::1"))))
	for name, tc := range map[string]struct{ setting, value, want string }{
		"another kind of setting": {"log.retention.ms", "1", ""},
		"one more host":           {key, generateKeystore("node", "b", "a", "::1"), ""},
		"one host less":           {key, generateKeystore("node", "a"), "ssl.allow.san.changes"},
		"another subject":         {key, generateKeystore("admin", "a", "::1"), "ssl.allow.dn.changes"},
		"a broken key":            {key, "hunter2", "listener IN"},
		"no key":                  {key, "", "no certificate"},
		"no prefix":               {"ssl.key.password", "hunter2", "cannot change"},
		"client authentication":   {"listener.name.in.ssl.client.auth", "required", "cannot change"},
		"a login module":          {"listener.name.in.plain.sasl.jaas.config", "hunter2", "cannot change"},
	} {
		checkError(t, name, n.ValidateDynamicSettings(map[string]string{tc.setting: tc.value}), tc.want)
	}
}
