package kafkatools

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/auth/jaas"
	"github.com/moldau-broker/moldau/protocol/scram"
)

// toolRunner runs command lines of Kafka tools, in the syntax of the session files. $C expands to the
// options that connect to the broker with the credentials of the last login.
type toolRunner struct {
	t         *testing.T
	addr, dir string
}

// newSecuredToolRunner starts a broker with TLS, SASL, ACLs and tokens, and logs in as its super user.
func newSecuredToolRunner(t *testing.T) toolRunner {
	mb := brokertest.Start(t, brokertest.TLS(), brokertest.Users(map[string]string{"admin": "hunter2"}),
		brokertest.ACLs("User:admin"), brokertest.Config("delegation.token.secret.key=key"), brokertest.Topic("orders", 1))
	s := toolRunner{t, mb.Addr(), t.TempDir()}
	s.writeFile("ca.pem", string(mb.CACertificate()))
	s.login("SCRAM-SHA-256", "username=admin password=hunter2")
	return s
}

func (s toolRunner) writeFile(name, content string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(content), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s toolRunner) login(mechanism, options string, overrides ...string) {
	s.t.Helper()
	s.writeFile("client", fmt.Sprintf("security.protocol=SASL_SSL\nssl.truststore.location=%s/ca.pem\nsasl.mechanism=%s\nsasl.jaas.config=%s required %s;\n%s\n",
		filepath.ToSlash(s.dir), mechanism, jaas.SCRAMModule, options, strings.Join(overrides, "\n")))
}

// expect runs a command line and returns its output. It checks the exit code, and that the output
// contains part and no password.
func (s toolRunner) expect(line string, code int, part string) string {
	s.t.Helper()
	tool, args, stdin := parseSessionLine(s.t, strings.ReplaceAll(line, "$C", "--bootstrap-server $B --command-config $DIR/client"), s.addr, s.dir)
	var out bytes.Buffer
	got := Run(s.t.Context(), &Env{In: strings.NewReader(stdin), Out: &out, Err: &out}, tool, args)
	if got != code || !strings.Contains(out.String(), part) || strings.Contains(out.String(), "hunter") {
		s.t.Errorf("%s: exit code %d, want %d with %q and no password:\n%s", line, got, code, part, &out)
	}
	return out.String()
}

func (s toolRunner) expectExactly(line, want string) {
	s.t.Helper()
	if diff := cmp.Diff(want, s.expect(line, 0, "")); diff != "" {
		s.t.Errorf("%s (-want +got):\n%s", line, diff)
	}
}

func TestToolsLogIn(t *testing.T) {
	s := newSecuredToolRunner(t)
	s.expect("printf 'tea' | kafka-console-producer $C --topic orders", 0, "")
	s.login("PLAIN", "username=admin password=hunter2")
	s.expect("kafka-console-consumer $C --topic orders --from-beginning --max-messages 1 --timeout-ms 30000", 0, "tea\n")
	s.login("SCRAM-SHA-512", "", "sasl.jaas.config=")
	s.writeFile("jaas", "KafkaClient { "+jaas.SCRAMModule+" required username=admin password=hunter2; };")
	t.Setenv("KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config="+filepath.Join(s.dir, "jaas"))
	s.expect("kafka-topics $C --list", 0, "orders\n")
}

func TestToolsReportFailedLogin(t *testing.T) {
	s := newSecuredToolRunner(t)
	for name, tc := range map[string]struct{ line, setting, want string }{
		"an admin tool has a wrong password": {"kafka-topics $C --list", "", "SaslAuthenticationException"},
		"a producer has a wrong password":    {"kafka-console-producer $C --topic orders", "", "SaslAuthenticationException"},
		"a consumer has a wrong password":    {"kafka-console-consumer $C --topic orders --timeout-ms 0", "", "SaslAuthenticationException"},
		"the certificate is not trusted":     {"kafka-broker-api-versions $C", "ssl.truststore.location=", "TLS handshake failed"},
		"the mechanism is not supported":     {"kafka-topics $C --list", "sasl.mechanism=NTLM", "NTLM is not supported"},
		"the protocol is unknown":            {"kafka-topics $C --list", "security.protocol=TLS", "security.protocol cannot be"},
	} {
		t.Run(name, func(t *testing.T) {
			s := toolRunner{t, s.addr, s.dir}
			s.login("SCRAM-SHA-256", "username=admin password=hunter3", tc.setting)
			s.expect(tc.line, 1, tc.want)
		})
	}
}

func TestACLs(t *testing.T) {
	const (
		group    = "`ResourcePattern(resourceType=GROUP, name=g, patternType=LITERAL)`"
		topic    = "`ResourcePattern(resourceType=TOPIC, name=orders, patternType=LITERAL)`"
		prefix   = "`ResourcePattern(resourceType=TOPIC, name=or, patternType=PREFIXED)`"
		read     = "\t(principal=User:bob, host=*, operation=READ, permissionType=ALLOW)\n"
		describe = "\t(principal=User:bob, host=*, operation=DESCRIBE, permissionType=ALLOW)\n"
		deny     = "\t(principal=User:eve, host=192.0.2.1, operation=ALL, permissionType=DENY)\n"
	)
	s := newSecuredToolRunner(t)
	s.expectExactly("kafka-acls $C --add --consumer --topic orders --group g --allow-principal User:bob",
		"Adding ACLs for resource "+group+": \n "+read+"\nAdding ACLs for resource "+topic+": \n "+describe+read+"\n")
	s.expect("kafka-acls $C --add --group g --operation read --allow-principal User:bob", 0, "already exists.")
	s.expect("kafka-acls $C --add --group g --operation Write --allow-principal User:bob", 1, "GROUP only supports operations")
	s.expect("kafka-acls $C --add --topic or --resource-pattern-type prefixed --deny-principal User:eve --deny-host 192.0.2.1", 0, deny)
	s.expectExactly("kafka-acls $C --list --topic orders --resource-pattern-type match --principal User:eve",
		"ACLs for principal `User:eve`\nCurrent ACLs for resource "+prefix+":\n"+deny+"\n")
	s.expect("kafka-acls $C --remove --group g", 1, "use --force")
	s.expect("printf 'n' | kafka-acls $C --remove --group g", 0, "delete all ACLs for resource filter "+group)
	s.expect("printf 'y' | kafka-acls $C --remove --topic orders --operation Read --allow-principal User:bob", 0, read+" from resource filter")
	s.expectExactly("kafka-acls $C --remove --force --topic or --resource-pattern-type any", "")
	s.expectExactly("kafka-acls $C --list", "Current ACLs for resource "+group+":\n"+read+"\nCurrent ACLs for resource "+topic+":\n"+describe+"\n")
	s.expect("kafka-acls $C --add --producer --idempotent --topic orders --allow-principal User:bob", 0, "IDEMPOTENT_WRITE")
}

func TestUsersAndQuotas(t *testing.T) {
	s := newSecuredToolRunner(t)
	s.expect("kafka-configs $C --alter --user bob --add-config SCRAM-SHA-256=[iterations=4097,password=hunter3]", 0, "for user bob.")
	s.expect("kafka-configs $C --alter --user bob --add-config producer_byte_rate=10000000,consumer_byte_rate=5", 0, "")
	s.expect("kafka-configs $C --alter --user bob --delete-config consumer_byte_rate", 0, "")
	s.expect("kafka-configs $C --alter --user-defaults --client app --add-config request_percentage=50", 0, "")
	s.expect("kafka-configs $C --alter --ip 192.0.2.1 --add-config connection_creation_rate=7", 0, "")
	s.expectExactly("kafka-configs $C --describe --user bob", "Quota configs for user-principal 'bob' are producer_byte_rate=1.0E7\n"+
		"SCRAM credential configs for user-principal 'bob' are SCRAM-SHA-256=iterations=4097\n")
	s.expectExactly("kafka-configs $C --describe --entity-type clients --entity-type users",
		"Quota configs for the default user-principal, client-id 'app' are request_percentage=50.0\n")
	s.expectExactly("kafka-configs $C --describe --entity-type ips", "Quota configs for ip '192.0.2.1' are connection_creation_rate=7.0\n")
	s.expect("kafka-configs $C --alter --user bob --delete-config SCRAM-SHA-512", 1, "ResourceNotFoundException")
	s.login("SCRAM-SHA-256", "username=bob password=hunter3")
	s.expect("kafka-configs $C --alter --user admin --add-config SCRAM-SHA-256=[password=hunter4]", 1, "ClusterAuthorizationException")
}

func TestDelegationTokens(t *testing.T) {
	s := newSecuredToolRunner(t)
	out := s.expect("kafka-delegation-tokens $C --create --max-life-time-period -1 --renewer-principal User:bob", 0, "")
	row := regexp.MustCompile(`(?m)^(\S+) +(\S+) +User:admin +User:admin +\[User:bob\] .*`).FindStringSubmatch(out)
	if row == nil {
		t.Fatalf("no token in:\n%s", out)
	}
	s.expect("kafka-delegation-tokens $C --describe", 0, row[0])
	s.login("SCRAM-SHA-256", fmt.Sprintf("username=%q password=%q tokenauth=true", row[1], row[2]))
	s.expect("kafka-topics $C --list", 0, "orders\n")
	s.login("SCRAM-SHA-256", "username=admin password=hunter2")
	s.expect("kafka-delegation-tokens $C --renew --renew-time-period -1 --hmac "+row[2], 0, "[hidden] , renew-time-period :-1\nCompleted renew")
	s.expect("kafka-delegation-tokens $C --expire --expiry-time-period -1 --hmac "+row[2], 0, "Completed expire")
	s.expect("kafka-delegation-tokens $C --describe --owner-principal User:admin", 0, "Total number of tokens : 0")
}

// TestFormatAddsSCRAMCredential checks that "kafka-storage format" writes a SCRAM credential to the
// first metadata snapshot. A password and its salted form must give the same credential.
func TestFormatAddsSCRAMCredential(t *testing.T) {
	salted, err := scram.SHA256.SaltPassword("hunter2", []byte("salt"), scram.MinIterations)
	if err != nil {
		t.Fatal(err)
	}
	key := scram.SHA256.CredentialFromSaltedPassword("bob", salted, []byte("salt"), scram.MinIterations).StoredKey
	for _, secret := range []string{`password="hunter2"`, "saltedpassword=" + base64.StdEncoding.EncodeToString(salted)} {
		s := toolRunner{t: t, dir: newSessionDir(t)}
		const format = "kafka-storage format -c $DIR/node.properties -t MkU3OEVBNTcwNTJENDM2Qg -S SCRAM-SHA-256=[name=bob,salt=c2FsdA==,"
		s.expect(format+"password=a,hunter2]", 1, "SCRAM component 4")
		s.expect(format+secret+"]", 0, "Formatting")
		snapshot, err := os.ReadFile(filepath.Join(s.dir, "node", "__cluster_metadata-0", "00000000000000000000-0000000000.checkpoint"))
		if !bytes.Contains(snapshot, key) {
			t.Errorf("%s: the first snapshot lacks the credential (error: %v)", secret, err)
		}
	}
}
