package jsonschema

import (
	"cmp"
	"net/url"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// maxURLBytes bounds an $id, because each relative $id inside it repeats it.
const maxURLBytes = 1024

// resource is a document, or a schema in it that has its own $id. A $ref inside it is relative to its URL.
type resource struct {
	dialect
	url  *url.URL
	root *jsontree.Value
	// anchors include the dynamic ones. The $recursiveAnchor of draft 2019-09 is a dynamic anchor with the empty name.
	anchors, dynamicAnchors map[string]*jsontree.Value
	strict                  bool
}

// documents are a schema and those that it refers to. They do not change after parsing.
type documents struct {
	resources  map[string]*resource // By URL, and by the name of a reference.
	resourceOf map[*jsontree.Value]*resource
}

func newDocuments() *documents {
	return &documents{map[string]*resource{}, map[*jsontree.Value]*resource{}}
}

// add finds the resources and anchors of a document whose URL is name. It has the given dialect unless it names one.
func (d *documents) add(tree *jsontree.Value, name string, otherwise dialect, strict bool, budget *walk.Budget) *resource {
	r := &resource{dialect: d.dialectOf(tree, otherwise), url: resolveURL(&url.URL{}, name), root: tree, strict: strict}
	d.index(tree, r, false, budget)
	return d.resourceOf[tree]
}

// ownerOf returns the resource of a schema that lies inside outer.
func (d *documents) ownerOf(schema *jsontree.Value, outer *resource) *resource {
	return cmp.Or(d.resourceOf[schema], outer)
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
func (d *documents) index(v *jsontree.Value, in *resource, isMap bool, budget *walk.Budget) {
	// Up to draft 7, a $ref hides the $id beside it. But people write both at the top of a document.
	if v.Is(jsontree.Object) && !isMap && (in.draft > 7 || v.Get("$ref") == nil || v == in.root) {
		id, _ := v.GetString("$id")
		if in.draft == 4 && id == "" {
			id, _ = v.GetString("id")
		}
		address, anchor, _ := strings.Cut(id, "#")
		if address != "" && budget.Spend(200) {
			in = &resource{dialect: d.dialectOf(v, in.dialect), url: resolveURL(in.url, address), root: v, strict: in.strict}
			d.resources[in.url.String()] = in
		}
		in.addAnchors(v, anchor)
	}
	if v.Is(jsontree.Object) || v == in.root {
		d.resourceOf[v] = in
	}
	for i, item := range v.Items {
		if v.Is(jsontree.Array) || isMap {
			d.index(item, in, false, budget)
			continue
		}
		switch v.Keys[i] {
		case "enum", "const", "default", "examples":
		case "properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas":
			d.index(item, in, true, budget)
		default:
			d.index(item, in, false, budget)
		}
	}
}

func (r *resource) addAnchors(schema *jsontree.Value, inID string) {
	add := func(anchors *map[string]*jsontree.Value, name string) {
		if *anchors == nil {
			*anchors = map[string]*jsontree.Value{}
		}
		(*anchors)[name] = schema
	}
	static, _ := schema.GetString("$anchor")
	dynamic, _ := schema.GetString("$dynamicAnchor")
	for _, name := range [...]string{inID, static, dynamic} {
		if name != "" {
			add(&r.anchors, name)
		}
	}
	if dynamic != "" {
		add(&r.dynamicAnchors, dynamic)
	}
	if flag := schema.Get("$recursiveAnchor"); flag != nil && flag.Text == "true" && schema == r.root {
		add(&r.dynamicAnchors, "")
	}
}

// target is a schema with its resource. It is zero for a $ref that leads nowhere.
type target struct {
	schema *jsontree.Value
	in     *resource
}

// follow returns what a $ref names.
func (d *documents) follow(ref string, from *resource, budget *walk.Budget) target {
	address, fragment, _ := strings.Cut(ref, "#")
	r := from
	if address != "" {
		budget.Spend(50)
		resolved := resolveURL(from.url, address)
		if r = d.resources[resolved.String()]; r == nil || resolved == from.url {
			r = d.resources[address]
		}
		if r == nil {
			return target{}
		}
	}
	if text, err := url.PathUnescape(fragment); err == nil {
		fragment = text
	}
	pointer, isPointer := strings.CutPrefix(fragment, "/")
	switch {
	case fragment == "":
		return target{r.root, r}
	case !isPointer:
		return target{r.anchors[fragment], r}
	}
	v := r.root
	for step := range strings.SplitSeq(pointer, "/") {
		if i, err := strconv.Atoi(step); err == nil && v.Is(jsontree.Array) && i >= 0 && i < len(v.Items) {
			v = v.Items[i]
		} else {
			v = v.Get(strings.ReplaceAll(strings.ReplaceAll(step, "~1", "/"), "~0", "~"))
		}
	}
	return target{v, d.ownerOf(v, r)}
}
