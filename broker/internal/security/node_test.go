package security

import (
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/auth/jaas"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// testConfig returns the config of a node that has no metadata and one listener, named IN. Each
// setting has the form NAME=VALUE.
func testConfig(p Protocol, settings ...string) Config {
	cfg := Config{
		NodeID: 1, Settings: map[string]string{}, Listeners: []Listener{{Name: "IN", Protocol: p, Accepts: true}},
		Image: func() *controller.Image { return nil }, Logger: slog.New(slog.DiscardHandler),
	}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		cfg.Settings[name] = value
	}
	return cfg
}

func writeTestFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// checkError checks that the text of err contains want and does not contain the test password. If
// want is empty, err must be nil.
func checkError(t *testing.T, name string, err error, want string) {
	t.Helper()
	if text := fmt.Sprint(err); (err == nil) != (want == "") || !strings.Contains(text, want) || strings.Contains(text, "hunter2") {
		t.Errorf("%s: error %v, want %q without a password", name, err, want)
	}
}

const plainJAAS = "listener.name.in.plain.sasl.jaas.config="

func TestSettingsErrors(t *testing.T) {
	t.Chdir(t.TempDir())
	writeTestFile(t, "broken.conf", "KafkaServer {\n a.B required password=my hunter2; };")
	writeTestFile(t, "ldap.conf", "KafkaServer { a.Ldap required password=hunter2; };")
	writeTestFile(t, "kerberos.conf", "KafkaServer { "+jaas.KerberosModule+" required useKeyTab=true; };")
	const bearer = "sasl.enabled.mechanisms=OAUTHBEARER|sasl.oauthbearer.jwks.endpoint.url="
	const (
		keys    = bearer + "https://a/keys|sasl.oauthbearer.expected.issuer=a|sasl.oauthbearer.expected.audience=a|sasl.mechanism.inter.broker.protocol=OAUTHBEARER"
		allowed = "|sasl.oauthbearer.token.endpoint.url=file:/hunter2|moldau.oauthbearer.allowed.urls="
	)
	for name, tc := range map[string]struct{ settings, want string }{
		"the base of these cases is valid": {"ssl.keystore.type=PEM", ""},
		"a custom authorizer":              {"authorizer.class.name=a.B", "authorizer.class.name"},
		"a super user without a type":      {"authorizer.class.name=" + standardAuthorizer + "|super.users=User:a;b", "write User:b"},
		"a custom login module":            {plainJAAS + "a.Ldap required password=hunter2;", "a.Ldap"},
		"a custom module in the file":      {"moldau.jaas.file=ldap.conf", "a.Ldap"},
		"a broken login module":            {plainJAAS + "hunter2", "listener.name.in.plain.sasl.jaas.config"},
		"a broken JAAS file":               {"moldau.jaas.file=broken.conf", "line 2"},
		"a missing JAAS file":              {"moldau.jaas.file=missing.conf", "missing.conf"},
		"no certificate":                   {"moldau.tls=false", "listener IN (SASL_SSL): there is no certificate"},
		"a broken key":                     {"ssl.keystore.key=hunter2", "ssl.keystore.key"},
		"broken mapping rules":             {"ssl.principal.mapping.rules=RULE:a", "ssl.principal.mapping.rules"},
		"client auth without a truststore": {"listener.name.in.ssl.client.auth=required", "ssl.truststore.location"},
		"client auth needs the prefix":     {"ssl.client.auth=required", ""},
		"an unknown mechanism":             {"sasl.enabled.mechanisms=PLAIN,NTLM", "NTLM"},
		"Kerberos without a login module":  {"sasl.enabled.mechanisms=PLAIN,GSSAPI", "listener.name.in.gssapi.sasl.jaas.config"},
		"a service name means Kerberos":    {"sasl.kerberos.service.name=kafka", "GSSAPI needs the login module"},
		"its login module means Kerberos":  {"moldau.jaas.file=kerberos.conf", "import github.com/moldau-broker/moldau/plugin/kerberos"},
		"the listener's setting wins":      {"sasl.enabled.mechanisms=GSSAPI|listener.name.in.sasl.enabled.mechanisms=SCRAM-SHA-512", ""},
		"no mechanism":                     {"sasl.enabled.mechanisms=", "is empty"},
		"unsigned tokens":                  {bearer, "moldau.oauthbearer.unsafe"},
		"a broken URL":                     {bearer + "https://a:hunter2@%|moldau.oauthbearer.unsafe=true", "jwks.endpoint.url"},
		"no audience":                      {bearer + "https://a|sasl.oauthbearer.expected.issuer=a", "expected.audience"},
		"no issuer":                        {bearer + "https://a|sasl.oauthbearer.expected.audience=a", "expected.issuer"},
		"any issuer":                       {bearer + "https://a|sasl.oauthbearer.allow.unverified.issuer=true", "expected.audience"},
		"any audience":                     {bearer + "https://a|sasl.oauthbearer.allow.unverified.audience=true", "expected.issuer"},
		"no URL is allowed by default":     {keys, "jwks.endpoint.url is not allowed"},
		"both URLs are allowed":            {keys + allowed + "https://a/keys, file:/hunter2", ""},
		"a prefix allows no URL":           {keys + allowed + "https://a/,file:/hunter2", "jwks.endpoint.url is not allowed"},
		"the token URL is not allowed":     {keys + allowed + "https://a/keys", "token.endpoint.url is not allowed"},
		"a listener has another URL":       {keys + allowed + "https://a/keys,file:/hunter2|listener.name.in.sasl.oauthbearer.token.endpoint.url=file:/b", "is not allowed"},
		"NTLM between nodes":               {"sasl.mechanism.inter.broker.protocol=NTLM", "cannot use with each other"},
		"the nodes' mechanism is off":      {"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol"},
		"no user for other nodes":          {"moldau.users=", "listener.name.in.scram-sha-512.sasl.jaas.config"},
		"a comma in a password":            {"moldau.users=a:my,hunter2", "entry 2"},
		"an unresolved password":           {"moldau.users=a:${env:A}", "config.providers"},
	} {
		cfg := testConfig("SASL_SSL", strings.Split("moldau.tls=true|moldau.users=node:hunter2|"+tc.settings, "|")...)
		cfg.Listeners[0].Dials = true
		_, err := New(cfg)
		checkError(t, name, err, tc.want)
	}
}

func TestSourceOfPlainUsers(t *testing.T) {
	t.Chdir(t.TempDir())
	module := func(user string) string {
		return jaas.PlainModule + " required username=own password=hunter2 user_" + user + "=hunter2;"
	}
	general := "KafkaServer {" + module("general") + "};"
	writeTestFile(t, "general.conf", general)
	writeTestFile(t, "both.conf", general+"in.KafkaServer {"+module("listener")+"};")
	for want, cfg := range map[string]Config{
		"general":  testConfig("SASL_PLAINTEXT", "moldau.jaas.file=general.conf", "sasl.jaas.config="+module("inline")),
		"listener": testConfig("SASL_PLAINTEXT", "moldau.jaas.file=both.conf"),
		"inline":   testConfig("SASL_PLAINTEXT", "moldau.jaas.file=both.conf", plainJAAS+module("inline")),
	} {
		plain := must(New(cfg)).SASLConfig("IN").Mechanisms[0]
		for _, user := range []string{"general", "listener", "inline", "own", "password"} {
			if _, _, err := plain.NewExchange()(t.Context(), time.Time{}, "\x00"+user+"\x00hunter2"); (err == nil) != (user == want) {
				t.Errorf("only %s may log in, but %s gets the error %v", want, user, err)
			}
		}
	}
}
