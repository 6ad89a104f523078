package declared

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Kind is a kind of thing that a file declares. Its value is the word for --delete.
type Kind string

// The kinds. Settings are those of the declared topics.
const (
	Topics   Kind = "topics"
	Settings Kind = "settings"
	Users    Kind = "users"
	ACLs     Kind = "acls"
	Quotas   Kind = "quotas"
)

// Kinds lists all kinds.
var Kinds = []Kind{Topics, Settings, Users, ACLs, Quotas}

// Action is what a change does.
type Action string

// The actions.
const (
	Create Action = "create"
	Alter  Action = "change"
	Delete Action = "delete"
)

// Options holds what the user has asked for beside the file.
type Options struct {
	Delete       []Kind // What is deleted if the file does not have it.
	SetPasswords bool   // Set all passwords, without comparing them.
	Login        string // The user that runs the command. Empty if only the brokers know it.
}

// Change is one difference between the file and the cluster. It never shows a password.
type Change struct {
	Action Action `json:"action"`
	Kind   Kind   `json:"kind"`
	Name   string `json:"name"`           // The topic, the user, the principal or the entity.
	What   string `json:"what,omitempty"` // The setting, the limit or the right.
	From   string `json:"from,omitempty"`
	To     string `json:"to,omitempty"`

	topic    Topic
	value    *string // Of a setting, in Kafka's units.
	password string
	acl      client.ACL
	quota    client.Quota
}

// Plan says how a cluster comes to match a file.
type Plan struct {
	Changes []Change `json:"changes"`
	// Undeclared has the deletions that the user has not asked for.
	Undeclared []Change `json:"undeclared"`
	Refused    []string `json:"rejected"` // If there is any, Apply changes nothing.
	Notes      []string `json:"notes"`
	// Losses has each topic that is deleted, or that loses records by a setting. CountLosses fills it.
	Losses []client.Loss `json:"deleted_records"`

	options Options
}

// NewPlan compares a file with a cluster.
func NewPlan(f *File, s *State, o Options) *Plan {
	p := &Plan{Changes: []Change{}, Undeclared: []Change{}, Refused: []string{}, Notes: []string{}, Losses: []client.Loss{}, options: o}
	has := map[Kind]bool{Topics: f.Topics != nil, Settings: f.Topics != nil, Users: f.Users != nil, ACLs: f.ACLs != nil, Quotas: f.Quotas != nil}
	for _, kind := range o.Delete {
		switch {
		case !has[kind]: // Perhaps it is the wrong file, or a template has failed.
			p.refuse("--delete %s: the file does not have that section; an empty list [] means that there should be none", kind)
		case o.Login == "" && len(f.KeepUsers) == 0 && (kind == Users || kind == ACLs):
			p.refuse("--delete %s could lock you out, because only the brokers know which user you are authenticated as; name that user under keep.users", kind)
		}
	}
	isKept := func(user string) bool { return user == o.Login || matchesAny(f.KeepUsers, user) }
	p.compareTopics(f, s)
	p.compareUsers(f, s, isKept)
	p.compareACLs(f, s, isKept)
	p.compareQuotas(f, s, isKept)
	for _, c := range p.Changes {
		// Open connections survive a new password, so the harm would show only at the next restart.
		if c.Kind == Users && c.Action != Create && slices.Contains(s.NodeUsers, c.Name) {
			p.refuse("the nodes authenticate to each other as user %s, so apply does not change or delete it; name it only under keep.users", c.Name)
		}
	}
	if !s.MayAlterCluster && slices.ContainsFunc(p.Changes, func(c Change) bool { return c.Kind == Users || c.Kind == ACLs }) {
		p.refuse("changing users or ACLs requires Alter permission on the cluster")
	}
	return p
}

func (p *Plan) refuse(format string, args ...any) {
	p.Refused = append(p.Refused, fmt.Sprintf(format, args...))
}

// add adds a change, and reports whether it will be made. Every change passes here, so nothing is deleted unasked.
func (p *Plan) add(c Change) bool {
	if c.Action == Delete && !slices.Contains(p.options.Delete, c.Kind) {
		p.Undeclared = append(p.Undeclared, c)
		return false
	}
	p.Changes = append(p.Changes, c)
	return true
}

func matchesAny(patterns []string, name string) bool {
	// A * of path.Match does not match a slash, which the names of Kerberos have.
	flat := strings.NewReplacer("/", "\x00")
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(flat.Replace(pattern), flat.Replace(name))
		return ok
	})
}

func (p *Plan) compareTopics(f *File, s *State) {
	undeclared := maps.Clone(s.Topics)
	for _, want := range f.Topics {
		delete(undeclared, want.Name)
		have, exists := s.Topics[want.Name]
		_, declaresLink := want.Settings[config.Mirror]
		switch {
		case declaresLink:
			p.refuse("topic %s has the setting %s, which only `moldau mirror` may change; remove it from the file", want.Name, config.Mirror)
		case s.Internal.Has(want.Name):
			p.refuse("topic %s is internal, and the cluster manages it; remove it from the file", want.Name)
		case !exists:
			p.add(Change{Action: Create, Kind: Topics, Name: want.Name, To: want.describe(), topic: want})
		default:
			if have.isMirror() {
				want = p.leaveToMirror(want, have.Topic)
			}
			p.compareShape(want, have.Topic)
			p.compareSettings(want, have.Topic)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(undeclared)) {
		// Other programs also begin the names of their own topics with _.
		if f.Topics == nil || s.Internal.Has(name) || strings.HasPrefix(name, "_") || matchesAny(f.KeepTopics, name) || undeclared[name].isMirror() {
			continue
		}
		switch isDeleted := p.add(Change{Action: Delete, Kind: Topics, Name: name}); {
		case isDeleted && !undeclared[name].MayDelete:
			p.refuse("this user may not delete topic %s", name)
		case isDeleted && config.IsProtected(undeclared[name].Settings[config.DeletionProtection]):
			p.refuse("%s", config.ExplainProtection(name))
		}
	}
}

func (t ExistingTopic) isMirror() bool { return t.Settings[config.Mirror] != "" }

// leaveToMirror returns the declared topic with all that a mirror takes from its source. So one file serves both sides, and
// its values apply after the promotion.
func (p *Plan) leaveToMirror(want, have Topic) Topic {
	var differing []string
	if want.Partitions > 0 && want.Partitions != have.Partitions {
		differing = append(differing, "partitions")
	}
	declared := want.Settings
	want.Partitions, want.Settings = 0, map[string]string{}
	maps.Copy(want.Settings, declared)
	for _, name := range append([]string{config.Mirror}, config.MirroredSettings...) {
		copied, isCopied := have.Settings[name]
		if value, isDeclared := declared[name]; isDeclared && (!isCopied || normalize(name, value) != normalize(name, copied)) {
			differing = append(differing, name)
		}
		if delete(want.Settings, name); isCopied {
			want.Settings[name] = copied
		}
	}
	if len(differing) > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("topic %s is a mirror, so these follow its source and not the file: %s; apply the file again after the promotion",
			want.Name, strings.Join(differing, ", ")))
	}
	return want
}

func (t Topic) describe() string {
	var parts []string
	if t.Partitions > 0 {
		parts = append(parts, fmt.Sprint("partitions=", t.Partitions))
	}
	if t.Replicas > 0 {
		parts = append(parts, fmt.Sprint("replicationFactor=", t.Replicas))
	}
	for _, name := range slices.Sorted(maps.Keys(t.Settings)) {
		parts = append(parts, name+"="+formatSetting(name, t.Settings[name]))
	}
	return strings.Join(parts, ", ")
}

func (p *Plan) compareShape(want, have Topic) {
	if want.Replicas > 0 && want.Replicas != have.Replicas {
		p.refuse("topic %s has the replication factor %d, and apply moves no records; first run `moldau cluster set-replication %[1]s %[3]d`", want.Name, have.Replicas, want.Replicas)
	}
	switch {
	case want.Partitions > have.Partitions:
		p.add(Change{Action: Alter, Kind: Topics, Name: want.Name, What: "partitions", From: strconv.Itoa(have.Partitions), To: strconv.Itoa(want.Partitions), topic: want})
		p.Notes = append(p.Notes, fmt.Sprintf("with more partitions, new records of a key in topic %s can go to another partition than its old records", want.Name))
	case want.Partitions > 0 && want.Partitions < have.Partitions:
		p.refuse("topic %s has %d partitions, and partitions cannot be removed; use %[2]d instead of %d", want.Name, have.Partitions, want.Partitions)
	}
}

func (p *Plan) compareSettings(want, have Topic) {
	for _, name := range slices.Sorted(maps.Keys(want.Settings)) {
		value := want.Settings[name]
		c := Change{Action: Create, Kind: Settings, Name: want.Name, What: name, To: formatSetting(name, value), value: &value}
		if old, ok := have.Settings[name]; !ok {
			p.add(c)
		} else if normalize(name, old) != normalize(name, value) {
			c.Action, c.From = Alter, formatSetting(name, old)
			p.add(c)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(have.Settings)) {
		// A move that is running has set the throttles, and removes them.
		if _, ok := want.Settings[name]; !ok && !slices.Contains(config.ThrottleLists, name) {
			p.add(Change{Action: Delete, Kind: Settings, Name: want.Name, What: name, From: formatSetting(name, have.Settings[name])})
		}
	}
}

// normalize returns a value as brokers describe it, for example 1.0 for the ratio 1.
func normalize(name, value string) string {
	if setting, ok := config.LookupTopicSetting(name); ok {
		if normal, err := setting.NormalizeValue(value); err == nil {
			return normal
		}
	}
	return value
}

func formatSetting(name, value string) string {
	_, exact := client.FormatSettingValue(name, value)
	return cmp.Or(exact, `""`)
}

func (p *Plan) compareUsers(f *File, s *State, isKept func(string) bool) {
	undeclared := maps.Clone(s.Users)
	var unknown []string
	for _, u := range f.Users {
		delete(undeclared, u.Name)
		switch password, exists := s.Users[u.Name]; {
		case !exists:
			p.add(Change{Action: Create, Kind: Users, Name: u.Name, password: u.Password})
		case password == PasswordDiffers || p.options.SetPasswords:
			p.add(Change{Action: Alter, Kind: Users, Name: u.Name, What: "password", password: u.Password})
		case password == PasswordUnknown:
			unknown = append(unknown, u.Name)
		}
	}
	if len(unknown) > 0 {
		// To set a password ends the user's connections and tokens, so that must not happen at each run.
		p.Notes = append(p.Notes, "the passwords of "+strings.Join(unknown, ", ")+" were not compared, because this listener has no SCRAM; --set-passwords sets them")
	}
	for _, name := range slices.Sorted(maps.Keys(undeclared)) {
		if !isKept(name) {
			p.add(Change{Action: Delete, Kind: Users, Name: name})
		}
	}
}

func (p *Plan) compareACLs(f *File, s *State, isKept func(string) bool) {
	if s.ACLsOff && len(f.ACLs) > 0 {
		p.refuse("%v", client.ErrACLsOff)
		return
	}
	exists, declared := map[client.ACL]bool{}, map[client.ACL]bool{}
	for _, a := range s.ACLs {
		exists[a] = true
	}
	for _, a := range f.ACLs {
		if !exists[a] && !declared[a] {
			p.add(Change{Action: Create, Kind: ACLs, Name: a.Principal, What: a.Right(), acl: a})
		}
		declared[a] = true
	}
	for _, a := range s.ACLs {
		if user, isUser := strings.CutPrefix(a.Principal, "User:"); !declared[a] && (!isUser || !isKept(user)) {
			p.add(Change{Action: Delete, Kind: ACLs, Name: a.Principal, What: a.Right(), acl: a})
		}
	}
}

func (p *Plan) compareQuotas(f *File, s *State, isKept func(string) bool) {
	removal := func(q client.Quota) client.Quota { return client.Quota{Entity: q.Entity, Name: q.Name} }
	undeclared := map[client.Quota]client.Quota{}
	for _, q := range s.Quotas {
		undeclared[removal(q)] = q
	}
	for _, q := range f.Quotas {
		c := Change{Action: Create, Kind: Quotas, Name: q.Entity.String(), What: q.Name, To: q.FormatValue(), quota: q}
		if old, ok := undeclared[removal(q)]; !ok {
			p.add(c)
		} else if old != q {
			c.Action, c.From = Alter, old.FormatValue()
			p.add(c)
		}
		delete(undeclared, removal(q))
	}
	for _, q := range s.Quotas {
		if _, ok := undeclared[removal(q)]; ok && (q.Entity.User == "" || !isKept(q.Entity.User)) {
			p.add(Change{Action: Delete, Kind: Quotas, Name: q.Entity.String(), What: q.Name, From: q.FormatValue(), quota: removal(q)})
		}
	}
}
