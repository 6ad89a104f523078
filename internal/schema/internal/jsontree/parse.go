// Package jsontree holds JSON as a tree that keeps the order of keys and the digits of numbers, which
// encoding/json loses and the stored text of a schema needs. It prints as Java's Jackson does, because the guid
// of a schema is a hash of that text.
package jsontree

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
)

// MaxDepth is the depth to which arrays and objects may nest. Jackson has the same limit.
const MaxDepth = 1000

// maxValues bounds the memory of a tree at about 50 MB.
const maxValues = 500_000

// Kind is the type of a JSON value.
type Kind uint8

// The kinds. Missing is the kind of a nil *Value.
const (
	Missing Kind = iota
	Null
	Bool
	Number
	String
	Array
	Object
)

// String names the kind for a sentence.
func (k Kind) String() string {
	return [...]string{"nothing", "null", "a boolean", "a number", "a string", "an array", "an object"}[k]
}

// Value is a JSON value. Its methods accept nil, which stands for a missing value.
type Value struct {
	kind  Kind
	Text  string   // The content of a string, or the literal of null, a boolean or a number.
	Items []*Value // The elements of an array, or the values of an object.
	Keys  []string // The keys of an object, each once, in the order of Items.
	index map[string]int
}

// New returns a value of the kind. text is the field Text.
func New(kind Kind, text string) *Value { return &Value{kind: kind, Text: text} }

// Kind returns the type of the value.
func (v *Value) Kind() Kind {
	if v == nil {
		return Missing
	}
	return v.kind
}

// Is reports whether the value has the kind.
func (v *Value) Is(kind Kind) bool { return v.Kind() == kind }

// IsInteger reports whether the value is a number without a point and an exponent.
func (v *Value) IsInteger() bool { return v.Is(Number) && !strings.ContainsAny(v.Text, ".eE") }

// Get returns the value of a key, or nil if there is none or v is not an object.
func (v *Value) Get(key string) *Value {
	if i := v.find(key); i >= 0 {
		return v.Items[i]
	}
	return nil
}

// GetString returns the value of a key if it is a string.
func (v *Value) GetString(key string) (text string, ok bool) {
	if s := v.Get(key); s.Is(String) {
		return s.Text, true
	}
	return "", false
}

func (v *Value) find(key string) int {
	if v == nil {
		return -1
	}
	if v.index != nil {
		return v.index[key] - 1
	}
	for i, k := range v.Keys {
		if k == key {
			return i
		}
	}
	return -1
}

// Set sets a key of an object. A key that is set again keeps its place.
func (v *Value) Set(key string, item *Value) {
	if i := v.find(key); i >= 0 {
		v.Items[i] = item
		return
	}
	v.Keys, v.Items = append(v.Keys, key), append(v.Items, item)
	if v.index != nil {
		v.index[key] = len(v.Keys)
	} else if len(v.Keys) > 16 {
		v.index = map[string]int{}
		for i, k := range v.Keys {
			v.index[k] = i + 1
		}
	}
}

// ParseNumber returns the exact value of a JSON number. It returns nil for other text, and for a number of more
// than 1,000 digits, such as 1e999999999, whose value would fill the memory.
func ParseNumber(text string) *big.Rat {
	const maxDigits = 1000
	if len(text) > maxDigits || !json.Valid([]byte(text)) {
		return nil
	}
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		if exp, err := strconv.Atoi(text[i+1:]); err != nil || exp > maxDigits || exp < -maxDigits {
			return nil
		}
	}
	r, _ := new(big.Rat).SetString(text)
	return r
}

// Parse parses one JSON value. If an object has a key twice, the last value counts.
func Parse(text string) (*Value, error) {
	if err := json.Unmarshal([]byte(text), new(json.RawMessage)); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			before := text[:min(int(syntax.Offset), len(text))]
			return nil, fmt.Errorf("not valid JSON at line %d, column %d: %w",
				strings.Count(before, "\n")+1, len(before)-strings.LastIndexByte(before, '\n')-1, err)
		}
		return nil, fmt.Errorf("not valid JSON: %w", err)
	}
	p := parser{rest: strings.ToValidUTF8(text, "\uFFFD")}
	return p.value(0)
}

// parser reads text that is known to be valid JSON.
type parser struct {
	rest   string
	values int
}

// peek skips spaces and separators, and returns the next byte.
func (p *parser) peek() byte {
	p.rest = strings.TrimLeft(p.rest, " \t\r\n,:")
	return p.rest[0]
}

func (p *parser) value(depth int) (*Value, error) {
	if p.values++; p.values > maxValues {
		return nil, fmt.Errorf("the JSON has more than %d values", maxValues)
	}
	kind := Number
	switch p.peek() {
	case '"':
		return New(String, p.string()), nil
	case '[':
		return p.container(Array, ']', depth)
	case '{':
		return p.container(Object, '}', depth)
	case 'n':
		kind = Null
	case 't', 'f':
		kind = Bool
	}
	end := strings.IndexAny(p.rest, " \t\r\n,]}")
	if end < 0 {
		end = len(p.rest)
	}
	v := New(kind, p.rest[:end])
	p.rest = p.rest[end:]
	return v, nil
}

func (p *parser) container(kind Kind, closer byte, depth int) (*Value, error) {
	if depth == MaxDepth {
		return nil, fmt.Errorf("the JSON is nested more than %d levels deep", MaxDepth)
	}
	v := New(kind, "")
	for p.rest = p.rest[1:]; p.peek() != closer; {
		var key string
		if kind == Object {
			key = p.string()
		}
		item, err := p.value(depth + 1)
		if err != nil {
			return nil, err
		}
		if kind == Object {
			v.Set(key, item)
		} else {
			v.Items = append(v.Items, item)
		}
	}
	p.rest = p.rest[1:]
	return v, nil
}

func (p *parser) string() string {
	end, escaped := 1, false
	for ; p.rest[end] != '"'; end++ {
		if p.rest[end] == '\\' {
			end++
			escaped = true
		}
	}
	text := p.rest[1:end]
	if escaped {
		_ = json.Unmarshal([]byte(p.rest[:end+1]), &text) // The text is valid.
	}
	p.rest = p.rest[end+1:]
	return text
}
