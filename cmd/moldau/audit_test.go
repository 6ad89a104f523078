package main

import (
	"testing"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
)

func TestAudit(t *testing.T) {
	sh, _ := startWithACLs(t)
	sh.expect("", "topics create orders", 0)
	sh.expect("", "topics delete orders --apply", 0)
	sh.expect("", "acls create --principal User:a\x1b[2Jb --topic other --operation read", 0)
	sh.expect("", "audit --topic orders", 0, "User:admin 127.0.0.1 moldau-cli DeleteTopics topic orders", "CreateTopics", "!other")
	sh.expect("", "audit --kind deletion --since 1h --principal admin --format json", 0, `"action": "DeleteTopics"`, "!CreateTopics")
	sh.expect("", "audit --limit 1", 0, `User:a\x1b[2Jb`, "There are older entries", "!DeleteTopics")
	sh.expect("", "audit --until 1h --format json", 0, "[]")
	sh.expect("", "audit --kind all", cli.ExitUsage, "deletion, change or failure")
}

func TestDeletionProtection(t *testing.T) {
	sh, _ := startWithACLs(t)
	sh.expect("", "topics create orders", 0)
	sh.expect("", "topics alter orders --set moldau.deletion.protection=true", 0)
	for _, command := range []string{"topics delete orders", "topics delete orders --apply", "apply -f - --delete topics --apply"} {
		sh.expect("topics: [{name: new}]", command, cli.ExitFailed, "moldau topics alter orders --unset moldau.deletion.protection")
	}
	sh.expect("", "topics list", 0, "orders", "!new")
	sh.expect("", "topics alter orders --unset moldau.deletion.protection", 0)
	sh.expect("", "topics delete orders --apply", 0)
}
