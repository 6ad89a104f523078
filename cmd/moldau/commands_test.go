package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/kafkatools"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/plugin/registry"
)

// startWithACLs starts a broker that enforces ACLs, and returns a shell that logs in as its super user.
func startWithACLs(t *testing.T) (shell, string) {
	t.Helper()
	t.Setenv("MOLDAU_PASSWORD", "secret")
	addr := brokertest.Start(t, brokertest.Users(map[string]string{"admin": "secret"}), brokertest.ACLs("User:admin")).Addr()
	return shell{t, "--user admin -b " + addr}, addr
}

func TestDeletionsShowAPreviewFirst(t *testing.T) {
	sh, addr := startWithACLs(t)
	sh.expect("", "topics create t --partitions 2", 0)
	sh.expect("x\n", "produce t", 0)
	sh.expect("secret", "users set ann", 0)
	sh.expect("", "consume t -g g", 0)
	sh.expect("", "acls create --principal User:ann --topic t --operation read", 0)
	sh.expect("", "quotas set user=ann -c request_percentage=5", 0)
	for _, tc := range [][2]string{
		{"groups delete g", "would delete group g"},
		{"users delete ann", "would delete user ann"},
		{"acls delete --topic t", "User:ann: allow read on topic t"},
		{"quotas delete user=ann", "request_percentage=5"},
		{"topics delete t", "2 partitions with up to 1 record"},
	} {
		sh.expect("", tc[0], cli.ExitUsage, tc[1], "nothing was changed at "+addr+"; add --apply")
		sh.expect("", tc[0]+" --apply --dry-run --format json", 0, `"applied": false`, `"action": "delete"`)
		sh.expect("", tc[0]+" --apply --format json", 0, `"applied": true`, `"action": "delete"`)
		sh.expect("", tc[0], cli.ExitNotThere)
	}
}

func TestACLsAndQuotas(t *testing.T) {
	sh, _ := startWithACLs(t)
	sh.expect("", "acls create --principal User:ann --topic orders --group g --operation read,describe", 0, "created acl User:ann: allow describe on group g")
	sh.expect("", "acls create --principal User:* --topic ord --prefix --operation all --host 10.0.0.1", 0)
	sh.expect("", "acls create --principal User:ann --topic orders --operation write --deny", 0)
	sh.expect("", "acls create --principal User:ann --group g --operation write", 2, `a group has no operation "write"`)
	sh.expect("", "acls list --principal ann", 2, "User:alice")
	sh.expect("", "acls list --operation raed", 2)
	sh.expect("", "acls list --principal User:ann --topic orders --operation write", 0, "User:* allow all topic ord true 10.0.0.1", "User:ann deny write", "!read")
	sh.expect("", "acls list --topic other", 0, "!User:")
	sh.expect("", "acls delete --apply", 2)
	sh.expect("", "acls delete --topic orders --principal= --apply", 2)
	sh.expect("", "acls delete --topic orders --operation= --apply", 2)
	sh.expect("", "acls add --topic orders --principal User:ann --operation write --host=", 2)
	sh.expect("", "acls delete --topic orders --apply", 0, "deleted acl User:ann: allow read on topic orders")
	sh.expect("", "acls list", 0, "User:* allow", "deny write", "read group g", "!read topic")

	sh.expect("", "quotas set user=<default> client-id=app --set producer_byte_rate=10MiB --set request_percentage=50", 0)
	sh.expect("", "quotas set client-id=app --set consumer_byte_rate=1000", 0)
	sh.expect("", "quotas set ann --set consumer_byte_rate=1000", 2, "user=NAME")
	sh.expect("", "quotas set ip=10.0.0.1 --set consumer_byte_rate=1000", 2, "connection_creation_rate")
	sh.expect("", "quotas delete client-id=app user=<default> --quota request_percentage --apply", 0)
	sh.expect("", "quotas list", 0, "<default> app - producer_byte_rate 10 MiB/s", "- app - consumer_byte_rate 1000", "!request")
	sh.expect("", "quotas list --format json", 0, `"limit": 10485760`)

	shell{t, "-b " + brokertest.Start(t).Addr()}.expect("", "acls list", 1, "ACLs are disabled")
}

func TestACLsApplyAsTheyAreWritten(t *testing.T) {
	sh, _ := startWithACLs(t)
	const deny = "acls create --deny --operation all "
	sh.expect("", deny+"--principal User:ann --principal User:bo --host 10.0.0.1 --host 10.0.0.2 --topic orders", 0,
		"ann: deny all on topic orders from 10.0.0.1", "ann: deny all on topic orders from 10.0.0.2", "bo: deny all on topic orders from 10.0.0.1")
	for _, principal := range []string{"User:ann,User:bo", "User:an*", "Users:ann"} {
		sh.expect("", deny+"--topic a --principal "+principal, 2, principal)
	}
	sh.expect("", deny+"--principal User:ann --topic a,b", 2, "each topic")
	sh.expect("", deny+"--principal User:CN=*.example.com,O=shop --topic a", 0)

	sh.expect("", "acls create --principal User:cy --topic x --operation read --host ::1", 0)
	sh.expect("", "acls create --principal User:cy --topic y --operation read --deny", 0)
	sh.expect("", "acls list --operation describe --host 0:0:0:0:0:0:0:1", 0, "cy allow read", "!cy deny")
	sh.expect("", "acls list --host 10.0.0.2/31", 0, "10.0.0.2", "!10.0.0.1")
	sh.expect("", "acls list --topic ord --prefix", 0, "orders")
	sh.expect("", "acls list --host localhost", 2, "IP address")
	sh.expect("", "acls delete --principal User:cy --host ::0001 --apply", 0, "deleted")
}

func TestForbiddenGroupFailsOnAnEmptyTopic(t *testing.T) {
	slow.Test(t)
	mb := brokertest.Start(t, brokertest.Users(map[string]string{"admin": "s", "shop": "s"}), brokertest.ACLs("User:admin"), brokertest.Topic("orders", 1))
	t.Setenv("MOLDAU_PASSWORD", "s")
	sh := shell{t, "-b " + mb.Addr()}
	sh.expect("", "acls create --user admin --principal User:shop --topic orders --group shop --operation read", 0)
	sh.expect("", "consume orders --user shop -g shop", 0)
	sh.expect("", "consume orders --user shop -g wrong", 1, "GROUP_AUTHORIZATION_FAILED")
}

func TestMissingStoreIsNamed(t *testing.T) {
	t.Setenv("MOLDAU_REMOTE_URL", "")
	shell{t, ""}.expect("", "backup list", 2, "export MOLDAU_REMOTE_URL")
}

func TestUnitsAndOldFlags(t *testing.T) {
	slow.Test(t)
	mb := brokertest.Start(t)
	sh := shell{t, "-b " + mb.Addr()}
	sh.expect("", "topics create t --set retention.ms=7d --config segment.bytes=1GiB", 0)
	sh.expect("", "topics alter t -c retention.bytes=1MB", 0, "changed topic t: retention.bytes=1000000")
	sh.expect("", "topics alter t -c retention.ms=1M", 2, "like 7d")
	sh.expect("", "topics alter t -c cleanup.policy=compact -c cleanup.policy=delete", 2, "two values")
	sh.expect("", "configs describe --topic t", 0, "604800000", "1073741824", "1000000")
	mb.Produce("t", brokertest.Record{Value: []byte("old"), Time: time.Now().Add(-48 * time.Hour)}, brokertest.Record{Value: []byte("new"), Time: time.Now()})
	sh.expect("", "consume t --from 1d", 0, "new", "!old")
	sh.expect("", "consume t --from -1d", 0, "new", "!old")
	sh.expect("", "consume t --from 2026-01-31T14:00", 2, "with its zone")
	sh.expect("", "groups list --state running", 2, "Stable")
	shell{t, ""}.expect("", "settings retention", 0, "log.retention.hours", "retention.bytes")
	shell{t, "-b 127.0.0.1:1"}.expect("", "cluster grow --brokers 3 --timeout 500ms", 1, "127.0.0.1:1", "!0 of 3")
}

func TestJSONLinesAreReadBack(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("a", 2), brokertest.Topic("b", 2), brokertest.Topic("c", 1))
	at := time.UnixMilli(1769868000000)
	mb.Produce("a",
		brokertest.Record{Time: at, Key: []byte("7"), Value: []byte("tea"), Headers: []brokertest.Header{{Key: "trace", Value: []byte{0xff}}}},
		brokertest.Record{Time: at, Partition: 1, Key: []byte{}, Headers: []brokertest.Header{{Key: "null"}, {Key: "", Value: []byte{}}, {Key: "null", Value: []byte("<\n")}}},
		brokertest.Record{Time: at, Partition: 1, Key: []byte{0, 0x80}, Value: []byte(`{"a": 1}`)},
		brokertest.Record{Time: at, Partition: 1, Key: []byte("null"), Value: []byte{}},
	)
	sh := shell{t, "-b " + mb.Addr()}
	lines := sh.expect("", "consume a --format json", 0)
	first := strings.Replace(sh.expect("", "consume a --output json -p 0", 0), `"a"`, `"orders"`, 1)
	if !strings.Contains(string(must(os.ReadFile("../../docs/reference/commands.md"))), "\n"+first) {
		t.Errorf("the reference does not show this line: %s", first)
	}
	sh.expect(lines, "produce b --format json", 0)
	describe := func(topic string) (text string) {
		for _, r := range mb.Records(topic) {
			text += fmt.Sprintf("%d %d %#v %#v %#v\n", r.Partition, r.Time.UnixMilli(), r.Key, r.Value, r.Headers)
		}
		return text
	}
	if a, b := describe("a"), describe("b"); a != b {
		t.Errorf("the copy of\n%shas\n%s", a, b)
	}
	sh.expect(lines, "produce c --format json", 1, "does not have", "--partition -1")
	const decoded = `{"partition":7,"value":{"id":1},"value_encoding":"schema","headers":[{"key":"__value_schema_id","value":"old"}]}`
	sh.expect(decoded, "produce plain --format json", 1, "--plain-json")
	sh.expect(decoded, "produce plain --format json --plain-json --partition -1", 0)
	sh.expect("", "consume plain --format json", 0, `"value":"{\"id\":1}","headers":[]`)
	for line, want := range map[string]string{
		`{"key": "7"}`: "null for a tombstone", `{"city": "Prague"}`: "unknown field", `{"value": 1} {"value": 2}`: "one JSON object",
		`{"value": {}, "value_encoding": "schema"}`: "--value-subject", `{"value": "00", "value_encoding": "octal"}`: "base64",
	} {
		sh.expect(line, "produce b --format json", 1, want, "0 records sent")
	}
	sh.expect("", "consume a --output yaml", 2, "--format json")
}

func TestSchemasAndSearches(t *testing.T) {
	mb := brokertest.Start(t, brokertest.With(registry.Plugin()), brokertest.Topic("a", 1), brokertest.Topic("b", 1))
	t.Setenv("MOLDAU_CLI_BOOTSTRAP_SERVER", mb.Addr())
	t.Setenv("MOLDAU_CLI_REGISTRY", mb.RegistryURL())
	sh := shell{t, ""}
	sh.expect(`{"type": "record", "name": "R", "fields": [{"name": "city", "type": "string"}]}`, "schemas register s - --type avro", 0)
	sh.expect(`{"value": {"city": "Prague"}}`, "produce a --format json --value-subject s", 0)
	sh.expect("", "topics list", 0, "!_schemas")
	sh.expect("", "consume a", 0, "--decode prints them")
	sh.expect("", "consume a --where city=Prague", 1, "none of the 1 records", "add --decode")
	sh.expect("", "consume a --decode --where town=Prague", 0, "has the field town")
	sh.expect("", "consume a --decode --where city=Brno", 0, "!warning")
	decoded := sh.expect("", "consume a --decode --format json --where city='Prague'", 0, `"value":{"city":"Prague"},"value_encoding":"schema"`)
	sh.expect(decoded, "produce b --format json --value-subject s", 0)
	if a, b := sh.expect("", "consume a", 0), sh.expect("", "consume b", 0); a != b {
		t.Errorf("%q has become %q", a, b)
	}

	sh.expect(`"int"`, "schemas compare s - --type avro --format json", 1, `"compatible": false`)
	sh.expect("", "schemas level s --to none", 0, "s NONE")
	sh.expect("", "schemas level s --to sideways", 1)
	sh.expect("", "schemas level", 0, "BACKWARD")
	sh.expect("", "schemas level typo", 0, "has no schema yet")
	sh.expect(`"int"`, "schemas register s - --type avro", 0)
	sh.expect("", "schemas delete s", 2, "would delete schema s: version 1 with the id 1", "version 2")
	sh.expect("", "schemas delete s latest --apply", 0, "version 2", "!version 1")
	sh.expect("", "schemas delete s 2 --apply", 3, "--permanent")
	sh.expect("", "schemas show --id 2", 0)
	sh.expect("", "__complete schemas show s", 0, "s\n:4")
	sh.expect("", "schemas delete s --permanent --apply", 0, "version 1", "version 2")
	sh.expect("", "schemas show --id 2", 3)
}

func TestProfilesAndCompletion(t *testing.T) {
	prod := brokertest.Start(t, brokertest.TLS(), brokertest.Users(map[string]string{"alice": "secret"}), brokertest.Topic("orders", 1), brokertest.Topic("other", 1))
	local := brokertest.Start(t, brokertest.Topic("scratch", 1))
	reference := string(must(os.ReadFile("../../docs/reference/commands.md")))
	t.Setenv("MOLDAU_CLI_PROFILES_DIR", t.TempDir())
	t.Chdir(t.TempDir())
	os.WriteFile("alice.txt", []byte("secret\n"), 0o600)
	os.WriteFile("ca.pem", prod.CACertificate(), 0o600)
	sh := shell{t, ""}
	_, block, _ := strings.Cut(reference, "```sh\n")
	block, _, _ = strings.Cut(block, "\n```")
	for line := range strings.SplitSeq(strings.ReplaceAll(block, "kafka-1:9092", prod.Addr()), "\n") {
		sh.expect("", strings.TrimPrefix(line, "moldau "), 0)
		t.Chdir(t.TempDir())
	}
	sh.expect("", "profiles list", 0, "prod true "+prod.Addr()+" alice")
	sh.expect("", "groups reset-offsets readers --topic orders --to end --apply", 0)
	sh.expect("", "__complete topics describe other or", 0, "orders\n:4", "!other")
	sh.expect("", "__complete consume --group r", 0, "readers\n:4")
	sh.expect("", "__complete consume --profile p", 0, "prod\n:4")
	sh.expect("", "__complete consume -b "+local.Addr()+" s", 0, "scratch\n:4")

	// The login of prod would fail at the other cluster, which has neither TLS nor SASL.
	sh.expect("", "topics list -b "+local.Addr(), 0, "scratch")
	t.Setenv("MOLDAU_CLI_BOOTSTRAP_SERVER", local.Addr())
	sh.expect("", "topics list", 0, "scratch")
	sh.expect("", "topics list --profile prod", 0, "orders")
	for _, line := range []string{"kafka-topics --profile prod --create --topic made", "kafka-features --profile=prod describe", "kafka-cluster cluster-id --profile prod"} {
		if name, args, _ := strings.Cut(line, " "); runKafkaTool(t.Context(), name, strings.Fields(args), os.Stdout) != 0 {
			t.Errorf("%s has failed", line)
		}
	}
	sh.expect("", "topics list --profile prd", 3, "no profile prd")
	sh.expect("", "topics list --profile=", 2)
	sh.expect("", "profiles delete prod --apply", 0)
	sh.expect("", "profiles list", 0, "!prod")
}

func TestProfileLeavesAnotherLoginAlone(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Users(map[string]string{"alice": "a", "bob": "b"}))
	t.Setenv("MOLDAU_CLI_PROFILES_DIR", t.TempDir())
	file := func(password string) string {
		return writeTempFile(t, "security.protocol=SASL_PLAINTEXT\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=bob password="+password+";")
	}
	sh := shell{t, ""}
	sh.expect("", "profiles set prod --registry http://alice:a@localhost:1", 2, "stores no password")
	sh.expect("", "profiles set prod --user alice -b "+mb.Addr()+" --password-file "+writeTempFile(t, "a"), 0)
	sh.expect("", "profiles use prod", 0)
	locked := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer locked.Close()
	sh.expect("", "profiles set prod --registry "+locked.URL, 0)
	sh.expect("", "topics create t", 0)
	sh.expect("\x00\x00\x00\x00\x01a", "produce t --binary", 0)
	for _, line := range []string{"schemas list", "produce t --value-subject s", "consume t --decode"} {
		sh.expect("", line, 1, "moldau profiles set prod --registry-user alice")
	}
	sh.expect("", "topics list --command-config "+file("b"), 0)
	sh.expect("", "topics list --command-config "+file("wrong"), 1, "failed: SASL_AUTHENTICATION_FAILED")
	t.Setenv("MOLDAU_PASSWORD", "b")
	sh.expect("", "topics list --user bob", 0)
	sh.expect("", "topics list --user alice", 0)
	t.Setenv("MOLDAU_CLI_COMMAND_CONFIG", file("wrong"))
	sh.expect("", "topics list", 1, "failed: SASL_AUTHENTICATION_FAILED")
}

func TestStorageToolAddsADiskToAnyNode(t *testing.T) {
	const id = "4L6g3nShT-eMCtK--X86sw"
	for name, quorum := range map[string]string{
		"the node has formatted itself": "",
		"the quorum is dynamic": "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers=localhost:9093\n" +
			"controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n",
	} {
		old, added := t.TempDir(), t.TempDir()
		os.WriteFile(old+"/meta.properties", []byte("version=1\nnode.id=1\ncluster.id="+id), 0o600)
		file := writeTempFile(t, quorum+"log.dirs="+filepath.ToSlash(old+","+added))
		var out strings.Builder
		code := kafkatools.Run(t.Context(), &kafkatools.Env{Out: &out, Err: &out}, "kafka-storage", []string{"format", "--ignore-formatted", "--cluster-id", id, "--config", file})
		if _, err := os.Stat(added + "/meta.properties"); code != 0 || err != nil {
			t.Errorf("%s: exit code %d, %v: %s", name, code, err, &out)
		}
	}
}

func TestTopicsOfCoordinatorsGetNoPartitions(t *testing.T) {
	sh, _ := startWithACLs(t)
	sh.expect("", "topics create t", 0)
	sh.expect("", "groups reset-offsets g --topic t --to 0 --apply", 0)
	sh.expect("", "topics alter t __consumer_offsets -p 99", 1, "cannot get more partitions")
	sh.expect("", "topics describe t", 0, "!98")
}

func TestResetOfSinglePartitions(t *testing.T) {
	sh, _ := startWithACLs(t)
	sh.expect("", "topics create t -p 2", 0)
	sh.expect("a\nb\nc\n", "produce t -p 0", 0)
	sh.expect("a\nb\nc\n", "produce t -p 1", 0)
	sh.expect("", "groups reset-offsets g --topic t --to 1 --apply", 0, "!skip")
	sh.expect("", "groups reset-offsets g --to 3 --dry-run", 0, "skips up to 4 records")
	sh.expect("", "groups reset-offsets g --topic t -p 1 --to 0 --apply", 0, "!skip")
	sh.expect("", "groups describe g", 0, "t 0 1 3 2", "t 1 0 3 3")
	sh.expect("", "groups reset-offsets g --topic t -p 2 --to 0 --apply", 1, "no partition 2")
	sh.expect("", "groups reset-offsets g -p 1 --to 0 --apply", cli.ExitUsage, "--topic")
	sh.expect("", "groups reset-offsets g --topic t:1 --to 0 --apply", cli.ExitUsage, "--partition")
}
