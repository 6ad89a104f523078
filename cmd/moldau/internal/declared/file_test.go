package declared

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/client"
)

var testSecrets = Secrets{
	Getenv: func(name string) string { return map[string]string{"SET": "hunter2"}[name] },
	ReadFile: func(name string) ([]byte, error) {
		if text, ok := map[string]string{"one": "\r\n hunter2 \r\n\r\n", "two": "hunter2\nhunter3\n", "empty": "\n"}[name]; ok {
			return []byte(text), nil
		}
		return nil, fs.ErrNotExist
	},
}

func TestParseReadsValuesAsTheyAreMeant(t *testing.T) {
	got, err := Parse([]byte(`
topics:
  - &first
    name: 007
    partitions: 2
    config: {retention.ms: 6.048e+08, segment.bytes: 1 GiB, cleanup.policy: [compact, delete], min.cleanable.dirty.ratio: 0.5}
  - {<<: *first, name: no, config: null}
users: [{name: a, passwordFile: one}, {name: b, passwordEnv: SET}]
acls:
quotas: []
`), testSecrets)
	want := &File{
		Topics: []Topic{
			{"007", 2, 0, map[string]string{"retention.ms": "604800000", "segment.bytes": "1073741824", "cleanup.policy": "compact,delete", "min.cleanable.dirty.ratio": "0.5"}},
			{"no", 2, 0, map[string]string{}},
		},
		Users:  []User{{"a", " hunter2"}, {"b", "hunter2"}},
		Quotas: []client.Quota{},
	}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

func TestParseRefusesMistakes(t *testing.T) {
	const acl = `acls: [{principal: "User:a", operations: [read], `
	for text, want := range map[string]string{
		"# nothing":                  "is empty",
		"topics: []\n---\nusers: []": "more than one",
		"users: [" + strings.Repeat("a,", 200) + "]": "\nand more",
		"- orders":                                             "must have keys",
		"topic: []":                                            `the file has no key "topic"`,
		"topics: []\ntopics: []":                               "already defined",
		"topics: {name: a}":                                    "must be a list",
		"topics:\n-\n":                                         "needs a name",
		"topics:\n- name: a\n  replicas: 3":                    `line 3: a topic has no key "replicas"; it has name, partitions, replicationFactor`,
		"topics: [{name: a, partitions: 1.5}]":                 "not a whole number",
		"topics: [{name: a, partitions: 0}]":                   "not a whole number",
		"topics: [{name: a, replicationFactor: 65539}]":        "not a whole number",
		"topics: [{name: a.b}, {name: a_b}]":                   "in line 1 already",
		"topics: [{name: a, config: {retention.ms: }}]":        "the value is missing",
		"topics: [{name: a, config: {retention.ms: 1M}}]":      "not a duration",
		"users: [{name: a, password: hunter2}]":                "must not appear in this file",
		"users: [{name: a, passwordEnv: hunter2}]":             "is not set",
		"users: [{name: a, passwordFile: gone}]":               "does not exist",
		"users: [{name: a, passwordFile: two}]":                "one line",
		"users: [{name: a, passwordFile: empty}]":              "one line",
		acl + "topic: a, group: a}]":                           "exactly one",
		acl + "cluster: true}]":                                `a cluster has no operation "read"`,
		acl + "topic: a*}]":                                    "works only alone",
		acl + "topic: '*', prefix: true}]":                     "works only alone",
		acl + "topic: a, deny: yes}]":                          "neither true nor false",
		acl + "topic: a, host: example.org}]":                  "would match no client",
		"acls: [{principal: 'user:a', topic: a}]":              "not a principal",
		"acls: [{principal: 'User:a', topic: a}]":              "no operation is named",
		"quotas: [{user: a, config: {rate: 1}}]":               "it can have producer_byte_rate",
		"quotas: [{user: a, ip: b, config: {x: 1}}]":           "or an IP address",
		"quotas: [{user: a}]":                                  "needs a config",
		"quotas: [{user: a, config: {producer_byte_rate: 0}}]": "above 0",
		acl + "topic: a, deny: }]":                             "deny is empty",
		acl + "topic: a, host: ''}]":                           "host is empty",
		"quotas: [{user: a, clientId: }]":                      "clientId is empty",
		"keep: {users: ['User:a']}":                            "would keep nobody",
		"keep: {topics: ['[a']}":                               "not a name",
	} {
		if _, err := Parse([]byte(text), testSecrets); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%s: got %v, want an error with %q and no password", text, err, want)
		}
	}
}
