package jsonschema

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Validate checks a value whose JSON has size bytes, by the specification of the schema's draft. It does not check
// format, and patterns that Go cannot compile.
//
// It reads the JSON of the schema, because the nodes have Confluent's view, which knows no dynamic references.
// This file has the keywords that apply subschemas, and assert.go has the others.
func (s *Schema) Validate(v *jsontree.Value, size int) error {
	c := validator{
		Budget: walk.ForRecord(size), documents: s.documents, scopes: []*resource{s.documents.resourceOf[s.tree]},
		patterns: patterns{}, enums: map[*jsontree.Value]map[string]bool{}, targets: map[*jsontree.Value]target{},
	}
	err := c.check(s.tree, v, nil)
	if c.Exhausted() {
		return walk.ErrBudget
	}
	return cmp.Or(c.unknownRef, err)
}

type validator struct {
	walk.Budget
	documents *documents
	// scopes are the resources that were entered on the way to the current schema, the outermost first.
	scopes     []*resource
	unknownRef error // It counts also inside "not".

	patterns patterns
	enums    map[*jsontree.Value]map[string]bool // By the keyword's value.
	targets  map[*jsontree.Value]target          // By the string of a reference.
}

// evaluated marks the items or properties of a value that a subschema has applied to, by their index. It is nil
// if no unevaluatedItems or unevaluatedProperties asks for that.
type evaluated []bool

func (e evaluated) mark(i int) {
	if e != nil {
		e[i] = true
	}
}

func (c *validator) scope() *resource { return c.scopes[len(c.scopes)-1] }

// get returns the value of a keyword that counts in the current dialect, or nil.
func (c *validator) get(schema *jsontree.Value, keyword string) *jsontree.Value {
	if !c.scope().has(keyword) {
		return nil
	}
	return schema.Get(keyword)
}

// check applies a schema, which may be nil. Only if the value fits does it add to seen.
func (c *validator) check(schema, v *jsontree.Value, seen evaluated) error {
	return c.checkAt(target{schema, c.documents.ownerOf(schema, c.scope())}, v, seen)
}

func (c *validator) checkAt(t target, v *jsontree.Value, seen evaluated) error {
	schema := t.schema
	switch {
	case !c.Spend(1 + len(v.Text)/64):
		return walk.ErrBudget
	case isFalse(schema):
		return walk.Errorf("the schema allows no value here")
	case !schema.Is(jsontree.Object):
		return nil
	case !c.Spend(len(schema.Keys)) || !c.Enter():
		return walk.ErrBudget
	}
	defer c.Leave()
	if t.in != c.scope() {
		c.scopes = append(c.scopes, t.in)
		defer func() { c.scopes = c.scopes[:len(c.scopes)-1] }()
	}
	if ref := schema.Get("$ref"); ref.Is(jsontree.String) && t.in.draft <= 7 { // It hides the keywords beside it.
		return c.checkRef("$ref", ref, v, seen)
	}
	rest := c.get(schema, "unevaluatedItems")
	if !v.Is(jsontree.Array) {
		rest = c.get(schema, "unevaluatedProperties")
	}
	var own evaluated
	if (seen != nil || rest != nil) && c.Spend(len(v.Items)) {
		own = make(evaluated, len(v.Items))
	}
	for i, keyword := range schema.Keys {
		if t.in.has(keyword) {
			if err := c.apply(schema, keyword, schema.Items[i], v, own); err != nil {
				return err
			}
		}
	}
	if err := c.checkMembers(schema, v, own); err != nil {
		return err
	}
	for i, isEvaluated := range own {
		if !isEvaluated && rest != nil {
			if err := c.checkOtherMember(rest, v, i); err != nil {
				return err
			}
		}
		if isEvaluated || rest != nil {
			seen.mark(i)
		}
	}
	return nil
}

func isFalse(schema *jsontree.Value) bool { return schema.Is(jsontree.Bool) && schema.Text == "false" }

// apply checks one keyword of a schema. arg is its value.
func (c *validator) apply(schema *jsontree.Value, keyword string, arg, v *jsontree.Value, seen evaluated) error {
	switch keyword {
	case "$ref", "$dynamicRef", "$recursiveRef":
		return c.checkRef(keyword, arg, v, seen)
	case "allOf":
		for _, part := range arg.Items {
			if err := c.check(part, v, seen); err != nil {
				return err
			}
		}
		return nil
	case "anyOf", "oneOf":
		return c.checkChoice(keyword, arg.Items, v, seen)
	case "not":
		if c.check(arg, v, nil) == nil {
			return walk.Errorf(`%s is excluded by "not"`, v)
		}
		return nil
	case "if":
		if c.check(arg, v, seen) == nil {
			return c.check(schema.Get("then"), v, seen)
		}
		return c.check(schema.Get("else"), v, seen)
	case "dependencies", "dependentSchemas", "dependentRequired":
		return c.checkDependencies(arg, v, seen)
	case "contains":
		return c.checkContains(schema, v, seen)
	}
	return c.assert(schema, keyword, arg, v)
}

func (c *validator) checkRef(keyword string, ref, v *jsontree.Value, seen evaluated) error {
	if !ref.Is(jsontree.String) {
		return nil
	}
	c.Spend(len(ref.Text) / 64)
	t, known := c.targets[ref]
	if !known {
		if t = c.documents.follow(ref.Text, c.scope(), &c.Budget); t.schema == nil {
			t = metaschemas().follow(ref.Text, c.scope(), &c.Budget)
		}
		c.targets[ref] = t
	}
	if t.schema == nil {
		c.unknownRef = walk.Errorf("the value cannot be checked, because the $ref %s is not in the schema or its references", ref)
		return c.unknownRef
	}
	// A dynamic reference that finds a dynamic anchor goes to the outermost anchor of that name instead.
	if _, anchor, _ := strings.Cut(ref.Text, "#"); keyword != "$ref" && t.in.dynamicAnchors[anchor] == t.schema {
		c.Spend(len(c.scopes) * (1 + len(anchor)/64))
		if i := slices.IndexFunc(c.scopes, func(r *resource) bool { return r.dynamicAnchors[anchor] != nil }); i >= 0 {
			t = target{c.scopes[i].dynamicAnchors[anchor], c.scopes[i]}
		}
	}
	return c.checkAt(t, v, seen)
}

func (c *validator) checkChoice(keyword string, parts []*jsontree.Value, v *jsontree.Value, seen evaluated) error {
	var telling []error // From the parts that have the type of the value.
	passed := 0
	for _, part := range parts {
		switch err := c.check(part, v, seen); {
		case c.Exhausted():
			return walk.ErrBudget
		case err == nil && keyword == "anyOf" && seen == nil:
			return nil
		case err == nil:
			passed++
		case part.Get("type") == nil || c.assertType(part.Get("type"), v) == nil:
			telling = append(telling, err)
		}
	}
	switch {
	case passed == 1 || passed > 1 && keyword == "anyOf":
		return nil
	case passed > 1:
		return walk.Errorf("%s fits %d parts of a oneOf, and must fit exactly one", v, passed)
	case len(telling) == 1:
		return telling[0]
	}
	return walk.Errorf("%s fits no part of %s", v, keyword)
}

func (c *validator) checkDependencies(byName, v *jsontree.Value, seen evaluated) (err error) {
	for _, name := range v.Keys {
		c.Spend(1 + len(name)/64)
		if dependency := byName.Get(name); dependency.Is(jsontree.Array) {
			err = c.assertRequired(dependency, v)
		} else {
			err = c.check(dependency, v, seen)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *validator) checkContains(schema, v *jsontree.Value, seen evaluated) error {
	if !v.Is(jsontree.Array) {
		return nil
	}
	count := 0
	for i, item := range v.Items {
		if c.check(schema.Get("contains"), item, nil) != nil {
			continue
		}
		if count++; c.scope().draft == 2020 {
			seen.mark(i)
		}
	}
	const what = `the number of items that fit "contains"`
	least := cmp.Or(c.get(schema, "minContains"), jsontree.New(jsontree.Number, "1"))
	return cmp.Or(c.assertCount(what, count, "minContains", least), c.assertCount(what, count, "maxContains", c.get(schema, "maxContains")))
}

// checkMembers applies the subschemas for the items of an array, or for the properties of an object.
func (c *validator) checkMembers(schema, v *jsontree.Value, seen evaluated) error {
	if v.Is(jsontree.Object) {
		return c.checkProperties(schema, v, seen)
	}
	prefix, others := c.get(schema, "prefixItems"), schema.Get("items")
	if others.Is(jsontree.Array) { // Before draft 2020-12.
		prefix, others = others, schema.Get("additionalItems")
	}
	for i, item := range v.Items {
		own := others
		if prefix != nil && i < len(prefix.Items) {
			own = prefix.Items[i]
		}
		if own == nil {
			break
		}
		if err := c.check(own, item, nil); err != nil {
			return walk.InItem(i, err)
		}
		seen.mark(i)
	}
	return nil
}

func (c *validator) checkProperties(schema, v *jsontree.Value, seen evaluated) error {
	names, listed, others := c.get(schema, "propertyNames"), schema.Get("properties"), schema.Get("additionalProperties")
	byPattern := cmp.Or(schema.Get("patternProperties"), &jsontree.Value{})
	for i, name := range v.Keys {
		own := listed.Get(name)
		err := cmp.Or(c.check(names, jsontree.New(jsontree.String, name), nil), c.check(own, v.Items[i], nil))
		isListed := own != nil
		for j := 0; j < len(byPattern.Keys) && err == nil; j++ {
			matches, known := c.patterns.match(byPattern.Keys[j], name, &c.Budget)
			if isListed = isListed || matches || !known; matches || c.Exhausted() {
				err = c.check(byPattern.Items[j], v.Items[i], nil)
			}
		}
		if err != nil {
			return walk.In(name, err)
		}
		if !isListed && others != nil {
			if err := c.checkOtherMember(others, v, i); err != nil {
				return err
			}
		}
		if isListed || others != nil {
			seen.mark(i)
		}
	}
	return nil
}

// checkOtherMember applies the schema for the members that no other keyword names to the member i of a value.
func (c *validator) checkOtherMember(schema, v *jsontree.Value, i int) error {
	switch {
	case v.Is(jsontree.Array):
		return walk.InItem(i, c.check(schema, v.Items[i], nil))
	case isFalse(schema):
		return walk.In(v.Keys[i], walk.Errorf("the schema does not have this property, and allows no others"))
	}
	return walk.In(v.Keys[i], c.check(schema, v.Items[i], nil))
}
