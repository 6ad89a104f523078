package mirrorstate

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// Pattern is a regular expression for whole names. The zero value matches nothing.
type Pattern struct{ re, except *regexp.Regexp }

// NewPattern parses a field of Choice.
func NewPattern(text string) (Pattern, error) {
	if text == "" {
		return Pattern{}, nil
	}
	if _, err := regexp.Compile(text); err != nil { // Check it without the parentheses below, which would make a)(b valid.
		return Pattern{}, err
	}
	re, err := regexp.Compile("^(?s:" + text + ")$")
	return Pattern{re: re}, err
}

// TopicPattern returns the pattern of the topics that match Topics and do not match Exclude.
func (c Choice) TopicPattern() (Pattern, error) {
	chosen, err := NewPattern(c.Topics)
	excluded, excludeErr := NewPattern(c.Exclude)
	return Pattern{chosen.re, excluded.re}, errors.Join(err, excludeErr)
}

// HasSameTopics reports whether two choices have the same patterns for topics.
func (c Choice) HasSameTopics(other Choice) bool {
	return c.Topics == other.Topics && c.Exclude == other.Exclude
}

// DescribeTopics returns the patterns for topics, quoted, for a person.
func (c Choice) DescribeTopics() string {
	if c.Exclude == "" {
		return strconv.Quote(c.Topics)
	}
	return strconv.Quote(c.Topics) + " except " + strconv.Quote(c.Exclude)
}

// Matches reports whether the pattern matches the whole name.
func (p Pattern) Matches(name string) bool {
	return p.re != nil && p.re.MatchString(name) && (p.except == nil || !p.except.MatchString(name))
}

// MatchesTopic is like Matches, but never matches a name that begins with two underscores, because those topics are internal.
func (p Pattern) MatchesTopic(name string) bool {
	return !strings.HasPrefix(name, "__") && p.Matches(name)
}
