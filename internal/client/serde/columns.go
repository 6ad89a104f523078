package serde

import (
	"fmt"
	"strings"
)

// Column is a field of records that a list shows by itself.
type Column struct {
	Name  string
	field condition
}

// ParseColumns parses paths as a FieldFilter has them, with commas between them.
func ParseColumns(text string) (columns []Column, _ error) {
	for name := range strings.SplitSeq(text, ",") {
		if name = strings.TrimSpace(name); name == "" {
			continue
		}
		f, err := ParseFieldFilter(name)
		if err != nil || len(f.conditions) != 1 || f.conditions[0].operator != "" {
			return nil, fmt.Errorf("%q is not the path of a field; write them as in customer.city, total", name)
		}
		columns = append(columns, Column{name, *f.conditions[0]})
	}
	return columns, nil
}

// Values returns what a record has at the column's path: a string's content, or else JSON. A path through an array gives
// a value for each element.
func (c Column) Values(key, value []byte) (values []string) {
	c.field.operator, c.field.collect = isPresent, func(v []byte) { values = append(values, string(unquote(v))) }
	c.field.matches(key, value)
	return values
}
