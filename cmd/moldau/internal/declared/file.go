// Package declared makes the topics, users, ACLs and quotas of a cluster match a YAML file, for `moldau apply`.
//
// Parse reads the file, Observe reads the cluster, and NewPlan compares the two without I/O. Plan.Check lets the
// cluster judge the changes, and Plan.Apply makes them. Nothing is stored between two runs, so a run that has failed
// can be repeated. See docs/internals/adr/0033-declared-without-state.md.
//
// Begin with plan.go. Moving replicas is not here, but in package operator.
package declared

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.yaml.in/yaml/v3"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/yamlfile"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/textfile"
)

// File is what a user has declared. A section is nil if the file does not have it.
type File struct {
	Topics []Topic
	Users  []User
	ACLs   []client.ACL
	Quotas []client.Quota
	// KeepTopics and KeepUsers are patterns of path.Match, for names that are never deleted.
	KeepTopics, KeepUsers []string
}

// Topic is a declared topic. A number is 0 if the file leaves it to the cluster.
type Topic struct {
	Name                 string
	Partitions, Replicas int
	Settings             map[string]string // In Kafka's units.
}

// User is a declared SCRAM user.
type User struct{ Name, Password string }

// Secrets says where Parse finds passwords.
type Secrets struct {
	ReadFile func(name string) ([]byte, error)
	Getenv   func(name string) string
}

// Parse reads a file. Its error lists the mistakes with their lines.
func Parse(text []byte, secrets Secrets) (*File, error) {
	root, err := yamlfile.Parse(text)
	if root == nil || err != nil {
		return nil, cmp.Or(err, errors.New("the file is empty"))
	}
	p := parser{secrets: secrets, seen: map[string]int{}}
	top := p.mapping(root, "the file", "topics", "users", "acls", "quotas", "keep")
	keep := p.mapping(top["keep"], "keep", "topics", "users")
	f := &File{
		Topics: section(&p, top["topics"], p.topic), Users: section(&p, top["users"], p.user),
		ACLs: section(&p, top["acls"], p.acls), Quotas: section(&p, top["quotas"], p.quotas),
		KeepTopics: section(&p, keep["topics"], p.pattern), KeepUsers: section(&p, keep["users"], p.userPattern),
	}
	return f, errors.Join(p.mistakes...)
}

// parser reads YAML's nodes itself, because decoding into structs would cut 1.5 to 1, drop empty items, and name Go's
// types in its errors. Its methods take nil for a node that is absent.
type parser struct {
	secrets  Secrets
	seen     map[string]int // The lines of the names that must be unique.
	mistakes []error
}

// maxMistakes limits the error for a file that is something else altogether.
const maxMistakes = 100

func (p *parser) fail(n *yaml.Node, format string, args ...any) {
	switch {
	case len(p.mistakes) < maxMistakes:
		p.mistakes = append(p.mistakes, fmt.Errorf("line %d: %s", n.Line, fmt.Sprintf(format, args...)))
	case len(p.mistakes) == maxMistakes:
		p.mistakes = append(p.mistakes, errors.New("and more"))
	}
}

func (p *parser) requireUnique(n *yaml.Node, what string) {
	if line, ok := p.seen[what]; ok {
		p.fail(n, "%s is in line %d already", what, line)
	}
	p.seen[what] = n.Line
}

// resolve follows an alias, and returns nil for null.
func resolve(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if n == nil || n.ShortTag() == "!!null" {
		return nil
	}
	return n
}

// mapping returns the values by their keys. If keys are given, it refuses all others.
func (p *parser) mapping(n *yaml.Node, what string, keys ...string) map[string]*yaml.Node {
	if n = resolve(n); n == nil {
		return nil
	}
	var decoded map[string]yaml.Node // The library merges the key <<, and refuses a key that is there twice.
	if n.Kind != yaml.MappingNode {
		p.fail(n, "%s must have keys and values, as in `key: value`", what)
	} else if err := n.Decode(&decoded); err != nil {
		p.fail(n, "%s", strings.Join(strings.Fields(strings.TrimPrefix(err.Error(), "yaml: unmarshal errors:")), " "))
	}
	values := map[string]*yaml.Node{}
	for _, key := range slices.Sorted(maps.Keys(decoded)) {
		value := decoded[key]
		if values[key] = &value; len(keys) > 0 && !slices.Contains(keys, key) {
			p.fail(&value, "%s has no key %q; it has %s", what, key, strings.Join(keys, ", "))
		}
	}
	return values
}

// requireValues refuses each of the keys that is there, but empty. That is what a template leaves of a variable that is not
// set, and the default would turn a denial into a permission, or one host into all hosts.
func (p *parser) requireValues(fields map[string]*yaml.Node, keys ...string) {
	for _, key := range keys {
		if n := resolve(fields[key]); fields[key] != nil && (n == nil || n.Kind == yaml.ScalarNode && n.Value == "") {
			p.fail(fields[key], "%s is empty; give it a value, or leave it out", key)
		}
	}
}

// section reads a list. The result is nil only if the list is absent.
func section[T any](p *parser, n *yaml.Node, read func(*yaml.Node) []T) []T {
	if n = resolve(n); n == nil {
		return nil
	}
	all := []T{}
	if n.Kind != yaml.SequenceNode {
		p.fail(n, "this must be a list, as in `[a, b]` or with a dash before each item")
		return all
	}
	for _, item := range n.Content {
		all = append(all, read(item)...)
	}
	return all
}

func (p *parser) text(n *yaml.Node) string {
	if n = resolve(n); n == nil {
		return ""
	}
	if n.Kind != yaml.ScalarNode {
		p.fail(n, "this must be a single value")
	}
	return n.Value
}

// value returns the value of a setting as Kafka wants it.
func (p *parser) value(n *yaml.Node) string {
	switch r := resolve(n); {
	case r == nil:
		p.fail(n, `the value is missing; leave the line out, or write "" for an empty value`)
	case r.Kind == yaml.SequenceNode:
		return strings.Join(section(p, r, p.item), ",")
	case r.ShortTag() == "!!float" && strings.Contains(r.Value, "e+"): // Helm prints large numbers like this.
		if f, err := strconv.ParseFloat(r.Value, 64); err == nil {
			return strconv.FormatFloat(f, 'f', -1, 64)
		}
	}
	return p.text(n)
}

func (p *parser) item(n *yaml.Node) []string { return []string{p.text(n)} }

func (p *parser) count(n *yaml.Node, most int) int {
	if resolve(n) == nil {
		return 0
	}
	count, err := strconv.Atoi(p.text(n))
	if err != nil || count < 1 || count > most {
		p.fail(n, "%q is not a whole number from 1 to %d", p.text(n), most)
	}
	return count
}

func (p *parser) flag(n *yaml.Node) bool {
	text := strings.ToLower(p.text(n))
	if text != "" && text != "true" && text != "false" {
		p.fail(n, "%q is neither true nor false", text)
	}
	return text == "true"
}

func (p *parser) pattern(n *yaml.Node) []string {
	if _, err := path.Match(p.text(n), ""); err != nil || p.text(n) == "" {
		p.fail(n, "%q is not a name, or a pattern such as app-*", p.text(n))
	}
	return p.item(n)
}

func (p *parser) userPattern(n *yaml.Node) []string {
	if strings.HasPrefix(p.text(n), "User:") {
		p.fail(n, "%q would keep nobody; write the name without User: before it", p.text(n))
	}
	return p.pattern(n)
}

func (p *parser) topic(n *yaml.Node) []Topic {
	fields := p.mapping(n, "a topic", "name", "partitions", "replicationFactor", "config")
	t := Topic{p.text(fields["name"]), p.count(fields["partitions"], math.MaxInt32), p.count(fields["replicationFactor"], math.MaxInt16), map[string]string{}}
	if t.Name == "" {
		p.fail(n, "a topic needs a name")
	}
	// Kafka refuses two names that differ only in . and _, but it would notice that only after it has created the first.
	p.requireUnique(n, "a topic with a name like "+strings.ReplaceAll(t.Name, ".", "_"))
	settings := p.mapping(fields["config"], "config")
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		var err error
		if text := p.value(settings[name]); resolve(settings[name]) != nil {
			t.Settings[name], err = client.ParseSettingValue(name, text)
		}
		if err != nil {
			p.fail(settings[name], "%v", err)
		}
	}
	return []Topic{t}
}

func (p *parser) user(n *yaml.Node) []User {
	fields := p.mapping(n, "a user", "name", "passwordFile", "passwordEnv")
	u := User{Name: p.text(fields["name"])}
	p.requireUnique(n, "the user "+u.Name)
	switch file, variable := p.text(fields["passwordFile"]), p.text(fields["passwordEnv"]); {
	case u.Name == "" || strings.HasPrefix(u.Name, "User:"):
		p.fail(n, "a user needs a name, without User: before it")
	case (file == "") == (variable == ""):
		p.fail(n, "the user %s needs either passwordFile or passwordEnv; the password itself must not appear in this file", u.Name)
	case file != "":
		text, err := p.secrets.ReadFile(file)
		u.Password = textfile.TrimBlankEdges(string(text))
		if err != nil {
			p.fail(n, "the password of %s: %v", u.Name, err)
		} else if u.Password == "" || strings.Contains(u.Password, "\n") {
			p.fail(n, "the file %s must have one line, with the password of %s", file, u.Name)
		}
	default:
		// The message leaves out the name, because a user may have written the password there.
		if u.Password = textfile.TrimBlankEdges(p.secrets.Getenv(variable)); u.Password == "" {
			p.fail(n, "the variable that passwordEnv names for %s is not set, or empty", u.Name)
		}
	}
	return []User{u}
}

func (p *parser) acls(n *yaml.Node) []client.ACL {
	fields := p.mapping(n, "an ACL", "principal", "operations", "topic", "group", "transactionalId", "delegationToken", "user", "cluster", "prefix", "deny", "host")
	p.requireValues(fields, "prefix", "deny", "host")
	a := client.ACL{Principal: p.text(fields["principal"]), Host: cmp.Or(p.text(fields["host"]), "*"), Deny: p.flag(fields["deny"]), Prefix: p.flag(fields["prefix"])}
	resources := 0
	for key, resource := range map[string]kmsg.ACLResourceType{
		"topic": kmsg.ACLResourceTypeTopic, "group": kmsg.ACLResourceTypeGroup, "transactionalId": kmsg.ACLResourceTypeTransactionalId,
		"delegationToken": kmsg.ACLResourceTypeDelegationToken, "user": kmsg.ACLResourceTypeUser,
	} {
		if fields[key] != nil {
			a.Resource, a.Name, resources = resource, p.text(fields[key]), resources+1
		}
	}
	if p.flag(fields["cluster"]) {
		a.Resource, a.Name, resources = kmsg.ACLResourceTypeCluster, client.ClusterACLName, resources+1
	}
	if resources != 1 {
		p.fail(n, "an ACL needs exactly one of topic, group, transactionalId, delegationToken, user and `cluster: true`")
		return nil
	}
	acls, err := a.WithOperations(section(p, fields["operations"], p.item))
	if err != nil {
		p.fail(n, "%v", err)
	}
	return acls
}

func (p *parser) quotas(n *yaml.Node) (quotas []client.Quota) {
	fields := p.mapping(n, "a quota", "user", "clientId", "ip", "config")
	p.requireValues(fields, "user", "clientId", "ip")
	entity := client.QuotaEntity{User: p.text(fields["user"]), ClientID: p.text(fields["clientId"]), IP: p.text(fields["ip"])}
	p.requireUnique(n, "the quota of "+entity.String())
	limits := p.mapping(fields["config"], "config")
	if len(limits) == 0 {
		p.fail(n, "a quota needs a config, as in `config: {producer_byte_rate: 10MiB}`")
	}
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		q, err := client.ParseQuota(entity, name, p.value(limits[name]))
		if err != nil {
			p.fail(limits[name], "%v", err)
		}
		quotas = append(quotas, q)
	}
	return quotas
}
