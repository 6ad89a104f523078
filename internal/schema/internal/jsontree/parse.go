// Package jsontree holds JSON as a tree that keeps the order of keys and the digits of numbers, which
// encoding/json loses and the stored text of a schema needs. It prints as Java's Jackson does, because the guid
// of a schema is a hash of that text.
package jsontree

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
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
	// An escape of half a surrogate pair counts as invalid UTF-8, and becomes U+FFFD.
	p := parser{Decoder: jsontext.NewDecoder(bytes.NewBufferString(strings.ToValidUTF8(text, "\uFFFD")),
		jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))}
	return p.value()
}

// parser builds a tree from tokens.
type parser struct {
	*jsontext.Decoder
	values int
}

// kindOfToken has the kind of the value that a token begins.
var kindOfToken = [...]Kind{'n': Null, 't': Bool, 'f': Bool, '0': Number, '"': String, '[': Array, '{': Object}

func (p *parser) value() (*Value, error) {
	if p.values++; p.values > maxValues {
		return nil, fmt.Errorf("the JSON has more than %d values", maxValues)
	}
	token, err := p.ReadToken()
	if err != nil {
		return nil, err
	}
	v := New(kindOfToken[token.Kind()], "")
	if v.kind < Array {
		v.Text = token.String()
		return v, nil
	}
	if p.StackDepth() > MaxDepth {
		return nil, fmt.Errorf("the JSON is nested more than %d levels deep", MaxDepth)
	}
	for p.PeekKind() != ']' && p.PeekKind() != '}' {
		var key string
		if v.kind == Object {
			if token, err = p.ReadToken(); err != nil {
				return nil, err
			}
			key = token.String()
		}
		item, err := p.value()
		if err != nil {
			return nil, err
		}
		if v.kind == Object {
			v.Set(key, item)
		} else {
			v.Items = append(v.Items, item)
		}
	}
	_, err = p.ReadToken()
	return v, err
}
