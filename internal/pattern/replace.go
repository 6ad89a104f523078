package pattern

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Replacer replaces matches as Java's Matcher does. The rules that map certificates and Kerberos principals
// to users need that, because existing ACLs name the users that Java has computed. It is safe for concurrent use.
type Replacer struct {
	// MissingGroup is true if the replacement refers to a group that the expression lacks. Such a
	// reference is kept as text.
	MissingGroup bool

	expr     *regexp.Regexp
	afterOne *regexp.Regexp // Matches expr exactly at the second character.
	template string         // The replacement, in the syntax of package regexp.
}

// replacementToken matches an escape or a group reference in a replacement of Java.
var replacementToken = regexp.MustCompile(`\\.|\$\{\w+\}|\$\d*`)

// NewReplacer compiles an expression from the settings, which has Go's syntax, and a replacement, which has
// Java's. As in Java, $12 means group 1 followed by "2" if there is no group 12.
func NewReplacer(expr, replacement string) (_ *Replacer, err error) {
	r := new(Replacer)
	if r.expr, err = regexp.Compile(expr); err != nil {
		return nil, err
	}
	if r.afterOne, err = regexp.Compile(`\A(?s:.)(?:` + expr + `)`); err != nil {
		return nil, err
	}
	r.template = replacementToken.ReplaceAllStringFunc(replacement, r.convertToken)
	return r, nil
}

func (r *Replacer) convertToken(token string) string {
	switch {
	case token[0] == '\\':
		return strings.ReplaceAll(token[1:], "$", "$$")
	case strings.HasPrefix(token, "${") && r.expr.SubexpIndex(token[2:len(token)-1]) >= 0:
		return token
	}
	for end := len(token); end > 1; end-- {
		if n, err := strconv.Atoi(token[1:end]); err == nil && n <= r.expr.NumSubexp() {
			return fmt.Sprintf("${%d}%s", n, token[end:])
		}
	}
	r.MissingGroup = true
	return "$" + token
}

// ReplaceFirst replaces the first match.
func (r *Replacer) ReplaceFirst(text string) string {
	m := r.expr.FindStringSubmatchIndex(text)
	if m == nil {
		return text
	}
	return string(r.expr.ExpandString([]byte(text[:m[0]]), r.template, text, m)) + text[m[1]:]
}

// ReplaceAll replaces all matches. Unlike package regexp, it also replaces an empty match directly after
// another match, so ".*" matches twice.
func (r *Replacer) ReplaceAll(text string) string {
	var out []byte
	end := 0
	for _, m := range r.expr.FindAllStringSubmatchIndex(text, -1) {
		out = r.expr.ExpandString(append(out, text[end:m[0]]...), r.template, text, m)
		if end = m[1]; m[0] == end {
			continue
		}
		_, width := utf8.DecodeLastRuneInString(text[:end]) // ^ and \b look at the previous character.
		if next := r.afterOne.FindStringSubmatchIndex(text[end-width:]); next != nil && next[1] == width {
			next[0] = width
			out = r.expr.ExpandString(out, r.template, text[end-width:], next)
		}
	}
	return string(out) + text[end:]
}

// ChangeCase applies the last letter of a rule to a user name: L for lower case, U for upper case, or "".
func ChangeCase(name, letter string) string {
	switch letter {
	case "L":
		// Java keeps the dot of this I. Go alone would give a plain i, and so the name of another user.
		return strings.ToLower(strings.ReplaceAll(name, "\u0130", "i\u0307"))
	case "U":
		return strings.ToUpper(name)
	}
	return name
}
