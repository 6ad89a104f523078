package kerberos_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/auth/jaas"
	"github.com/moldau-broker/moldau/plugin/kerberos"
)

// TestListenerSettingsReachThePlugin checks the path from a listener's settings to the mechanism. Package
// internal/auth/kerberos tests the protocol, and integration/procedures tests authentication with a real KDC.
func TestListenerSettingsReachThePlugin(t *testing.T) {
	dir := t.TempDir()
	krb5, missing := filepath.Join(dir, "krb5.conf"), filepath.Join(dir, "missing")
	if err := os.WriteFile(krb5, []byte("[libdefaults]\ndefault_realm = EXAMPLE.ORG\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	with := []broker.Plugin{kerberos.Plugin()}
	for name, tc := range map[string]struct {
		plugins    []broker.Plugin
		krb5, want string
	}{
		"the plug-in is absent": {nil, krb5, "import github.com/moldau-broker/moldau/plugin/kerberos"},
		"krb5.conf is missing":  {with, missing, "GSSAPI needs a krb5.conf"},
		"the keytab is missing": {with, krb5, "absent.keytab"},
	} {
		err := broker.CheckConfig(t.Context(), broker.Config{Dir: dir, Plugins: tc.plugins, Settings: map[string]string{
			"listeners": "SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms": "GSSAPI", "moldau.krb5.file": tc.krb5,
			"listener.name.sasl_plaintext.gssapi.sasl.jaas.config": jaas.KerberosModule +
				` required useKeyTab=true keyTab="absent.keytab" principal="kafka/localhost";`,
		}})
		if !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%s: error %v, want one that says %q", name, err, tc.want)
		}
	}
}
