// Package certs maps client certificates to user names as Kafka does (principal.go, name.go), and
// generates certificates for brokers that have none (authority.go).
//
// This package does not read keystores; package internal/auth/keystore does that.
package certs

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/moldau-broker/moldau/internal/pattern"
)

// PrincipalMappingRules is a parsed ssl.principal.mapping.rules (KIP-371).
type PrincipalMappingRules []principalMappingRule

// principalMappingRule is one rule of the form RULE:pattern/replacement/[LU]. The zero value stands for the
// rule DEFAULT.
type principalMappingRule struct {
	whole      *regexp.Regexp // The pattern, anchored at both ends.
	replacer   *pattern.Replacer
	letterCase string // L, U or empty.
}

// ruleSyntax matches the next rule in a list. The list cannot simply be split at commas, because
// a pattern may contain a comma.
var ruleSyntax = regexp.MustCompile(`^(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)`)

// ParsePrincipalMappingRules parses a list of rules. Patterns have Go's syntax, which lacks lookaround and
// backreferences.
func ParsePrincipalMappingRules(text string) (PrincipalMappingRules, error) {
	var rules PrincipalMappingRules
	for {
		if text = strings.TrimLeft(text, ", \t\r\n"); text == "" {
			return rules, nil
		}
		m := ruleSyntax.FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf("%q does not begin with DEFAULT or RULE:pattern/replacement/[LU]", text)
		}
		text = text[len(m[0]):]
		var r principalMappingRule
		if m[1] == "" {
			var err error
			if r.replacer, err = pattern.NewReplacer(m[2], m[3]); err != nil {
				return nil, err
			}
			if r.whole, err = regexp.Compile(`^(?:` + m[2] + `)$`); err != nil {
				return nil, err
			}
			r.letterCase = m[4]
		}
		rules = append(rules, r)
	}
}

// UserName maps a distinguished name to a user name. It uses the first rule that matches the whole
// distinguished name.
func (rules PrincipalMappingRules) UserName(distinguishedName string) (string, error) {
	for _, r := range rules {
		if r.whole == nil {
			return distinguishedName, nil
		}
		if !r.whole.MatchString(distinguishedName) {
			continue
		}
		return pattern.ChangeCase(r.replacer.ReplaceAll(distinguishedName), r.letterCase), nil
	}
	return "", fmt.Errorf("no rule of ssl.principal.mapping.rules matches the certificate of %q", distinguishedName)
}
