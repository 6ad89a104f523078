package record

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
)

// Metadata describes a schema. The registry stores it, and clients interpret it.
type Metadata struct {
	Tags       map[string][]string `json:"tags,omitempty"` // By the path of a field.
	Properties map[string]Text     `json:"properties,omitempty"`
	Sensitive  []string            `json:"sensitive,omitempty"` // Names of properties.
}

// VersionProperty is the property of metadata in which data contracts keep the number of their version.
const VersionProperty = "confluent:version"

// Text is a string that a client may also write as a number or a boolean.
type Text string

// UnmarshalJSON implements json.Unmarshaler.
func (t *Text) UnmarshalJSON(b []byte) error {
	switch b[0] {
	case '"', 'n':
		return json.Unmarshal(b, (*string)(t))
	case '{', '[':
		return errors.New("a property or parameter must be a string")
	}
	*t = Text(b)
	return nil
}

// RuleSet holds the rules of a data contract. The registry stores them, and clients run them.
type RuleSet struct {
	MigrationRules []Rule `json:"migrationRules,omitempty"`
	DomainRules    []Rule `json:"domainRules,omitempty"`
	EncodingRules  []Rule `json:"encodingRules,omitempty"`
	EnableAt       string `json:"enableAt,omitempty"`
}

// Rule is a rule of a data contract.
type Rule struct {
	Name      string          `json:"name"`
	Doc       string          `json:"doc,omitempty"`
	Kind      string          `json:"kind,omitempty"`
	Mode      string          `json:"mode,omitempty"`
	Type      string          `json:"type,omitempty"`
	Tags      []string        `json:"tags,omitempty"`
	Params    map[string]Text `json:"params,omitempty"`
	Expr      string          `json:"expr,omitempty"`
	OnSuccess string          `json:"onSuccess,omitempty"`
	OnFailure string          `json:"onFailure,omitempty"`
	Disabled  bool            `json:"disabled"`
}

// MergeMetadata returns the union of the layers, which may be nil. For the same tag path or property, a later
// layer wins. The result is new and sorted, or nil if it is empty.
func MergeMetadata(layers ...*Metadata) *Metadata {
	out := Metadata{Tags: map[string][]string{}, Properties: map[string]Text{}}
	for _, m := range layers {
		if m == nil {
			continue
		}
		for path, tags := range m.Tags {
			out.Tags[path] = sortedSet(tags)
		}
		maps.Copy(out.Properties, m.Properties)
		out.Sensitive = sortedSet(append(out.Sensitive, m.Sensitive...))
	}
	if len(out.Tags)+len(out.Properties)+len(out.Sensitive) == 0 {
		return nil
	}
	return &out
}

// MergeRuleSets returns the rules of all layers, which may be nil. Of two rules with the same name, the later
// one wins. The result is new, or nil if it is empty.
func MergeRuleSets(layers ...*RuleSet) *RuleSet {
	var out RuleSet
	for _, s := range layers {
		if s == nil {
			continue
		}
		out.MigrationRules = mergeRules(out.MigrationRules, s.MigrationRules)
		out.DomainRules = mergeRules(out.DomainRules, s.DomainRules)
		out.EncodingRules = mergeRules(out.EncodingRules, s.EncodingRules)
		if s.EnableAt != "" {
			out.EnableAt = s.EnableAt
		}
	}
	if len(out.MigrationRules)+len(out.DomainRules)+len(out.EncodingRules) == 0 {
		return nil
	}
	return &out
}

func mergeRules(earlier, later []Rule) []Rule {
	replaced := map[string]bool{}
	for _, r := range later {
		replaced[r.Name] = true
	}
	return append(slices.DeleteFunc(earlier, func(r Rule) bool { return replaced[r.Name] }), later...)
}

func sortedSet(items []string) []string { return slices.Compact(slices.Sorted(slices.Values(items))) }

// Property returns the value of a property, or "". m may be nil.
func (m *Metadata) Property(name string) Text {
	if m == nil {
		return ""
	}
	return m.Properties[name]
}

// WithVersion returns a copy in which VersionProperty has the value, or is absent if the value is empty. m may be nil.
func (m *Metadata) WithVersion(value Text) *Metadata {
	out := MergeMetadata(m, &Metadata{Properties: map[string]Text{VersionProperty: value}})
	if value == "" {
		delete(out.Properties, VersionProperty)
	}
	return MergeMetadata(out)
}

func (m *Metadata) equalButVersion(other *Metadata) bool {
	if m == other {
		return true
	}
	var none Metadata
	m, other = cmp.Or(m, &none), cmp.Or(other, &none)
	unmatched := len(other.Properties)
	if _, ok := other.Properties[VersionProperty]; ok {
		unmatched--
	}
	for name, value := range m.Properties {
		if name == VersionProperty {
			continue
		}
		if theirs, ok := other.Properties[name]; !ok || theirs != value {
			return false
		}
		unmatched--
	}
	return unmatched == 0 && maps.EqualFunc(m.Tags, other.Tags, slices.Equal) && slices.Equal(m.Sensitive, other.Sensitive)
}

func (s *RuleSet) equal(other *RuleSet) bool {
	if s == nil || other == nil {
		return s == other
	}
	return s.EnableAt == other.EnableAt && slices.EqualFunc(s.MigrationRules, other.MigrationRules, Rule.equal) &&
		slices.EqualFunc(s.DomainRules, other.DomainRules, Rule.equal) && slices.EqualFunc(s.EncodingRules, other.EncodingRules, Rule.equal)
}

func (r Rule) equal(other Rule) bool {
	return r.Name == other.Name && r.Doc == other.Doc && r.Kind == other.Kind && r.Mode == other.Mode && r.Type == other.Type &&
		slices.Equal(r.Tags, other.Tags) && maps.Equal(r.Params, other.Params) && r.Expr == other.Expr &&
		r.OnSuccess == other.OnSuccess && r.OnFailure == other.OnFailure && r.Disabled == other.Disabled
}
