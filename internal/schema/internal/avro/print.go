package avro

import (
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

// Text returns the schema as Java's Schema.toString prints it. The top types of references are only named.
// normalize sorts properties and aliases, drops the empty doc of a type, and gives each float and double a point.
func (s *Schema) Text(normalize bool) string { return s.text(s.referenced, normalize) }

// Resolved is like [Schema.Text], but defines every type at its first use.
func (s *Schema) Resolved() string { return s.text(nil, false) }

func (s *Schema) text(known []*node, normalize bool) string {
	p := newPrinter(known, normalize)
	p.print(s.root)
	return string(p.out)
}

type printer struct {
	out     []byte
	style   jsontree.Style
	defined map[name]bool
	depth   int // Of the JSON that is open in out.
	tooDeep bool

	isMeaning, dropsDefaults bool // See normalize.go.
}

func newPrinter(known []*node, normalize bool) *printer {
	p := &printer{style: jsontree.Style{SortKeys: normalize, Fraction: jsontree.JavaDouble}, defined: map[name]bool{}}
	for _, n := range known {
		p.defined[n.name] = true
	}
	return p
}

// print reports whether the text is flat enough to be parsed again.
func (p *printer) print(root *node) bool {
	p.typ(root, "")
	return !p.tooDeep
}

func (p *printer) open(bracket byte) {
	p.out = append(p.out, bracket)
	p.depth++
	p.tooDeep = p.tooDeep || p.depth > jsontree.MaxDepth
}

func (p *printer) close(bracket byte) {
	p.out = append(p.out, bracket)
	p.depth--
}

func (p *printer) key(key string) { p.out = jsontree.AppendKey(p.out, key) }

func (p *printer) string(key, text string) {
	p.key(key)
	p.out = jsontree.AppendString(p.out, text)
}

func (p *printer) strings(key string, list []string) {
	p.key(key)
	p.open('[')
	for _, text := range list {
		p.out = jsontree.AppendString(jsontree.AppendComma(p.out), text)
	}
	p.close(']')
}

func (p *printer) value(key string, v *jsontree.Value) {
	if v != nil {
		p.key(key)
		p.out = p.style.Append(p.out, v)
		p.tooDeep = p.tooDeep || p.depth+height(v) > jsontree.MaxDepth
	}
}

func (p *printer) props(props *jsontree.Value) {
	if props != nil {
		p.out = p.style.AppendMembers(p.out, props)
		p.tooDeep = p.tooDeep || p.depth+height(props)-1 > jsontree.MaxDepth
	}
}

func height(v *jsontree.Value) (h int) {
	if v.Kind() < jsontree.Array {
		return 0
	}
	for _, item := range v.Items {
		h = max(h, height(item))
	}
	return h + 1
}

func (p *printer) aliases(list []string) {
	if p.style.SortKeys {
		list = slices.Sorted(slices.Values(list))
	}
	if len(list) > 0 {
		p.strings("aliases", list)
	}
}

// relativeTo returns the shortest name that means n inside the namespace.
func (n name) relativeTo(space string) string {
	if n.space == space && !slices.Contains(kindNames[:kindUnresolved], n.simple) {
		return n.simple
	}
	return n.String()
}

func (p *printer) typ(n *node, space string) {
	switch {
	case p.tooDeep:
		return
	case n.kind.isPrimitive() && n.props == nil:
		p.out = jsontree.AppendString(p.out, kindNames[n.kind])
		return
	case n.kind.isNamed() && p.defined[n.name]:
		p.out = jsontree.AppendString(p.out, n.name.relativeTo(space))
		return
	case n.kind == kindUnion:
		p.open('[')
		for _, b := range n.branches {
			p.out = jsontree.AppendComma(p.out)
			p.typ(b, space)
		}
		p.close(']')
		return
	}

	p.open('{')
	if n.isError && !p.isMeaning {
		p.string("type", "error")
	} else {
		p.string("type", kindNames[n.kind])
	}
	if n.kind.isNamed() {
		p.defined[n.name] = true
		p.string("name", n.name.simple)
		if n.name.space != space {
			p.string("namespace", n.name.space)
		}
		if !p.style.SortKeys || n.doc != nil && n.doc.Text != "" {
			p.value("doc", n.doc)
		}
	}
	switch n.kind {
	case kindArray:
		p.key("items")
		p.typ(n.element, space)
	case kindMap:
		p.key("values")
		p.typ(n.element, space)
	case kindRecord:
		p.key("fields")
		p.open('[')
		for _, f := range n.fields {
			p.out = jsontree.AppendComma(p.out)
			p.field(f, n.name.space)
		}
		p.close(']')
	case kindEnum:
		p.strings("symbols", n.symbols)
		p.value("default", n.enumDefault)
	case kindFixed:
		p.key("size")
		p.out = strconv.AppendInt(p.out, int64(n.size), 10)
	}
	p.props(n.props)
	var aliases []string
	for _, alias := range n.aliases {
		aliases = append(aliases, alias.relativeTo(n.name.space))
	}
	p.aliases(aliases)
	p.close('}')
}

func (p *printer) field(f *field, space string) {
	p.open('{')
	p.string("name", f.name)
	p.key("type")
	p.typ(f.typ, space)
	if !p.isMeaning || f.doc != nil && f.doc.Text != "" {
		p.value("doc", f.doc)
	}
	p.value("default", p.defaultOf(f))
	if f.order != "" {
		p.string("order", f.order)
	}
	p.aliases(f.aliases)
	p.props(f.props)
	p.close('}')
}
