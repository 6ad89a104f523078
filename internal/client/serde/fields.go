package serde

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// FieldFilter selects records by the fields of their JSON. The zero value selects all records. Any goroutine may use it.
type FieldFilter struct {
	root       expression
	conditions []*condition
}

// expression judges a record by its key and value, each of which may be any bytes.
type expression func(key, value []byte) bool

type condition struct {
	part     Part
	path     string
	operator string // Empty if the field must only exist.
	text     []byte
	isQuoted bool
	number   number // The text as a number.
	// collect, if it is set, gets each value at the path, and none meets the condition.
	collect func(value []byte)
}

// IsEmpty reports whether the filter has no condition.
func (f FieldFilter) IsEmpty() bool { return f.root == nil }

// Reads reports whether a condition is about this part of a record.
func (f FieldFilter) Reads(part Part) bool {
	return slices.ContainsFunc(f.conditions, func(c *condition) bool { return c.part == part })
}

// Matches reports whether the filter selects a record. key and value may be any bytes. If they are corrupt or
// truncated JSON, the fields before the corruption count.
func (f FieldFilter) Matches(key, value []byte) bool { return f.root == nil || f.root(key, value) }

// Fields returns a filter for each field that f names, by that name. It selects the records that have the field. So a
// caller can tell a mistyped name from a search without a hit.
func (f FieldFilter) Fields() map[string]FieldFilter {
	fields := map[string]FieldFilter{}
	for _, c := range f.conditions {
		name, present := c.path, &condition{part: c.part, path: c.path, operator: isPresent}
		if c.part == Key {
			name = "key:" + name
		}
		fields[name] = FieldFilter{present.matches, []*condition{present}}
	}
	return fields
}

// isPresent is an operator that every value meets, also null and an empty array. Users cannot write it.
const isPresent = "?"

// HasFields reports whether a key or value begins as a JSON object or array does.
func HasFields(in []byte) bool {
	in = skipSpace(in)
	return len(in) > 0 && (in[0] == '{' || in[0] == '[')
}

func (c *condition) matches(key, value []byte) bool {
	if c.part == Key {
		value = key
	}
	if !HasFields(value) {
		return false
	}
	found, _ := c.search(skipSpace(value), c.path, 0)
	return found
}

// maxDepth bounds the recursion in arrays of arrays.
const maxDepth = 100

// search looks for the rest of the path in the JSON value at the beginning of in. If it finds no field that
// meets the condition, it returns what follows the value. It allocates nothing, unless strings have escapes.
func (c *condition) search(in []byte, path string, depth int) (found bool, rest []byte) {
	isArray, isObject := len(in) > 0 && in[0] == '[', len(in) > 0 && in[0] == '{'
	if path == "" && (c.operator == "" || c.operator == isPresent || !isArray) || !isArray && !isObject || depth > maxDepth {
		n := valueLen(in)
		return path == "" && n > 0 && c.isMetBy(in[:n]), in[n:]
	}
	step, afterStep, _ := strings.Cut(path, ".")
	wantedIndex := -1
	if isArray && step != "" && step[0] >= '0' && step[0] <= '9' {
		if n, err := strconv.Atoi(step); err == nil {
			wantedIndex, path = n, afterStep
		}
	}
	for index := 0; ; index++ {
		if in = skipSpace(in[1:]); len(in) == 0 { // This skips the bracket or the comma.
			return false, nil
		}
		below, isOnPath := path, wantedIndex < 0 || wantedIndex == index
		if isObject && in[0] == '"' {
			n := valueLen(in)
			below, isOnPath = cutName(path, unquote(in[:n]))
			in = skipSpace(bytes.TrimPrefix(skipSpace(in[n:]), []byte(":")))
		} else if isObject {
			isOnPath = false
		}
		if !isOnPath {
			in = in[valueLen(in):]
		} else if found, in = c.search(in, below, depth+1); found {
			return true, nil
		}
		if in = skipSpace(in); len(in) == 0 || in[0] != ',' {
			return false, in[min(1, len(in)):]
		}
	}
}

// cutName removes the name of a field from the beginning of a path. The name may contain dots.
func cutName(path string, name []byte) (rest string, ok bool) {
	n := len(name)
	if n == 0 || len(path) < n || path[:n] != string(name) || len(path) > n && path[n] != '.' {
		return "", false
	}
	return path[min(n+1, len(path)):], true
}

func (c *condition) isMetBy(value []byte) bool {
	if c.collect != nil {
		c.collect(value)
		return false
	}
	isNull, text := string(value) == "null", unquote(value)
	switch c.operator {
	case isPresent:
		return true
	case "":
		return !isNull
	case "~":
		return !isNull && bytes.Contains(text, c.text)
	}
	// A string may hold a number too, because Protobuf and decimals are written so. Only two strings are always compared as text.
	order, isComparable := bytes.Compare(text, c.text), !isNull && value[0] != '{'
	if c.number.isValid && (!c.isQuoted || value[0] != '"') {
		n := parseNumber(text)
		if isComparable = n.isValid; n.isValid {
			order = n.compare(c.number)
		}
	}
	switch c.operator {
	case "!=":
		return order != 0
	case "<":
		return isComparable && order < 0
	case "<=":
		return isComparable && order <= 0
	case ">":
		return isComparable && order > 0
	case ">=":
		return isComparable && order >= 0
	}
	return order == 0
}

// number keeps the digits of an integer, because a float64 cannot tell large ids apart.
type number struct {
	isValid bool
	float   float64
	digits  []byte // Nil unless it is an integer. Without the sign and leading zeros.
}

func parseNumber(text []byte) (n number) {
	unsigned := bytes.TrimPrefix(text, []byte("-"))
	if len(unsigned) == 0 || len(unsigned) > 100 || unsigned[0] < '0' || unsigned[0] > '9' {
		return n
	}
	var err error
	n.float, err = strconv.ParseFloat(string(text), 64)
	if n.isValid = err == nil; !bytes.ContainsAny(unsigned, ".eExX") {
		n.digits = bytes.TrimLeft(unsigned, "0")
	}
	return n
}

func (n number) compare(m number) int {
	if n.float != m.float || n.digits == nil || m.digits == nil {
		return cmp.Compare(n.float, m.float)
	}
	return cmp.Compare(n.float, 0) * cmp.Or(cmp.Compare(len(n.digits), len(m.digits)), bytes.Compare(n.digits, m.digits))
}

func skipSpace(in []byte) []byte {
	for len(in) > 0 && in[0] <= ' ' {
		in = in[1:]
	}
	return in
}

// valueLen returns the length of the JSON value at the beginning of in. It does not validate the value.
func valueLen(in []byte) int {
	depth := 0
	for i := 0; i < len(in); i++ {
		switch in[i] {
		case '"':
			for i++; i < len(in) && in[i] != '"'; i++ {
				if in[i] == '\\' {
					i++
				}
			}
			if depth == 0 {
				return min(i+1, len(in))
			}
		case '{', '[':
			depth++
		case '}', ']':
			if depth--; depth <= 0 {
				return i + 1 + depth // The bracket belongs to the value only if the value has opened it.
			}
		case ',', ' ', '\t', '\r', '\n':
			if depth == 0 {
				return i
			}
		}
	}
	return len(in)
}

// unquote returns the content of a JSON string, and any other value as it is.
func unquote(value []byte) []byte {
	if len(value) < 2 || value[0] != '"' {
		return value
	}
	if bytes.IndexByte(value, '\\') < 0 {
		return value[1 : len(value)-1]
	}
	var text string
	_ = json.Unmarshal(value, &text) // A corrupt string counts as empty.
	return []byte(text)
}
