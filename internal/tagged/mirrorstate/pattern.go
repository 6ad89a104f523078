package mirrorstate

import (
	"regexp"
	"strings"
)

// Pattern is a regular expression for whole names. The zero value matches nothing.
type Pattern struct{ re *regexp.Regexp }

// NewPattern parses a field of Choice.
func NewPattern(text string) (Pattern, error) {
	if text == "" {
		return Pattern{}, nil
	}
	if _, err := regexp.Compile(text); err != nil { // Alone first, because a)(b would pass in brackets.
		return Pattern{}, err
	}
	re, err := regexp.Compile("^(?s:" + text + ")$")
	return Pattern{re}, err
}

// Matches reports whether a group has been chosen.
func (p Pattern) Matches(name string) bool { return p.re != nil && p.re.MatchString(name) }

// MatchesTopic reports whether a topic has been chosen. Each cluster needs its own topics that begin with two underscores.
func (p Pattern) MatchesTopic(name string) bool {
	return !strings.HasPrefix(name, "__") && p.Matches(name)
}
