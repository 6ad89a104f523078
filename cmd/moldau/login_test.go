package main

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/auth/jaas"
)

func writeTempFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestCommandsLogInAndManageUsers(t *testing.T) {
	const admin, bob = "hunter2", `hunter "\3`
	mb := brokertest.Start(t, brokertest.TLS(), brokertest.Users(map[string]string{"admin": admin}), brokertest.Topic("orders", 1))
	ca := writeTempFile(t, string(mb.CACertificate()))
	paths := strings.NewReplacer("$CA", "--ca-file="+ca,
		"$FILE", writeTempFile(t, "security.protocol=SSL\nssl.truststore.location="+filepath.ToSlash(ca)))
	for _, step := range []struct {
		line, password, stdin string
		code                  int
		want                  string
	}{
		{"topics list $CA --user admin", "", "", 2, "MOLDAU_PASSWORD"},
		{"topics list --tls --user admin", admin, "", 1, "--ca-file"},
		{"users set bob $CA --user admin", admin, "\n", 2, "is empty"},
		{"users set bob $CA --user admin", admin, bob + "\r\n", 0, "created user bob"},
		{"users set bob $CA --user admin", admin, bob + "\n", 0, "set user bob: a new password"},
		{"users list --command-config $FILE --user bob", bob, "", 0, "bob    SCRAM-SHA-512  4096"},
		{"produce orders $CA --user bob --mechanism scram-sha-256", bob, "tea\n", 0, "1 acknowledged"},
		{"consume orders $CA --user bob --mechanism PLAIN", bob, "", 0, "tea\n"},
		{"users delete bob --apply $CA --user admin", admin, "", 0, "deleted user bob"},
		{"users delete bob --apply $CA --user admin", admin, "", 3, "user bob does not exist"},
		{"produce orders $CA --user bob", bob, "tea\n", 1, "SASL_AUTHENTICATION_FAILED"},
	} {
		t.Setenv("MOLDAU_PASSWORD", step.password)
		args := strings.Fields(step.line + " -b " + mb.Addr())
		for i := range args {
			args[i] = paths.Replace(args[i])
		}
		out, errs, code := executeCommand(t, step.stdin, args...)
		if out += errs; code != step.code || !strings.Contains(out, step.want) || strings.Contains(out, "hunter") {
			t.Errorf("%s: exit code %d, want %d with %q and no password:\n%s", step.line, code, step.code, step.want, out)
		}
	}
}

func TestHealthNeedsNoCredentials(t *testing.T) {
	users := brokertest.Users(map[string]string{"admin": "secret"})
	both := brokertest.Start(t, users, brokertest.TLS())
	mutual := brokertest.Start(t, brokertest.TLS(),
		brokertest.Config("ssl.client.auth=required", "ssl.truststore.location="+writeTempFile(t, string(both.CACertificate()))))
	for name, listeners := range map[string]string{
		"the listener has SASL":             "SASL_PLAINTEXT://" + brokertest.Start(t, users).Addr(),
		"the certificate is generated":      "PLAINTEXT://" + both.Addr() + "\nmoldau.tls=true",
		"the settings do not mention TLS":   "PLAINTEXT://" + both.Addr(),
		"the broker requires a certificate": "SSL://" + mutual.Addr(),
	} {
		if _, errs, code := executeCommand(t, "", "health", "--config", writeTempFile(t, "listeners="+listeners)); code != 0 {
			t.Errorf("%s: exit code %d: %s", name, code, errs)
		}
	}
}

func TestCommandsLogInWithOAuth(t *testing.T) {
	// The provider issues an unsigned token whose user is the requested scope.
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, secret, _ := r.BasicAuth(); secret != "hunter2" {
			http.Error(w, `{"error":"invalid_client"}`, http.StatusUnauthorized)
			return
		}
		encode := base64.RawURLEncoding.EncodeToString
		claims := fmt.Appendf(nil, `{"sub":%q,"exp":%d}`, r.PostFormValue("scope"), time.Now().Add(time.Hour).Unix())
		fmt.Fprintf(w, `{"access_token":"%s.%s."}`, encode([]byte(`{"alg":"none"}`)), encode(claims))
	}))
	defer provider.Close()
	mb := brokertest.Start(t, brokertest.Users(map[string]string{"admin": "secret"}), brokertest.Topic("orders", 1),
		brokertest.Config("sasl.enabled.mechanisms=OAUTHBEARER", "moldau.oauthbearer.unsafe=true"))
	for name, tc := range map[string]struct {
		options string
		code    int
		want    string
	}{
		"the token is valid":              {"clientSecret=hunter2 scope=alice", 0, "1 acknowledged"},
		"the provider rejects the secret": {"clientSecret=hunter3 scope=alice", 1, "invalid_client"},
		"the broker rejects the token":    {"clientSecret=hunter2", 1, "invalid_token"},
	} {
		file := writeTempFile(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url="+provider.URL+
			"\nsasl.jaas.config="+jaas.OAuthBearerModule+" required clientId=app "+tc.options+";")
		out, errs, code := executeCommand(t, "tea\n", "produce", "orders", "-b", mb.Addr(), "--command-config", file)
		if out += errs; code != tc.code || !strings.Contains(out, tc.want) {
			t.Errorf("%s: exit code %d, want %d with %q:\n%s", name, code, tc.code, tc.want, out)
		}
	}
}
