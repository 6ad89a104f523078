package serde

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// ParseFieldFilter parses conditions such as
//
//	customer.city = Prague and (total >= 100 or not coupon) and key:id != 7
//
// A path leads through the objects of the value, or of the key if it begins with "key:". In an array, one
// element must fit, or the element whose index the path names. A path alone asks for a field that is not null.
// The operators are =, !=, <, <=, >, >= and ~ (contains). A missing field meets no condition.
//
// It also takes the spellings of SQL, jq and CEL that mean the same, and refuses all other text. A text that it
// took for a name or a value would find nothing, and the user would believe that.
func ParseFieldFilter(text string) (FieldFilter, error) {
	p := filterParser{rest: strings.TrimSpace(text)}
	if p.rest == "" {
		return FieldFilter{}, nil
	}
	root := p.alternatives(0)
	if p.rest != "" {
		p.fail("and, or, or the end; text with spaces or signs needs quotes")
	}
	if p.err != nil {
		return FieldFilter{}, p.err
	}
	return FieldFilter{root, p.conditions}, nil
}

// filterParser parses by recursive descent. After an error, the rest is empty, so that all its loops end.
type filterParser struct {
	rest       string
	conditions []*condition
	err        error
}

func (p *filterParser) fail(expected string) {
	if p.err == nil {
		where := "at the end"
		if p.rest != "" {
			where = fmt.Sprintf("at %.40q", p.rest)
		}
		p.err = fmt.Errorf(`%s, the filter needs %s. An example: customer.city = "New York" and (total >= 100 or note ~ gift)`, where, expected)
	}
	p.rest = ""
}

func (p *filterParser) skip(n int) { p.rest = strings.TrimLeftFunc(p.rest[n:], unicode.IsSpace) }

// word returns the text up to the next space or sign, without taking it.
func (p *filterParser) word() string {
	if i := strings.IndexFunc(p.rest, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune("=!<>~()&|,;\"'`", r) }); i >= 0 {
		return p.rest[:i]
	}
	return p.rest
}

// take takes a keyword in any case, or a sign. It reports whether one of them was there.
func (p *filterParser) take(keyword, sign string) bool {
	switch {
	case keyword != "" && strings.EqualFold(p.word(), keyword):
		p.skip(len(p.word()))
	case strings.HasPrefix(p.rest, sign):
		p.skip(len(sign))
	default:
		return false
	}
	return true
}

func (p *filterParser) alternatives(depth int) expression {
	return p.series("or", "||", true, func() expression {
		return p.series("and", "&&", false, func() expression { return p.operand(depth) })
	})
}

// series parses operands with one operator between them. The first operand with the decisive result decides.
func (p *filterParser) series(keyword, sign string, decisive bool, parse func() expression) expression {
	operands := []expression{parse()}
	for p.take(keyword, sign) {
		operands = append(operands, parse())
	}
	return func(key, value []byte) bool {
		for _, operand := range operands {
			if operand(key, value) == decisive {
				return decisive
			}
		}
		return !decisive
	}
}

func (p *filterParser) operand(depth int) expression {
	switch {
	case depth > maxDepth:
		p.fail("fewer parentheses")
	case p.take("not", "!"):
		inner := p.operand(depth + 1)
		return func(key, value []byte) bool { return !inner(key, value) }
	case p.take("", "("):
		inner := p.alternatives(depth + 1)
		if !p.take("", ")") {
			p.fail("a closing parenthesis")
		}
		return inner
	}
	c := p.path()
	p.conditions = append(p.conditions, c)
	for _, operator := range [][2]string{{"==", "="}, {"!=", "!="}, {"<>", "!="}, {"<=", "<="}, {">=", ">="}, {"=", "="}, {"<", "<"}, {">", ">"}, {"~", "~"}} {
		if p.take("", operator[0]) {
			c.operator = operator[1]
			p.value(c)
			break
		}
	}
	return c.matches
}

func (p *filterParser) path() *condition {
	word := p.word()
	c := &condition{part: Value, path: word}
	if path, ok := strings.CutPrefix(word, "key:"); ok {
		c.part, c.path = Key, path
	}
	c.path = regexp.MustCompile(`\[(\d+)\]`).ReplaceAllString(strings.NewReplacer("[]", "", "[*]", "").Replace(c.path), ".$1")
	c.path = strings.TrimPrefix(strings.TrimPrefix(c.path, "$."), ".")
	if slices.Contains(strings.Split(c.path, "."), "") || strings.ContainsAny(c.path, "[]{}*?%+") || strings.HasSuffix(c.path, "-") {
		p.fail("the name of a field, without quotes")
		return c
	}
	p.skip(len(word))
	return c
}

func (p *filterParser) value(c *condition) {
	quoted, word := regexp.MustCompile(`^"(?:[^"\\]|\\.)*"|^'(?:[^'\\]|'')*'`).FindString(p.rest), p.word()
	c.text, c.isQuoted = []byte(word), quoted != ""
	switch lower := strings.ToLower(word); {
	case strings.HasPrefix(quoted, "'"):
		word, c.text = quoted, []byte(strings.ReplaceAll(quoted[1:len(quoted)-1], "''", "'"))
	case c.isQuoted && json.Valid([]byte(quoted)):
		word, c.text = quoted, unquote([]byte(quoted))
	case word == "" || lower == "and" || lower == "or":
		p.fail("a value")
	case strings.IndexAny(word, "“”„‘’‚") == 0: // Word processors and phones put these in place of straight quotes.
		p.fail(`straight quotes, " or '`)
	case strings.ContainsAny(word, `[]{}*%^\`) || word[0] == '.' || word[0] == '$':
		p.fail("quotes, because it has no patterns, no lists, and no field on the right; ~ finds a part of a text")
	case lower != word && (lower == "true" || lower == "false" || lower == "null"):
		p.fail(lower + " in small letters, or quotes for a text")
	case strings.ContainsAny(c.operator, "<>") && !parseNumber(c.text).isValid && !regexp.MustCompile(`^\d{4}-\d\d`).MatchString(word):
		p.fail("a number, a date, or a text in quotes")
	}
	if c.number = parseNumber(c.text); p.err == nil {
		p.skip(len(word))
	}
}
