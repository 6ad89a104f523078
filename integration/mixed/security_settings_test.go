//go:build mixed

package mixed

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/moldau-broker/moldau/integration"
)

// password is the password of all users and keystores.
const password = "test-secret"

// The names of the listeners. Each listener is named after its security protocol, except the
// controller listener.
const (
	plaintext          = "PLAINTEXT"
	ssl                = "SSL"
	saslPlaintext      = "SASL_PLAINTEXT"
	saslSSL            = "SASL_SSL"
	controllerListener = "CONTROLLER"
)

// The SASL mechanisms.
const (
	plainMechanism = "PLAIN"
	scram256       = "SCRAM-SHA-256"
	scram512       = "SCRAM-SHA-512"
	oauthBearer    = "OAUTHBEARER"
)

var mechanisms = []string{plainMechanism, scram256, scram512, oauthBearer}

const securitySettings = `
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
delegation.token.secret.key=token-secret
sasl.mechanism.controller.protocol=PLAIN
listener.name.controller.sasl.enabled.mechanisms=PLAIN
connection.failed.authentication.delay.ms=1
group.initial.rebalance.delay.ms=0
num.network.threads=1
num.io.threads=2
log.cleaner.dedupe.buffer.size=2097152
`

// jaasSettings returns the JAAS settings for the listeners. Nodes log in to each other as admin. The
// PLAIN mechanism accepts admin and the given users.
func jaasSettings(users []string, listeners ...string) string {
	var accepted, settings strings.Builder
	for _, user := range append([]string{"admin"}, users...) {
		fmt.Fprintf(&accepted, " user_%s=%q", user, password)
	}
	for _, listener := range listeners {
		fmt.Fprintf(&settings, `
%[1]s.plain.sasl.jaas.config=%[2]s.plain.PlainLoginModule required username="admin" password=%[3]q%[4]s;
%[1]s.scram-sha-256.sasl.jaas.config=%[2]s.scram.ScramLoginModule required;
%[1]s.scram-sha-512.sasl.jaas.config=%[2]s.scram.ScramLoginModule required username="admin" password=%[3]q;
%[1]s.oauthbearer.sasl.jaas.config=%[2]s.oauthbearer.OAuthBearerLoginModule required;
%[1]s.oauthbearer.sasl.server.callback.handler.class=%[2]s.oauthbearer.OAuthBearerValidatorCallbackHandler
`, "listener.name."+strings.ToLower(listener), "org.apache.kafka.common.security", password, accepted.String())
	}
	return settings.String()
}

// listenOn replaces the client listener of a node with the named listeners. The first one gets the
// address of the replaced listener, and is also the inter-broker listener. The result maps the name
// of each listener to its address.
func (n *node) listenOn(t *testing.T, first string, more ...string) map[string]string {
	t.Helper()
	addrs := map[string]string{first: n.addr, controllerListener: n.controllerAddr}
	list := fmt.Sprintf("%s://%s,%s://%s", first, n.addr, controllerListener, n.controllerAddr)
	for _, name := range more {
		addrs[name] = integration.FindFreeAddr(t)
		list += "," + name + "://" + addrs[name]
	}
	n.addSettings(t, "listeners="+list, "advertised.listeners="+list, "inter.broker.listener.name="+first)
	return addrs
}

// keystores describes a PKCS12 keystore and a JKS truststore that all nodes of a test share.
type keystores struct {
	settings        string
	certificateFile string // The nodes' certificate as PEM.
	clientTLS       *tls.Config
}

// newKeystores creates a keystore and a truststore with Java's keytool. The truststore contains the
// certificate in trusted. If trusted is nil, it contains the nodes' own certificate.
func newKeystores(t *testing.T, trusted *x509.Certificate) keystores {
	t.Helper()
	dir := t.TempDir()
	keytool := func(args string) {
		cmd := exec.CommandContext(t.Context(), "keytool", strings.Fields(args+" -J-XX:TieredStopAtLevel=1 -storepass "+password)...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("keytool %s: %v\n%s", args, err, out)
		}
	}
	keytool("-genkeypair -keystore node.p12 -storetype PKCS12 -keyalg RSA -keysize 2048 -dname CN=node -ext san=ip:127.0.0.1,dns:localhost")
	keytool("-exportcert -keystore node.p12 -rfc -file node.pem")
	k := keystores{certificateFile: filepath.Join(dir, "node.pem"), clientTLS: &tls.Config{ServerName: "127.0.0.1", RootCAs: x509.NewCertPool()}}
	certificate, err := os.ReadFile(k.certificateFile)
	must(t, err)
	k.clientTLS.RootCAs.AppendCertsFromPEM(certificate)
	if trusted != nil {
		certificate = trusted.Raw
	}
	must(t, os.WriteFile(filepath.Join(dir, "trusted.crt"), certificate, 0o600))
	keytool("-importcert -keystore trust.jks -storetype JKS -noprompt -file trusted.crt")
	k.settings = fmt.Sprintf(`
ssl.keystore.type=PKCS12
ssl.keystore.location=%[1]s/node.p12
ssl.keystore.password=%[2]s
ssl.truststore.location=%[1]s/trust.jks
ssl.truststore.password=%[2]s
`, filepath.ToSlash(dir), password)
	return k
}

func plainLogin(user string) sasl.Mechanism {
	return plain.Auth{User: user, Pass: password}.AsMechanism()
}

// scramUserFields returns the fields of an AlterUserScramCredentials request that creates a user.
func scramUserFields(t *testing.T, user, mechanism string) fields {
	t.Helper()
	number, newHash := 1, sha256.New
	if mechanism == scram512 {
		number, newHash = 2, sha512.New
	}
	salted, err := pbkdf2.Key(newHash, password, []byte("salt"), 4096, newHash().Size())
	must(t, err)
	return fields{"Deletions": nil, "Name": user, "Mechanism": number, "Iterations": 4096, "Salt": "salt", "SaltedPassword": salted}
}

// parseACL returns the fields of an ACL or a filter. The form of rule is "PERMISSION OPERATION TYPE
// NAME [HOST]". A name that ends in "-" is a prefix.
func parseACL(t *testing.T, user, rule string) fields {
	t.Helper()
	words := strings.Fields(rule + " *")
	permission, err := kmsg.ParseACLPermissionType(words[0])
	must(t, err)
	operation, err := kmsg.ParseACLOperation(words[1])
	must(t, err)
	resource, err := kmsg.ParseACLResourceType(words[2])
	must(t, err)
	pattern := kmsg.ACLResourcePatternTypeLiteral
	if strings.HasSuffix(words[3], "-") {
		pattern = kmsg.ACLResourcePatternTypePrefixed
	}
	return fields{
		"Principal": "User:" + user, "PermissionType": permission, "Operation": operation,
		"ResourceType": resource, "ResourceName": words[3], "ResourcePatternType": pattern, "Host": words[4],
	}
}

func parseACLs(t *testing.T, user string, rules ...string) (acls []fields) {
	t.Helper()
	for _, rule := range rules {
		acls = append(acls, parseACL(t, user, rule))
	}
	return acls
}

// createTopicsFields returns the fields of a request that creates topics with one partition and one replica.
func createTopicsFields(names ...string) fields {
	var topics []fields
	for _, name := range names {
		topics = append(topics, fields{"Topic": name})
	}
	return fields{"Topics": topics, "NumPartitions": 1, "ReplicationFactor": 1, "ReplicaAssignment": nil, "Configs": nil}
}
