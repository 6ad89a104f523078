package avro

import (
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Compare returns the reasons why reader cannot read all data of writer, by the rules of schema resolution in
// Avro's specification. Logical types do not count.
func Compare(reader, writer *Schema) walk.Findings {
	c := comparison{walk.NewComparison[*node]()}
	var found walk.Findings
	found.Nest(reader.root.name.simple, c.compare(reader.root, writer.root))
	return c.Result(found)
}

type comparison struct{ walk.Comparison[*node] }

func (c *comparison) compare(r, w *node) (found walk.Findings) {
	switch {
	case !c.Spend(1) || promotes(r.kind, w.kind):
		return nil
	case r.kind != w.kind && r.kind != kindUnion && w.kind != kindUnion:
		found.Add("TYPE_MISMATCH", "{reader} has the type %s, which cannot read the type %s of {writer}", r, w)
		return found
	}
	return c.Once(r, w, c.compareComplex)
}

// promotes reports whether the reader's primitive type reads the writer's.
func promotes(r, w kind) bool {
	switch r {
	case kindLong, kindFloat, kindDouble:
		return w >= kindInt && w <= r
	case kindBytes, kindString:
		return w == kindBytes || w == kindString
	}
	return r == w && r.isPrimitive()
}

func (c *comparison) compareComplex(r, w *node) (found walk.Findings) {
	switch {
	case w.kind == kindUnion:
		for _, branch := range w.branches {
			found.Nest("", c.compare(r, branch))
		}
		return found
	case r.kind == kindUnion:
		return c.findBranch(r, w)
	case r.kind == kindArray || r.kind == kindMap:
		found.Nest("[]", c.compare(r.element, w.element))
		return found
	}

	if !c.namesMatch(r, w) {
		found.Add("NAME_MISMATCH", "the %s of {writer} has the name %s in {reader}; give it the other name as an alias", w, r.name)
	}
	switch r.kind {
	case kindFixed:
		if r.size != w.size {
			found.Add("FIXED_SIZE_MISMATCH", "the %s has %d bytes in {reader} and %d in {writer}", r, r.size, w.size)
		}
	case kindEnum:
		if r.enumDefault != nil || !c.Spend(len(w.symbols)) {
			break
		}
		var missing []string
		for _, symbol := range w.symbols {
			if _, ok := r.index[symbol]; !ok && len(missing) < 10 {
				missing = append(missing, symbol)
			}
		}
		if missing != nil {
			found.Add("MISSING_ENUM_SYMBOLS", "the %s of {reader} has no default, and lacks symbols of {writer}: %s", r, strings.Join(missing, ", "))
		}
	case kindRecord:
		for _, f := range r.fields {
			if !c.Spend(1 + len(f.aliases)) {
				break
			}
			found.Nest(f.name, c.compareField(f, w))
		}
	}
	return found
}

// namesMatch ignores the namespace, except in an alias.
func (c *comparison) namesMatch(r, w *node) bool {
	if r.name.simple == w.name.simple {
		return true
	}
	// For Java, an alias without a namespace does not count in a type that has one.
	return c.Spend(len(r.aliases)) && slices.Contains(r.aliases, w.name) && (w.name.space != "" || r.name.space == "")
}

// findBranch looks for a branch of the union r that reads w. If a branch of the right kind and name fails, its
// reasons say more than that no branch was found.
func (c *comparison) findBranch(r, w *node) (found walk.Findings) {
	for _, branch := range r.branches {
		if !c.Spend(1) || promotes(branch.kind, w.kind) {
			return nil
		}
		if branch.kind != w.kind || branch.kind.isNamed() && !c.namesMatch(branch, w) {
			continue
		}
		if found = c.compare(branch, w); found == nil {
			return nil
		}
	}
	if found == nil {
		found.Add("MISSING_UNION_BRANCH", "the %s of {reader} has no branch for the type %s of {writer}", r, w)
	}
	return found
}

func (c *comparison) compareField(f *field, w *node) (found walk.Findings) {
	var written *field
	for _, name := range append([]string{f.name}, f.aliases...) {
		i, ok := w.index[name]
		if !ok {
			continue
		}
		if written != nil && written != w.fields[i] {
			found.Add("AMBIGUOUS_ALIAS", "by its aliases, this field of {reader} is both %s and %s of {writer}", written.name, name)
			return found
		}
		written = w.fields[i]
	}
	if written != nil {
		return c.compare(f.typ, written.typ)
	}
	if f.defaultValue == nil {
		found.Add("READER_FIELD_MISSING_DEFAULT_VALUE", "this field has no default in {reader}, and {writer} does not have the field")
	}
	return found
}
