package kerberos

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/pattern"
)

// Rules is a parsed sasl.kerberos.principal.to.local.rules. It is safe for concurrent use.
type Rules struct {
	defaultRealm string
	list         []rule
}

// rule is RULE:[parts:format](filter)s/pattern/replacement/g/L, or DEFAULT if parts is 0.
type rule struct {
	parts      int
	format     string            // $0 is the realm, $1 and $2 are the parts of the name.
	filter     *regexp.Regexp    // May be nil.
	replacer   *pattern.Replacer // May be nil.
	all        bool
	letterCase string
}

// ParseRules parses the items of the setting. Patterns have Go's syntax, which lacks lookaround and backreferences.
func ParseRules(items []string, defaultRealm string) (*Rules, error) {
	syntax := regexp.MustCompile(`^RULE:\[(\d+):([^\]]*)\](\([^)]*\))?(s/([^/]*)/([^/]*)/(g)?)?/?([LU])?$`)
	rules := &Rules{defaultRealm: defaultRealm}
	for _, item := range items {
		var r rule
		var err error
		if m := syntax.FindStringSubmatch(item); m != nil {
			r, err = parseRule(m)
		} else if item != "DEFAULT" {
			return nil, fmt.Errorf("%q is not DEFAULT or RULE:[n:format](filter)s/pattern/replacement/g/L", item)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", item, err)
		}
		rules.list = append(rules.list, r)
	}
	return rules, nil
}

func parseRule(m []string) (r rule, err error) {
	r = rule{format: m[2], all: m[7] != "", letterCase: m[8]}
	if r.parts, err = strconv.Atoi(m[1]); err != nil || r.parts < 1 {
		return r, fmt.Errorf("a name cannot have %s parts", m[1])
	}
	for _, reference := range regexp.MustCompile(`\$\d*`).FindAllString(r.format, -1) {
		if n, err := strconv.Atoi(reference[1:]); err != nil || n > r.parts || len(reference) > 2 {
			return r, fmt.Errorf("%s is not the realm ($0) or a part of the name", reference)
		}
	}
	if m[3] != "" {
		if r.filter, err = pattern.CompileFullMatchRegexp(m[3][1 : len(m[3])-1]); err != nil {
			return r, err
		}
	}
	if m[4] != "" {
		if r.replacer, err = pattern.NewReplacer(m[5], m[6]); err == nil && r.replacer.MissingGroup {
			err = fmt.Errorf("the replacement %s refers to a group that the pattern lacks", m[6])
		}
	}
	return r, err
}

// UserName returns the result of the first rule that applies. DEFAULT applies only to the default realm, and
// gives the first part of the name.
func (rules *Rules) UserName(p Principal) (string, error) {
	fields := append([]string{p.Realm}, p.Name...)
	// With a separator inside, a name could pass for another one.
	if len(p.Name) < 1 || len(p.Name) > 2 || slices.ContainsFunc(fields, func(s string) bool { return s == "" || strings.ContainsAny(s, "/@\r\n") }) {
		return "", fmt.Errorf("the principal %q is not NAME@REALM or NAME/HOST@REALM", p)
	}
	for _, r := range rules.list {
		switch user, ok := r.apply(fields, rules.defaultRealm); {
		case !ok:
		case user == "" || strings.ContainsAny(user, "/@"):
			return "", fmt.Errorf("sasl.kerberos.principal.to.local.rules maps %s to %q, which is not a simple name", p, user)
		default:
			return user, nil
		}
	}
	return "", fmt.Errorf("no rule of sasl.kerberos.principal.to.local.rules applies to %s", p)
}

// apply takes the realm and the parts of a name.
func (r rule) apply(fields []string, defaultRealm string) (user string, ok bool) {
	if r.parts == 0 {
		return fields[1], fields[0] == defaultRealm
	}
	var references []string
	for i, field := range fields {
		references = append(references, "$"+strconv.Itoa(i), field)
	}
	user = strings.NewReplacer(references...).Replace(r.format)
	switch {
	case r.parts != len(fields)-1, r.filter != nil && !r.filter.MatchString(user):
		return "", false
	case r.replacer != nil && r.all:
		user = r.replacer.ReplaceAll(user)
	case r.replacer != nil:
		user = r.replacer.ReplaceFirst(user)
	}
	return pattern.ChangeCase(user, r.letterCase), true
}
