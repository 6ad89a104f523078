// Package kdc runs the KDC of MIT Kerberos for tests.
package kdc

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"

	"github.com/moldau-broker/moldau/integration"
)

// Realm is the Kerberos realm of a KDC.
const Realm = "EXAMPLE.COM"

// KDC is a process of MIT Kerberos on loopback, with its own database.
type KDC struct {
	Dir        string
	ConfigFile string   // Its krb5.conf, also for clients.
	Env        []string // Makes Kerberos' commands, librdkafka and Java use this KDC.
}

// Start starts a KDC that listens on addr until the test ends. It skips the test if MIT Kerberos is not installed.
func Start(t *testing.T, addr string) *KDC {
	t.Helper()
	for _, name := range []string{"krb5kdc", "kadmin.local", "kinit"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("SKIP Kerberos: %s is not in PATH; make check WHAT=security/kerberos installs it", name)
		}
	}
	dir := t.TempDir()
	k := &KDC{Dir: dir, ConfigFile: filepath.Join(dir, "krb5.conf")}
	k.Env = []string{
		"KRB5_CONFIG=" + k.ConfigFile, "KRB5_KDC_PROFILE=" + k.ConfigFile, "KRB5CCNAME=FILE:" + filepath.Join(dir, "tickets"),
		"JAVA_TOOL_OPTIONS=-Djava.security.krb5.conf=" + k.ConfigFile,
	}
	text := fmt.Sprintf(`[libdefaults]
	default_realm = %s
	rdns = false
	dns_canonicalize_hostname = false
	qualify_shortname = ""
[realms]
	%[1]s = {
		kdc = %s
		kdc_listen = %[2]s
		kdc_tcp_listen = %[2]s
		database_name = %s/principals
		key_stash_file = %[3]s/stash
		default_principal_flags = +preauth
	}
`, Realm, addr, dir)
	if err := os.WriteFile(k.ConfigFile, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	k.run(t, "kdb5_util", "create", "-s", "-P", "master")
	integration.StartProcess(t, k.command("krb5kdc", "-n"))

	probe := k.AddPrincipal(t, "probe")
	err := integration.Poll(time.Minute, 20*time.Millisecond, func() error {
		if out, err := k.command("kinit", "-c", "MEMORY:", "-kt", probe, "probe").CombinedOutput(); err != nil {
			return fmt.Errorf("the KDC does not answer: %w\n%s", err, out)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// AddPrincipal creates a principal, and returns the path of its keytab.
func (k *KDC) AddPrincipal(t *testing.T, name string) string {
	t.Helper()
	keytab := filepath.Join(t.TempDir(), "keytab")
	k.run(t, "kadmin.local", "addprinc", "-randkey", name)
	k.run(t, "kadmin.local", "ktadd", "-k", keytab, name)
	return keytab
}

func (k *KDC) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Env = append(cmd.Environ(), k.Env...)
	return cmd
}

func (k *KDC) run(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := k.command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
}

// FranzLogin returns the option with which franz-go logs in to the service kafka.
func (k *KDC) FranzLogin(t *testing.T, user, keytabFile string) kgo.Opt {
	t.Helper()
	keys, keysErr := keytab.Load(keytabFile)
	c, err := config.Load(k.ConfigFile)
	if err := errors.Join(keysErr, err); err != nil {
		t.Fatal(err)
	}
	cl := client.NewWithKeytab(user, Realm, keys, c)
	t.Cleanup(cl.Destroy)
	if err := cl.Login(); err != nil { // Before the clients share it, because a login is not safe for concurrent use.
		t.Fatal(err)
	}
	return kgo.SASL(kerberos.Auth{Client: cl, Service: "kafka"}.AsMechanism())
}
