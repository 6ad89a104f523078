// Package certs maps client certificates to user names as Kafka does (principal.go, name.go), and
// generates certificates for brokers that have none (authority.go).
//
// This package does not read keystores; package protocol/keystore does that.
package certs

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// PrincipalMappingRules is a parsed ssl.principal.mapping.rules (KIP-371).
type PrincipalMappingRules []principalMappingRule

// principalMappingRule is one rule of the form RULE:pattern/replacement/[LU]. The zero value stands for the
// rule DEFAULT.
type principalMappingRule struct {
	pattern, whole *regexp.Regexp // whole is pattern, anchored at both ends.
	template       string         // The replacement, in the syntax of package regexp.
	letterCase     string         // L, U or empty.
}

var (
	// ruleSyntax matches the next rule in a list. The list cannot simply be split at commas, because
	// a pattern may contain a comma.
	ruleSyntax = regexp.MustCompile(`^(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)`)
	// replacementToken matches an escape or a group reference in a Java regex replacement string.
	replacementToken = regexp.MustCompile(`\\.|\$\{\w+\}|\$\d*`)
)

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
			if r.pattern, err = regexp.Compile(m[2]); err != nil {
				return nil, err
			}
			if r.whole, err = regexp.Compile(`^(?:` + m[2] + `)$`); err != nil {
				return nil, err
			}
			r.template, r.letterCase = javaReplacementToGoTemplate(m[3], r.pattern.NumSubexp()), m[4]
		}
		rules = append(rules, r)
	}
}

// javaReplacementToGoTemplate converts a Java regex replacement string to a template for package
// regexp. As in Java, $12 means group 1 followed by "2" if there is no group 12. As in Kafka, a
// reference to a group that does not exist is kept as literal text.
func javaReplacementToGoTemplate(replacement string, groups int) string {
	return replacementToken.ReplaceAllStringFunc(replacement, func(token string) string {
		switch {
		case token[0] == '\\':
			return strings.ReplaceAll(token[1:], "$", "$$")
		case strings.HasPrefix(token, "${"):
			return token
		}
		for end := len(token); end > 1; end-- {
			if n, err := strconv.Atoi(token[1:end]); err == nil && n <= groups {
				return fmt.Sprintf("${%d}%s", n, token[end:])
			}
		}
		return "$" + token
	})
}

// UserName maps a distinguished name to a user name. It uses the first rule that matches the whole
// distinguished name.
func (rules PrincipalMappingRules) UserName(distinguishedName string) (string, error) {
	for _, r := range rules {
		if r.pattern == nil {
			return distinguishedName, nil
		}
		if !r.whole.MatchString(distinguishedName) {
			continue
		}
		name := r.pattern.ReplaceAllString(distinguishedName, r.template)
		switch r.letterCase {
		case "L":
			name = strings.ToLower(name)
		case "U":
			name = strings.ToUpper(name)
		}
		return name, nil
	}
	return "", fmt.Errorf("no rule of ssl.principal.mapping.rules matches the certificate of %q", distinguishedName)
}
