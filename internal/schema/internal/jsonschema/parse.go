package jsonschema

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Parser parses a schema after the schemas that it refers to. It is for one goroutine and one schema.
type Parser struct {
	*documents
	references []reference
	budget     walk.Budget

	nodes map[*jsontree.Value]*node
	// queue has the nodes that are still empty. A queue, unlike recursion, has room for any chain of references.
	queue []*reader
	refs  []*node
}

type reference struct {
	tree  *jsontree.Value
	names []string
}

// NewParser returns a parser that knows no schemas.
func NewParser() *Parser {
	return &Parser{documents: newDocuments(), nodes: map[*jsontree.Value]*node{}, budget: walk.ForSchema()}
}

// AddReference adds a stored schema. names are the URLs under which a $ref finds it; there is at least one.
func (p *Parser) AddReference(text string, names []string) error {
	tree, err := jsontree.Parse(text)
	if err == nil {
		p.references = append(p.references, reference{tree, names})
	}
	return err
}

// addDocuments returns the resource of the schema itself. A reference without $schema has the draft of that schema.
func (p *Parser) addDocuments(tree *jsontree.Value, strict bool) *resource {
	fallback := p.dialectOf(tree, dialect{draft: 7})
	for _, ref := range p.references {
		r := p.add(ref.tree, ref.names[0], fallback, false, &p.budget)
		for _, name := range ref.names {
			name = strings.TrimSuffix(name, "#")
			p.resources[name], p.resources[resolveURL(&url.URL{}, name).String()] = r, r
		}
	}
	return p.add(tree, "", fallback, strict, &p.budget)
}

// Parse parses the schema itself. Unless strict is set, it ignores a keyword with a wrong value, and keeps a $ref
// that leads nowhere. A definition that no $ref names is not read.
func (p *Parser) Parse(text string, strict bool) (*Schema, error) {
	tree, err := jsontree.Parse(text)
	if err != nil {
		return nil, err
	}
	top := &reader{Parser: p, in: p.addDocuments(tree, strict)}
	s := &Schema{tree: tree, documents: p.documents, root: top.subschema("", tree)}
	err = top.err
	for i := 0; i < len(p.queue) && err == nil; i++ { // The queue grows.
		r := p.queue[i]
		if *r.node = *r.read(); !p.budget.Spend(20) {
			return nil, errors.New("the schema has too many parts")
		}
		r.node.hasDefault = r.value.Get("default") != nil
		if r.node.kind == kindRef {
			p.refs = append(p.refs, r.node)
		}
		err = r.err
	}
	if err == nil {
		err = p.shortenChains(strict)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// shortenChains lets each $ref point to a node that is not a $ref.
func (p *Parser) shortenChains(strict bool) error {
	for _, ref := range p.refs {
		var chain []*node
		end := ref
		for ; end.kind == kindRef; end = end.parts[0] {
			chain = append(chain, end)
			if len(chain) > len(p.refs) {
				if strict {
					return walk.Errorf("the $ref %s leads in a circle, and never to a schema", ref.source)
				}
				end = &node{kind: kindUnknown, source: ref.source}
				break
			}
		}
		for _, link := range slices.Backward(chain) {
			link.hasDefault = link.hasDefault || link.parts[0].hasDefault
			link.parts = []*node{end}
		}
		if !p.budget.Spend(len(chain)) {
			return errors.New("the schema has too many references that lead in a circle")
		}
	}
	return nil
}

// reader fills one node from its object.
type reader struct {
	*Parser
	node   *node
	value  *jsontree.Value
	in     *resource
	parent *reader
	step   string // From the parent.
	err    error
}

// fail records a fault of the schema, if the schema is new.
func (r *reader) fail(format string, args ...any) {
	if r.err == nil && r.in.strict {
		r.err = walk.Errorf(format, args...)
		for at := r; at != nil; at = at.parent {
			if at.step != "" {
				r.err = walk.In(at.step, r.err)
			}
		}
	}
}

// subschema returns the node for a value, which may be filled later. It returns nil for nil.
func (r *reader) subschema(step string, v *jsontree.Value) *node {
	switch {
	case v == nil:
		return nil
	case v.Is(jsontree.Bool) && v.Text == "false":
		return &node{kind: kindNothing}
	case !v.Is(jsontree.Object):
		if !v.Is(jsontree.Bool) {
			r.fail("want a schema, which is an object or a boolean, not %s at %q", v, step)
		}
		return anything
	case r.nodes[v] == nil:
		next := &reader{Parser: r.Parser, node: &node{}, value: v, in: r.resourceOf[v], parent: r, step: step}
		if next.in == nil { // A $ref points into a default or the like.
			next.in = r.in
		}
		r.nodes[v], r.queue = next.node, append(r.queue, next)
	}
	return r.nodes[v]
}

func (r *reader) child(keyword string) *node { return r.subschema(keyword, r.value.Get(keyword)) }

// get returns the value of a keyword if it has the kind.
func (r *reader) get(keyword string, want jsontree.Kind) *jsontree.Value {
	v := r.value.Get(keyword)
	if v != nil && !v.Is(want) {
		r.fail("%q must be %s, not %s", keyword, want, v)
		return nil
	}
	return v
}

func (r *reader) children(keyword string) (nodes []*node) {
	if list := r.get(keyword, jsontree.Array); list != nil {
		for _, item := range list.Items {
			nodes = append(nodes, r.subschema(keyword, item))
		}
	}
	return nodes
}

func (r *reader) namedChildren(keyword string, into *namedNodes) {
	object := r.get(keyword, jsontree.Object)
	if object == nil {
		return
	}
	for i, name := range object.Keys {
		if v := object.Items[i]; v.Is(jsontree.Array) && strings.HasPrefix(keyword, "dependen") {
			into.add(name, &node{kind: kindObject, untyped: true, constraints: &constraints{required: r.strings(keyword, v)}})
		} else {
			into.add(name, r.subschema(name, v))
		}
	}
}

func (r *reader) strings(keyword string, list *jsontree.Value) (texts []string) {
	if list == nil {
		return nil
	}
	for _, item := range list.Items {
		if item.Is(jsontree.String) {
			texts = append(texts, item.Text)
		} else {
			r.fail("%q must list strings, not %s", keyword, item)
		}
	}
	return texts
}

func (r *reader) read() *node {
	var parts []*node
	for _, keyword := range [...]string{"$ref", "$dynamicRef", "$recursiveRef"} {
		if ref := r.get(keyword, jsontree.String); ref != nil {
			if parts = append(parts, r.readRef(ref)); r.in.draft <= 7 {
				return parts[0]
			}
		}
	}
	if list := r.get("enum", jsontree.Array); list != nil {
		parts = append(parts, r.readEnum(list))
	}
	if v := r.value.Get("const"); v != nil {
		list := jsontree.New(jsontree.Array, "")
		list.Items = append(list.Items, v)
		parts = append(parts, r.readEnum(list))
	}
	for k := kindAllOf; k <= kindOneOf; k++ {
		if list := r.children(kindNames[k]); list != nil {
			parts = append(parts, &node{kind: k, parts: list})
		}
	}
	if not := r.child("not"); not != nil {
		parts = append(parts, &node{kind: kindNot, parts: []*node{not}})
	}
	if condition := r.child("if"); condition != nil {
		parts = append(parts, &node{kind: kindIf, parts: []*node{condition, r.child("then"), r.child("else")}})
	}
	switch parts = append(parts, r.readTypes()...); len(parts) {
	case 0:
		return anything
	case 1:
		return parts[0]
	}
	return &node{kind: kindAllOf, parts: parts}
}

func (r *reader) readRef(ref *jsontree.Value) *node {
	to := r.follow(ref.Text, r.in, &r.budget).schema
	if address, _, _ := strings.Cut(ref.Text, "#"); to == nil && strings.HasSuffix(address, "/schema") && resolveURL(r.in.url, address).Host == "json-schema.org" {
		to = jsontree.New(jsontree.Bool, "true") // A comparison does not look into the schema of schemas.
	}
	if to == nil {
		r.fail("the $ref %q is not in this schema or its references; the registry fetches nothing, so register that schema and list it in the references", ref.Text)
		return &node{kind: kindUnknown, source: ref}
	}
	n := &node{kind: kindRef, source: ref, parts: []*node{r.subschema("$ref", to)}}
	r.refs = append(r.refs, n)
	return n
}

func (r *reader) readEnum(list *jsontree.Value) *node {
	n := &node{kind: kindEnum, source: list, values: map[string]bool{}}
	for _, item := range list.Items {
		key := valueKey(item)
		if n.values[key] = true; !r.budget.Spend(1 + len(key)/8) {
			break
		}
	}
	return n
}

// typeKeywords has the keywords that apply to each type.
var typeKeywords = [...][]string{
	kindNumber: {"minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"},
	kindString: {"minLength", "maxLength", "pattern", "format"},
	kindArray:  {"minItems", "maxItems", "items", "prefixItems", "additionalItems", "contains", "uniqueItems"},
	kindObject: {
		"minProperties", "maxProperties", "properties", "patternProperties", "additionalProperties", "propertyNames", "required",
		"dependencies", "dependentRequired", "dependentSchemas",
	},
}

func (r *reader) readTypes() (nodes []*node) {
	switch v := r.value.Get("type"); v.Kind() {
	case jsontree.Missing:
		for k := kindNumber; k <= kindObject; k++ {
			if slices.ContainsFunc(typeKeywords[k], func(keyword string) bool { return r.value.Get(keyword) != nil }) {
				nodes = append(nodes, &node{kind: k, untyped: true, constraints: r.readConstraints(k)})
			}
		}
		return nodes
	case jsontree.Array:
		names := r.strings("type", v)
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			nodes = append(nodes, r.readType(name))
		}
		return []*node{{kind: kindAnyOf, parts: nodes}}
	case jsontree.String:
		return []*node{r.readType(v.Text)}
	default:
		r.fail(`"type" must be a string or an array of strings, not %s`, v)
		return nil
	}
}

func (r *reader) readType(name string) *node {
	k := slices.Index(kindNames[:kindObject+1], strings.Replace(name, "integer", "number", 1))
	if k < int(kindNull) {
		r.fail("%q is not a type; the types are null, boolean, integer, number, string, array and object", name)
		return anything
	}
	return &node{kind: kind(k), isInteger: name == "integer", constraints: r.readConstraints(kind(k))}
}

func (r *reader) readBound(keyword string) bound {
	v := r.get(keyword, jsontree.Number)
	if v == nil {
		return bound{}
	}
	b := bound{value: jsontree.ParseNumber(v.Text), keyword: keyword}
	if b.value == nil {
		r.fail("%q has too many digits", keyword)
	}
	return b
}

// readLimit returns the narrower of a minimum or maximum and its exclusive form. sign is 1 for a minimum.
func (r *reader) readLimit(keyword, exclusiveKeyword string, sign int) bound {
	b := r.readBound(keyword)
	if flag := r.value.Get(exclusiveKeyword); flag.Is(jsontree.Bool) { // Draft 4.
		if b.exclusive = flag.Text == "true"; b.exclusive {
			b.keyword = exclusiveKeyword
		}
		return b
	}
	exclusive := r.readBound(exclusiveKeyword)
	if exclusive.exclusive = true; exclusive.narrows(b, sign) {
		return exclusive
	}
	return b
}

// narrows reports whether b excludes a value that other allows. sign is 1 for lower bounds, and -1 for upper ones.
func (b bound) narrows(other bound, sign int) bool {
	if b.value == nil || other.value == nil {
		return b.value != nil
	}
	order := b.value.Cmp(other.value) * sign
	return order > 0 || order == 0 && b.exclusive && !other.exclusive
}

var noConstraints = &constraints{}

func (r *reader) readConstraints(k kind) *constraints {
	if !slices.ContainsFunc(typeKeywords[k], func(keyword string) bool { return r.value.Get(keyword) != nil }) {
		return noConstraints
	}
	r.budget.Spend(20)
	c := &constraints{}
	if k != kindNumber {
		c.lower, c.upper = r.readBound(typeKeywords[k][0]), r.readBound(typeKeywords[k][1])
		if c.lower.value != nil && c.lower.value.Sign() == 0 {
			c.lower = bound{}
		}
	}
	switch k {
	case kindNumber:
		c.lower, c.upper = r.readLimit("minimum", "exclusiveMinimum", 1), r.readLimit("maximum", "exclusiveMaximum", -1)
		if c.multipleOf = r.readBound("multipleOf").value; c.multipleOf != nil && c.multipleOf.Sign() <= 0 {
			c.multipleOf = nil
			r.fail(`"multipleOf" must be greater than 0`)
		}
	case kindString:
		if pattern := r.get("pattern", jsontree.String); pattern != nil {
			c.pattern = &pattern.Text
		}
		c.format, _ = r.value.GetString("format")
	case kindArray:
		if r.value.Get("items").Is(jsontree.Array) { // Before draft 2020-12.
			c.prefixItems, c.items = r.children("items"), r.child("additionalItems")
		} else {
			c.prefixItems, c.items = r.children("prefixItems"), r.child("items")
		}
		c.contains, c.matching = r.child("contains"), [2]bound{r.readBound("minContains"), r.readBound("maxContains")}
		unique := r.get("uniqueItems", jsontree.Bool)
		c.uniqueItems = unique != nil && unique.Text == "true"
	case kindObject:
		r.namedChildren("properties", &c.properties)
		r.namedChildren("patternProperties", &c.patternProperties)
		c.additional, c.propertyNames = r.child("additionalProperties"), r.child("propertyNames")
		c.required = r.strings("required", r.get("required", jsontree.Array))
		for _, keyword := range [...]string{"dependencies", "dependentRequired", "dependentSchemas"} {
			r.namedChildren(keyword, &c.dependencies)
		}
	}
	return c
}
