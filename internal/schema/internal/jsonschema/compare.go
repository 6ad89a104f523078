package jsonschema

import (
	"math/big"
	"strconv"

	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Compare returns the reasons why reader refuses values that writer allows. Like Confluent it goes keyword by
// keyword, so it also refuses some changes that are harmless. lenient allows a new property in an open object.
func Compare(reader, writer *Schema, lenient bool) walk.Findings {
	c := comparison{walk.NewComparison[*node](), patterns{}, lenient}
	return c.Result(c.compare(reader.root, writer.root))
}

type comparison struct {
	walk.Comparison[*node]
	patterns patterns
	lenient  bool
}

func (k kind) isCombined() bool { return k >= kindAllOf && k <= kindOneOf }

func (c *comparison) compare(r, w *node) (found walk.Findings) {
	r, w = r.target(), w.target()
	switch {
	case !c.Spend(2) || r.kind == kindAny || w.kind == kindNothing:
		return nil
	case r.kind.isCombined() || w.kind.isCombined():
		return c.Once(r, w, c.compareCombined)
	case r.kind != w.kind:
		return typeChanged(r, w)
	case r.kind <= kindString: // It has no subschemas, and is not worth the memory.
		return c.compareSameKind(r, w)
	}
	return c.Once(r, w, c.compareSameKind)
}

func typeChanged(r, w *node) (found walk.Findings) {
	found.Add("TYPE_CHANGED", "{reader} has %s here, and {writer} has %s", r, w)
	return found
}

func (c *comparison) compareCombined(r, w *node) (found walk.Findings) {
	switch {
	case !w.kind.isCombined() && len(r.parts) == 1:
		return c.compare(r.parts[0], w)
	case !r.kind.isCombined() && len(w.parts) == 1:
		return c.compare(r, w.parts[0])
	case !w.kind.isCombined():
		if r.kind == kindAllOf {
			return typeChanged(r, w)
		}
		return c.anyPair(r.parts, []*node{w}, typeChanged(r, w))
	case !r.kind.isCombined():
		if w.kind != kindAllOf {
			return typeChanged(r, w)
		}
		return c.anyPair([]*node{r}, w.parts, typeChanged(r, w))
	}

	// With one part, allOf, anyOf and oneOf mean the same.
	isWider := r.kind == w.kind || r.kind == kindAnyOf || len(w.parts) == 1 && r.kind == kindOneOf ||
		len(r.parts) == 1 && (len(w.parts) == 1 || w.kind == kindAllOf)
	switch {
	case !isWider:
		found.Add("COMBINED_TYPE_CHANGED", "{reader} has %s here, and {writer} has %s", r, w)
		return found
	case r.kind == kindAllOf && len(r.parts) > len(w.parts):
		found.Add("PRODUCT_TYPE_EXTENDED", "{reader} demands %s, which is more than %s in {writer}", r, w)
	case w.kind != kindAllOf && len(r.parts) < len(w.parts):
		found.Add("SUM_TYPE_NARROWED", "{reader} allows %s, which is less than %s in {writer}", r, w)
	}
	if unmatched := c.match(r.parts, w.parts); len(w.parts)-len(unmatched) < min(len(r.parts), len(w.parts)) {
		found.Add("COMBINED_TYPE_SUBSCHEMAS_CHANGED", "the parts of %s in {reader} do not accept the parts of %s in {writer}, one for one", r, w)
		// The part at the same place is most likely the changed one, and its reasons tell what to mend.
		if i := unmatched[0]; i < len(r.parts) && r.parts[i].target().kind == w.parts[i].target().kind {
			found.Nest("", c.compare(r.parts[i], w.parts[i]))
		}
	}
	return found
}

// anyPair returns nil if one of the readers accepts one of the writers. Otherwise it returns the reasons of a
// pair of the same kind, or else fallback.
func (c *comparison) anyPair(readers, writers []*node, fallback walk.Findings) walk.Findings {
	for _, r := range readers {
		for _, w := range writers {
			found := c.compare(r, w)
			if found == nil {
				return nil
			}
			if r.target().kind == w.target().kind {
				fallback = found
			}
		}
	}
	return fallback
}

// match gives as many writers as possible a reader of their own that accepts them, by augmenting paths. It
// returns the indexes of the other writers.
func (c *comparison) match(readers, writers []*node) (unmatched []int) {
	if !c.Spend(len(readers)) {
		return nil
	}
	// Both hold the index of a writer plus 1: the one that has the reader, and the last whose search has tried it.
	owner, tried := make([]int, len(readers)), make([]int, len(readers))
	var place func(w, search int) bool
	place = func(w, search int) bool {
		if !c.Enter() {
			return false
		}
		defer c.Leave()
		for step := range readers {
			r := (w + step) % len(readers) // Most parts keep their place, so begin there.
			if !c.Spend(1) {
				break
			}
			if tried[r] == search || c.compare(readers[r], writers[w]) != nil {
				continue
			}
			if tried[r] = search; owner[r] == 0 || place(owner[r]-1, search) {
				owner[r] = w + 1
				return true
			}
		}
		return false
	}
	for w := range writers {
		if !place(w, w+1) {
			unmatched = append(unmatched, w)
		}
	}
	return unmatched
}

func (c *comparison) compareSameKind(r, w *node) (found walk.Findings) {
	if r.constraints != nil {
		compareBounds(&found, r.lower, w.lower, 1)
		compareBounds(&found, r.upper, w.upper, -1)
		if r.constraints != noConstraints {
			c.Spend(10) // For the arithmetic.
		}
	}
	switch r.kind {
	case kindNumber:
		if r.isInteger && !w.isInteger {
			found.Add("TYPE_NARROWED", "{reader} allows only integers, and {writer} any number")
		}
		if r.multipleOf != nil && (w.multipleOf == nil || !isMultiple(w.multipleOf, r.multipleOf, &c.Budget)) {
			found.Add("MULTIPLE_OF_CHANGED", "{reader} has %s, and {writer} allows other numbers", bound{value: r.multipleOf, keyword: "multipleOf"})
		}
	case kindString:
		switch {
		case r.pattern == nil:
		case w.pattern == nil:
			found.Add("PATTERN_ADDED", "{reader} has the pattern %q, and {writer} has none", *r.pattern)
		case c.Spend(len(*r.pattern)/64) && *r.pattern != *w.pattern:
			found.Add("PATTERN_CHANGED", "{reader} has the pattern %q, and {writer} has %q", *r.pattern, *w.pattern)
		}
	case kindArray:
		c.compareArrays(&found, r, w)
	case kindObject:
		c.compareObjects(&found, r, w)
	case kindEnum:
		for _, v := range w.source.Items {
			if key := valueKey(v); !c.Spend(2+len(key)/8) || !r.values[key] {
				found.Add("ENUM_ARRAY_NARROWED", "{writer} allows the value %s, and {reader} does not", v)
				break
			}
		}
	case kindNot:
		if c.compare(w.parts[0], r.parts[0]) != nil {
			found.Add("NOT_TYPE_EXTENDED", `the "not" of {reader} excludes more than that of {writer}`)
		}
	case kindIf:
		if c.compare(r.parts[0], w.parts[0]) != nil || c.compare(w.parts[0], r.parts[0]) != nil {
			found.Add("CONDITION_CHANGED", `the "if" of {reader} differs from that of {writer}`)
		}
		found.Nest("then", c.compare(r.parts[1], w.parts[1]))
		found.Nest("else", c.compare(r.parts[2], w.parts[2]))
	case kindUnknown:
		if r.source.Text != w.source.Text {
			return typeChanged(r, w)
		}
	}
	return found
}

func isMultiple(n, of *big.Rat, budget *walk.Budget) bool {
	budget.Spend(n.Num().BitLen() + n.Denom().BitLen() + of.Num().BitLen() + of.Denom().BitLen())
	return new(big.Rat).Quo(n, of).IsInt()
}

func compareBounds(found *walk.Findings, r, w bound, sign int) {
	switch {
	case !r.narrows(w, sign):
	case w.value == nil:
		found.Add("LIMIT_ADDED", "{reader} has %s, and {writer} has no such limit", r)
	default:
		found.Add("LIMIT_NARROWED", "{reader} has %s, which allows less than %s in {writer}", r, w)
	}
}

func (c *comparison) compareArrays(found *walk.Findings, r, w *node) {
	if r.uniqueItems && !w.uniqueItems {
		found.Add("UNIQUE_ITEMS_ADDED", "{reader} demands unique items, and {writer} does not")
	}
	for i := 0; i < max(len(r.prefixItems), len(w.prefixItems)) && c.Spend(2); i++ {
		found.Nest("["+strconv.Itoa(i)+"]", c.compare(r.item(i), w.item(i)))
	}
	found.Nest("[]", c.compare(r.items, w.items))
	if r.contains != nil {
		if w.contains == nil || c.compare(r.contains, w.contains) != nil {
			found.Add("CONTAINS_NARROWED", `{reader} demands an item by "contains" that {writer} does not demand`)
		}
		compareBounds(found, r.matching[0], w.matching[0], 1)
		compareBounds(found, r.matching[1], w.matching[1], -1)
	}
}

func (n *node) item(i int) *node {
	if i < len(n.prefixItems) {
		return n.prefixItems[i]
	}
	return n.items
}

// unlisted returns the schema for a property that is not in "properties".
func (c *comparison) unlisted(n *node, name string) *node {
	for _, pattern := range n.patternProperties.names {
		if matches, _ := c.patterns.match(pattern, name, &c.Budget); matches || c.Exhausted() {
			return n.patternProperties.byName[pattern].target()
		}
	}
	return n.additional.target()
}

func (c *comparison) compareObjects(found *walk.Findings, r, w *node) {
	if !c.Spend(len(r.properties.names) + len(w.properties.names) + len(r.required) + len(w.required) + len(r.patternProperties.names)) {
		return
	}
	for _, name := range w.properties.names {
		written := w.properties.byName[name]
		if read := r.properties.byName[name]; read != nil {
			found.Nest(name, c.compare(read, written))
		} else if read = c.unlisted(r, name); read.kind != kindNothing {
			found.Nest(name, c.compare(read, written))
		} else if written.target().kind != kindNothing {
			found.AddAt(name, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", `{writer} has this property, and {reader} forbids it by "additionalProperties": false`)
		}
	}
	for _, name := range r.properties.names {
		if w.properties.byName[name] != nil {
			continue
		}
		read := r.properties.byName[name]
		if written := c.unlisted(w, name); written.kind != kindAny {
			found.Nest(name, c.compare(read, written))
		} else if read.target().kind != kindAny && !c.lenient {
			found.AddAt(name, "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", `only {reader} has this property, and {writer} allows any value under its name, `+
				`because it lacks "additionalProperties": false; compatibilityPolicy=LENIENT accepts this change`)
		}
	}

	required := make(map[string]bool, len(w.required))
	for _, name := range w.required {
		required[name] = true
	}
	for _, name := range r.required {
		if property := r.properties.byName[name]; !required[name] && (property == nil || !property.hasDefault) {
			found.AddAt(name, "REQUIRED_ATTRIBUTE_ADDED", "{reader} requires this property and has no default for it, and {writer} does not require it")
		}
	}

	switch read, written := r.additional.target(), w.additional.target(); {
	case c.compare(read, written) == nil:
	case read.kind == kindNothing:
		found.Add("ADDITIONAL_PROPERTIES_REMOVED", "{writer} allows additional properties, and {reader} does not")
	default:
		found.Add("ADDITIONAL_PROPERTIES_NARROWED", "{reader} allows fewer values for additional properties than {writer}")
	}
	// Confluent accepts a pattern that is added or removed.
	for _, pattern := range r.patternProperties.names {
		if written := w.patternProperties.byName[pattern]; written != nil {
			found.Nest(pattern, c.compare(r.patternProperties.byName[pattern], written))
		}
	}
	if c.compare(r.propertyNames, w.propertyNames) != nil {
		found.Add("PROPERTY_NAMES_NARROWED", "{reader} allows fewer names of properties than {writer}")
	}
	for _, name := range r.dependencies.names {
		if c.compare(r.dependencies.byName[name], w.dependencies.byName[name]) != nil {
			found.AddAt(name, "DEPENDENCY_EXTENDED", "if this property is there, {reader} demands more of the object than {writer}")
		}
	}
}
