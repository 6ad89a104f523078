package jsonschema

import (
	"net/url"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

// maxURLBytes bounds an $id, because each relative $id inside it repeats it.
const maxURLBytes = 1024

// resource is a document, or a schema in it that has its own $id. A $ref inside it is relative to its URL.
type resource struct {
	url     *url.URL
	root    *jsontree.Value
	anchors map[string]*jsontree.Value
	// hasRefSiblings says that the keywords beside a $ref count, as they do since draft 2019-09.
	hasRefSiblings bool
	isDraft4       bool // Its $id is spelled id.
	strict         bool
}

// addDocument finds the resources and anchors of a document whose URL is name.
func (p *Parser) addDocument(tree *jsontree.Value, name string, strict bool) *resource {
	draft, _ := tree.GetString("$schema")
	r := &resource{
		url: resolveURL(&url.URL{}, name), root: tree, strict: strict,
		hasRefSiblings: strings.Contains(draft, "/draft/20"), isDraft4: strings.Contains(draft, "/draft-04/"),
	}
	p.index(tree, r, false)
	return p.resourceOf[tree]
}

// resolveURL returns base if ref is not a usable URL.
func resolveURL(base *url.URL, ref string) *url.URL {
	u, err := url.Parse(ref)
	if err != nil || len(ref)+len(base.Path) > maxURLBytes {
		return base
	}
	return base.ResolveReference(u)
}

// index visits everything that may be a schema. isMap says that the keys of v are names, not keywords.
func (p *Parser) index(v *jsontree.Value, in *resource, isMap bool) {
	if v.Is(jsontree.Object) && !isMap {
		id, _ := v.GetString("$id")
		if in.isDraft4 && id == "" {
			id, _ = v.GetString("id")
		}
		address, anchor, _ := strings.Cut(id, "#")
		if address != "" && p.budget.Spend(200) {
			inner := *in
			inner.url, inner.root, inner.anchors = resolveURL(in.url, address), v, nil
			in = &inner
			p.resources[in.url.String()] = in
		}
		static, _ := v.GetString("$anchor")
		dynamic, _ := v.GetString("$dynamicAnchor")
		for _, name := range [...]string{anchor, static, dynamic} {
			if name != "" {
				if in.anchors == nil {
					in.anchors = map[string]*jsontree.Value{}
				}
				in.anchors[name] = v
			}
		}
	}
	if v.Is(jsontree.Object) || v == in.root {
		p.resourceOf[v] = in
	}
	for i, item := range v.Items {
		if v.Is(jsontree.Array) || isMap {
			p.index(item, in, false)
			continue
		}
		switch v.Keys[i] {
		case "enum", "const", "default", "examples":
		case "properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas":
			p.index(item, in, true)
		default:
			p.index(item, in, false)
		}
	}
}

// follow returns the value that a $ref names, or nil.
func (p *Parser) follow(ref string, from *resource) *jsontree.Value {
	address, fragment, _ := strings.Cut(ref, "#")
	r := from
	if address != "" {
		p.budget.Spend(50)
		resolved := resolveURL(from.url, address)
		if r = p.resources[resolved.String()]; r == nil || resolved == from.url {
			r = p.resources[address]
		}
		if r == nil && strings.HasSuffix(address, "/schema") && resolved.Host == "json-schema.org" {
			return jsontree.New(jsontree.Bool, "true") // The schema of schemas, which validators have built in.
		}
		if r == nil {
			return nil
		}
	}
	if text, err := url.PathUnescape(fragment); err == nil {
		fragment = text
	}
	pointer, isPointer := strings.CutPrefix(fragment, "/")
	switch {
	case fragment == "":
		return r.root
	case !isPointer:
		return r.anchors[fragment]
	}
	v := r.root
	for step := range strings.SplitSeq(pointer, "/") {
		if i, err := strconv.Atoi(step); err == nil && v.Is(jsontree.Array) && i >= 0 && i < len(v.Items) {
			v = v.Items[i]
		} else {
			v = v.Get(strings.ReplaceAll(strings.ReplaceAll(step, "~1", "/"), "~0", "~"))
		}
	}
	return v
}
