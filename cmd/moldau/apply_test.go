package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// shell runs command lines against one cluster.
type shell struct {
	t     *testing.T
	flags string // They are added to each line.
}

// expect runs a line, and checks its exit code and parts of its output. A part that begins with ! must be absent.
func (s shell) expect(stdin, line string, code int, parts ...string) string {
	s.t.Helper()
	out, errs, got := executeCommand(s.t, stdin, strings.Fields(line+" "+s.flags)...)
	all := regexp.MustCompile(` +`).ReplaceAllString(out+errs, " ")
	ok := got == code
	for _, part := range parts {
		text, absent := strings.CutPrefix(part, "!")
		ok = ok && strings.Contains(all, text) != absent
	}
	if !ok {
		s.t.Errorf("%s: exit code %d, want %d with %q:\n%s", line, got, code, parts, all)
	}
	return out
}

func TestApplyFollowsItsGuide(t *testing.T) {
	slow.Test(t)
	blocks := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(must(os.ReadFile("../../docs/guide/apply.md"))), -1)
	file, commands, printed := blocks[0][1], strings.Split(strings.ReplaceAll(blocks[1][1]+blocks[3][1], "moldau ", ""), "\n"), blocks[2][1]
	mb := brokertest.Start(t, brokertest.Users(map[string]string{"admin": "secret"}), brokertest.ACLs("User:admin"), brokertest.Nodes(3))
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"cluster.yaml": file, "shop.password": "hunter2\n"} {
		os.WriteFile(name, []byte(text), 0o600)
	}
	t.Setenv("BILLING_PASSWORD", "hunter3")
	t.Setenv("MOLDAU_PASSWORD", "secret")
	sh := shell{t, "--user admin -b " + mb.Addr()}
	sh.expect("", commands[0], 0, "This is a preview")
	if got := sh.expect("", commands[1], 0); got != printed {
		t.Errorf("the guide shows another output than:\n%s", got)
	}
	sh.expect("", commands[2], 0)
}

func TestApply(t *testing.T) {
	slow.Test(t)
	mb := brokertest.Start(t, brokertest.TLS(), brokertest.Users(map[string]string{"admin": "secret", "bob": "x"}), brokertest.ACLs("User:admin"),
		brokertest.Topic("old", 1), brokertest.Topic("_schemas", 1), brokertest.Topic("registry", 1), brokertest.Config("moldau.registry.topic=registry"))
	connect := "-b " + mb.Addr() + " --ca-file " + writeTempFile(t, string(mb.CACertificate()))
	sh := shell{t, connect + " --user admin"}
	t.Setenv("MOLDAU_PASSWORD", "secret")
	t.Setenv("SHOP", "hunter2")
	const first = `
topics: [{name: orders, partitions: 2, config: {retention.ms: 7d, min.cleanable.dirty.ratio: 1, cleanup.policy: "compact, delete"}}]
users: [{name: shop, passwordEnv: SHOP}]
acls: [{principal: "User:shop", topic: ord, prefix: true, operations: [write, DescribeConfigs], host: 127.0.0.1}]
quotas: [{user: <default>, clientId: app, config: {producer_byte_rate: 1MiB, request_percentage: 12.5}}, {ip: 10.0.0.1, config: {connection_creation_rate: 9}}]`

	// One change that the cluster refuses stops all others.
	sh.expect(strings.Replace(first, "connection_creation_rate: 9", "connection_creation_rate: 0.5", 1), "apply -f -", 1, "nothing was changed", "fractional")
	sh.expect(strings.Replace(first, "partitions: 2", "replicationFactor: 2", 1), "apply -f - --format json", 1, "INVALID_REPLICATION_FACTOR", `"applied": false`)
	sh.expect(first, "apply -f - --dry-run", 0, "create user shop", "create topic orders", "create quota user <default>")
	sh.expect(first, "apply -f - --format json", 0, `"applied": true`, `"name": "orders"`, `"name": "shop"`, `"what": "request_percentage"`, "!hunter")
	sh.expect(first, "apply -f -", 0, "nothing to change", "kept unless you add --delete topics: old\n", "kept unless you add --delete users: bob\n")

	second := strings.NewReplacer("partitions: 2", "partitions: 3", "7d", "1h", ", min.cleanable.dirty.ratio: 1", "", "1MiB, request_percentage: 12.5", "2MiB", ", DescribeConfigs", "").Replace(first)
	t.Setenv("SHOP", "hunter3")
	sh.expect(strings.Replace(second, "retention.ms", "retention", 1), "apply -f -", 1, "Unknown topic config name: retention")
	sh.expect(second, "apply -f -", 0, "partitions: 2 -> 3", "retention.ms: 7d -> 1h", "change user shop password", "1 MiB/s -> 2 MiB/s", "!\ndelete")
	sh.expect(second, "apply -f - --delete topics,settings,users,acls,quotas --apply", 0, "delete setting orders min.cleanable", "delete topic old", "delete user bob",
		"delete acl User:shop allow describe-configs on each topic with the prefix ord from 127.0.0.1", "request_percentage: 12.5", "!change")
	sh.expect(second, "apply -f -", 0, "nothing to change", "!note")
	sh.expect("", "topics list --internal", 0, "_schemas", "registry", "orders 3", "!old")

	// The login changes its own password last.
	t.Setenv("ADMIN", "new")
	sh.expect("{users: [{name: admin, passwordEnv: ADMIN}, {name: zoe, passwordEnv: SHOP}], acls: []}", "apply -f - --delete users,acls --set-passwords", 0, "done")
	t.Setenv("MOLDAU_PASSWORD", "new")
	sh.expect("", "users list", 0, "zoe", "!shop")

	t.Setenv("MOLDAU_PASSWORD", "hunter3")
	shell{t, connect + " --user zoe"}.expect("topics: [{name: hers}]", "apply -f -", 1, "nothing was changed", "AUTHORIZATION_FAILED")
}

func TestApplyWithoutSCRAMLeavesPasswordsAlone(t *testing.T) {
	sh := shell{t, "-b " + brokertest.Start(t).Addr()}
	t.Setenv("SHOP", "hunter2")
	const file = "users: [{name: shop, passwordEnv: SHOP}]"
	sh.expect(file, "apply -f -", 0, "create user shop")
	sh.expect(file, "apply -f -", 0, "the passwords of shop were not compared", "nothing to change")
	sh.expect(file, "apply -f - --set-passwords", 0, "change user shop password")
	sh.expect(file, "apply -f - --delete all", 2)
}
