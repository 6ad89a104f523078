package serde

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// FieldFilter selects records by the fields of their JSON. A record must meet all conditions, so the empty
// filter selects all records. Any goroutine may use it.
type FieldFilter []condition

type condition struct {
	part     Part
	path     string
	operator string // Empty if the field must only exist.
	text     []byte
	number   number // The text as a number, unless it was in quotes.
}

var conditionPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\s*(key:)?([^\s=!<>~"]+)(?:\s*(==?|!=|<=?|>=?|~)\s*("(?:[^"\\]|\\.)*"|[^\s"=<>~][^"]*?))??\s*(?:$|\sand\s+(\S.*)$)`)
})

// ParseFieldFilter parses conditions that are joined by "and", such as
//
//	customer.city = Prague and total >= 100 and key:id != 7
//
// A path leads through the objects of the value, or of the key if it begins with "key:". In an array, one
// element must fit, or the element whose index the path names. A path alone asks for a field that is not null.
// The operators are =, !=, <, <=, >, >= and ~ (contains). Two numbers are compared as numbers, and everything
// else as text. Text in double quotes is a JSON string, and never a number. A missing field meets no condition.
func ParseFieldFilter(text string) (filter FieldFilter, _ error) {
	for text = strings.TrimSpace(text); text != ""; {
		m := conditionPattern().FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf(`%.80q is not a condition; write it like customer.city = Prague, or total >= 100 and note ~ "a gift"`, text)
		}
		c := condition{part: Value, path: m[2], operator: m[3], text: []byte(m[4]), number: parseNumber([]byte(m[4]))}
		if m[1] != "" {
			c.part = Key
		}
		if strings.HasPrefix(m[4], `"`) {
			if !json.Valid(c.text) {
				return nil, fmt.Errorf("%.80s is not a JSON string", m[4])
			}
			c.text = unquote(c.text)
		}
		filter, text = append(filter, c), m[5]
	}
	return filter, nil
}

// Reads reports whether a condition is about this part of a record.
func (f FieldFilter) Reads(part Part) bool {
	for i := range f {
		if f[i].part == part {
			return true
		}
	}
	return false
}

// Matches reports whether a record meets all conditions. key and value may be any bytes. If they are damaged or
// truncated JSON, the fields before the damage count.
func (f FieldFilter) Matches(key, value []byte) bool {
	for i := range f {
		c, in := &f[i], value
		if c.part == Key {
			in = key
		}
		if in = skipSpace(in); len(in) == 0 || in[0] != '{' && in[0] != '[' {
			return false
		}
		if found, _ := c.search(in, c.path, 0); !found {
			return false
		}
	}
	return true
}

// maxDepth bounds the recursion in arrays of arrays.
const maxDepth = 100

// search looks for the rest of the path in the JSON value at the beginning of in. If it finds no field that
// meets the condition, it returns what follows the value. It allocates nothing, unless strings have escapes.
func (c *condition) search(in []byte, path string, depth int) (found bool, rest []byte) {
	isArray, isObject := len(in) > 0 && in[0] == '[', len(in) > 0 && in[0] == '{'
	if path == "" && (c.operator == "" || !isArray) || !isArray && !isObject || depth > maxDepth {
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
	isNull, text := string(value) == "null", unquote(value)
	switch c.operator {
	case "":
		return !isNull
	case "~":
		return !isNull && bytes.Contains(text, c.text)
	}
	// A string may hold a number too, because Protobuf and decimals are written so.
	order, isComparable := bytes.Compare(text, c.text), !isNull && value[0] != '{'
	if c.number.isValid {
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
	_ = json.Unmarshal(value, &text) // A damaged string counts as empty.
	return []byte(text)
}
