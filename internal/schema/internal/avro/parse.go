package avro

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// maxNameBytes bounds a name and a namespace, which are hashed and printed once for each use.
const maxNameBytes = 512

// Parser parses a schema after the schemas that it refers to. It is for one goroutine and one schema.
type Parser struct {
	types      map[name]*node
	referenced []*node
	budget     walk.Budget

	// The rest belongs to the text that is being parsed.
	strict      bool
	forward     []**node   // The places that hold a node of kindUnresolved.
	redefined   [][2]*node // Two definitions of one name, which must be equal.
	unions      []*node
	withDefault []*field
}

// NewParser returns a parser that knows no types.
func NewParser() *Parser { return &Parser{types: map[name]*node{}, budget: walk.ForSchema()} }

// AddReference makes the types of a stored schema known. The schemas that it refers to must be added before.
func (p *Parser) AddReference(text string) error {
	root, err := p.parseText(text, false)
	if err == nil {
		p.referenced = append(p.referenced, root)
	}
	return err
}

// Parse parses the schema itself. Only if strict is set does it check names and defaults.
func (p *Parser) Parse(text string, strict bool) (*Schema, error) {
	root, err := p.parseText(text, strict)
	if err != nil {
		return nil, err
	}
	s := &Schema{root: root, referenced: p.referenced}
	// Printing moves each definition to the first use of its name, which can nest deeper than the given text.
	for _, known := range [][]*node{nil, s.referenced} {
		if pr := newPrinter(known, false); !pr.print(root) {
			return nil, fmt.Errorf("the types are nested more than %d levels deep", jsontree.MaxDepth)
		}
	}
	return s, nil
}

func (p *Parser) parseText(text string, strict bool) (*node, error) {
	p.strict, p.forward, p.redefined, p.unions, p.withDefault = strict, nil, nil, nil, nil
	tree, err := jsontree.Parse(blankComments(text))
	if err != nil {
		return nil, err
	}
	var root *node
	if err := p.parseType(&root, tree, ""); err != nil {
		return nil, err
	}
	for _, place := range p.forward {
		wanted := (*place).name
		if *place = p.types[wanted]; *place == nil && !strict {
			*place = p.types[name{simple: wanted.simple}] // Avro before 1.12 found such a type.
		}
		if *place == nil {
			return nil, walk.Errorf("the type %s is not defined; define it, or list the schema that does in the references", wanted)
		}
	}
	for _, pair := range p.redefined {
		if !sameDefinition(pair[0], pair[1]) {
			return nil, walk.Errorf("the type %s is defined twice, in different ways", pair[0].name)
		}
	}
	for _, u := range p.unions {
		if err := u.indexBranches(); err != nil {
			return nil, err
		}
	}
	for _, f := range p.withDefault {
		if strict && !p.hasValidDefault(f) && !p.budget.Exhausted() {
			return nil, walk.Errorf("the default of the field %s is %s, which does not fit its type %s", f.name, f.defaultValue, f.typ)
		}
	}
	if p.budget.Exhausted() {
		return nil, walk.Errorf("the defaults contain themselves, or are too large to be checked")
	}
	if root.kind.isNamed() {
		root = p.types[root.name] // At the top, Java takes the first of two definitions. Inside, each stays in its place.
	}
	return root, nil
}

// blankComments replaces the comments, which Java's parser allows, by spaces.
func blankComments(text string) string {
	b := []byte(text)
	for i, inString := 0, false; i < len(b); i++ {
		length := 0
		switch {
		case b[i] == '"':
			inString = !inString
		case inString && b[i] == '\\':
			i++
		case inString:
		case strings.HasPrefix(text[i:], "//"):
			if length = strings.IndexAny(text[i:], "\r\n"); length < 0 {
				length = len(b) - i
			}
		case strings.HasPrefix(text[i:], "/*"):
			end := strings.Index(text[i+2:], "*/")
			if end < 0 {
				return string(b)
			}
			length = end + 4
		}
		for j := i; j < i+length; j++ {
			if b[j] != '\n' {
				b[j] = ' '
			}
		}
		i += max(length-1, 0)
	}
	return string(b)
}

// parseType stores the type in place. space is the enclosing namespace.
func (p *Parser) parseType(place **node, v *jsontree.Value, space string) error {
	switch v.Kind() {
	case jsontree.String:
		p.find(place, v.Text, space)
		return nil
	case jsontree.Array:
		n := &node{kind: kindUnion, branches: make([]*node, len(v.Items))}
		*place, p.unions = n, append(p.unions, n)
		for i, item := range v.Items {
			if err := p.parseType(&n.branches[i], item, space); err != nil {
				return err
			}
		}
		return nil
	case jsontree.Object:
	default:
		return walk.Errorf("a type must be a name, an object or an array, not %s", v)
	}

	typeName, ok := v.GetString("type")
	if !ok {
		return walk.Errorf(`"type" must be a string here, not %s`, v.Get("type"))
	}
	n := &node{isError: typeName == "error"}
	if n.isError {
		typeName = "record"
	}
	k := slices.Index(kindNames[:kindUnresolved], typeName)
	if k < 0 || kind(k) == kindUnion {
		p.find(place, typeName, space)
		return nil
	}
	n.kind = kind(k)
	n.props = customProps(v, func(key string) bool {
		return slices.Contains(typeKeys[:], key) || n.kind == kindEnum && key == "default"
	})
	*place = n
	var err error
	switch {
	case n.kind == kindArray:
		err = walk.In("items", p.parseType(&n.element, v.Get("items"), space))
	case n.kind == kindMap:
		err = walk.In("values", p.parseType(&n.element, v.Get("values"), space))
	case n.kind.isNamed():
		err = p.parseNamed(n, v, space)
	}
	n.logical = findLogicalType(n)
	return err
}

// The keys that are not custom properties.
var (
	typeKeys  = [...]string{"type", "name", "namespace", "doc", "aliases", "fields", "symbols", "items", "values", "size"}
	fieldKeys = [...]string{"type", "name", "doc", "aliases", "default", "order"}
)

func customProps(v *jsontree.Value, isReserved func(string) bool) (props *jsontree.Value) {
	for i, key := range v.Keys {
		if !isReserved(key) {
			if props == nil {
				props = jsontree.New(jsontree.Object, "")
			}
			props.Set(key, v.Items[i])
		}
	}
	return props
}

func (p *Parser) find(place **node, text, space string) {
	if k := slices.Index(kindNames[:kindString+1], text); k >= 0 {
		*place = &node{kind: kind(k)}
		return
	}
	wanted := splitName(text, space)
	if *place = p.types[wanted]; *place == nil {
		*place = p.types[splitName(text, "")]
	}
	if *place == nil {
		*place = &node{kind: kindUnresolved, name: wanted}
		p.forward = append(p.forward, place)
	}
}

func splitName(text, space string) name {
	if dot := strings.LastIndexByte(text, '.'); dot >= 0 {
		return name{text[:dot], text[dot+1:]}
	}
	return name{space, text}
}

func (p *Parser) checkName(what, text string) error {
	if len(text) > maxNameBytes {
		return walk.Errorf("the %s %q is longer than %d bytes", what, text, maxNameBytes)
	}
	valid := text != ""
	for i, r := range text {
		// Java looks at UTF-16 units, and half a pair is not a letter.
		valid = valid && r <= 0xffff && (r == '_' || unicode.IsLetter(r) || i > 0 && unicode.IsDigit(r))
	}
	if p.strict && !valid {
		return walk.Errorf("the %s %q must begin with a letter or _, and have only letters, digits and _", what, text)
	}
	return nil
}

func (p *Parser) parseName(v *jsontree.Value, space string) (name, error) {
	text, ok := v.GetString("name")
	if !ok || text == "" {
		return name{}, walk.Errorf(`a record, an enum and a fixed need a "name"`)
	}
	if given, ok := v.GetString("namespace"); ok {
		space = given
	}
	n := splitName(text, space)
	switch {
	case len(n.space) > maxNameBytes:
		return n, walk.Errorf("the namespace %q is longer than %d bytes", n.space, maxNameBytes)
	case n.space == "" && slices.Contains(kindNames[:kindString+1], n.simple):
		return n, walk.Errorf("a type must not have the name of the primitive type %s", n.simple)
	case n.space != "":
		for part := range strings.SplitSeq(n.space, ".") {
			if err := p.checkName("part of a namespace", part); err != nil {
				return n, err
			}
		}
	}
	return n, p.checkName("name", n.simple)
}

func (p *Parser) parseNamed(n *node, v *jsontree.Value, space string) (err error) {
	if n.name, err = p.parseName(v, space); err != nil {
		return err
	}
	n.doc = stringOrNil(v.Get("doc"))
	switch n.kind {
	case kindRecord:
		err = p.parseFields(n, v.Get("fields"))
	case kindEnum:
		err = p.parseSymbols(n, v)
	default:
		size, ok := integer(v.Get("size"), 32)
		if n.size = int(size); !ok || size < 0 {
			err = walk.Errorf(`"size" must be a number of bytes, not %s`, v.Get("size"))
		}
	}
	if err == nil {
		err = p.parseTypeAliases(n, v)
	}
	if err != nil {
		return walk.In(n.name.simple, err)
	}
	// As in Java, a record is known only after its fields, so a use of its name inside is a forward reference.
	if first := p.types[n.name]; first != nil {
		p.redefined = append(p.redefined, [2]*node{first, n})
	} else {
		p.types[n.name] = n
	}
	return nil
}

func (p *Parser) parseTypeAliases(n *node, v *jsontree.Value) error {
	aliases, err := parseAliases(v)
	seen := map[name]bool{}
	for _, text := range aliases {
		alias := splitName(text, n.name.space)
		if err := p.checkName("alias", alias.simple); err != nil {
			return err
		}
		if !seen[alias] {
			seen[alias], n.aliases = true, append(n.aliases, alias)
		}
	}
	return err
}

func parseAliases(v *jsontree.Value) (aliases []string, err error) {
	list := v.Get("aliases")
	if list == nil {
		return nil, nil
	}
	if !isStrings(list) {
		return nil, walk.Errorf(`"aliases" must be an array of strings`)
	}
	seen := map[string]bool{}
	for _, item := range list.Items {
		if !seen[item.Text] {
			seen[item.Text], aliases = true, append(aliases, item.Text)
		}
	}
	return aliases, nil
}

func (p *Parser) parseFields(n *node, list *jsontree.Value) error {
	if !list.Is(jsontree.Array) {
		return walk.Errorf(`a record needs "fields", an array`)
	}
	n.index = make(map[string]int, len(list.Items))
	for i, v := range list.Items {
		fieldName, ok := v.GetString("name")
		if !ok {
			return walk.Errorf(`field %d has no "name"`, i+1)
		}
		if err := p.checkName("field name", fieldName); err != nil {
			return err
		}
		if _, twice := n.index[fieldName]; twice {
			return walk.Errorf("two fields have the name %s", fieldName)
		}
		f := &field{name: fieldName}
		n.index[fieldName], n.fields = i, append(n.fields, f)
		if err := p.parseField(f, v, n.name.space); err != nil {
			return walk.In(fieldName, err)
		}
	}
	return nil
}

func (p *Parser) parseField(f *field, v *jsontree.Value, space string) (err error) {
	if err := p.parseType(&f.typ, v.Get("type"), space); err != nil {
		return err
	}
	f.doc = stringOrNil(v.Get("doc"))
	f.props = customProps(v, func(key string) bool { return slices.Contains(fieldKeys[:], key) })
	if order := v.Get("order"); order != nil {
		switch text := strings.ToLower(order.Text); text {
		case "ascending":
		case "descending", "ignore":
			f.order = text
		default:
			return walk.Errorf(`"order" must be ascending, descending or ignore, not %s`, order)
		}
	}
	if f.defaultValue = v.Get("default"); f.defaultValue != nil {
		p.withDefault = append(p.withDefault, f)
	}
	if f.hasFloatInString() { // Java stores the number.
		if number := strings.TrimSpace(f.defaultValue.Text); jsontree.ParseNumber(number) != nil {
			if !strings.ContainsAny(number, ".eE") {
				number += ".0"
			}
			f.defaultValue = jsontree.New(jsontree.Number, number)
		}
	}
	f.aliases, err = parseAliases(v)
	return err
}

func (p *Parser) parseSymbols(n *node, v *jsontree.Value) error {
	list := v.Get("symbols")
	if !isStrings(list) {
		return walk.Errorf(`an enum needs "symbols", an array of strings`)
	}
	n.index = make(map[string]int, len(list.Items))
	for i, item := range list.Items {
		if err := p.checkName("symbol", item.Text); err != nil {
			return err
		}
		if _, twice := n.index[item.Text]; twice {
			return walk.Errorf("the symbol %s is there twice", item.Text)
		}
		n.index[item.Text], n.symbols = i, append(n.symbols, item.Text)
	}
	if n.enumDefault = stringOrNil(v.Get("default")); n.enumDefault != nil {
		if _, ok := n.index[n.enumDefault.Text]; !ok {
			return walk.Errorf("the default %s is not one of the symbols", n.enumDefault)
		}
	}
	return nil
}

// indexBranches checks the branches of a union, whose names must be resolved.
func (n *node) indexBranches() error {
	n.index = make(map[string]int, len(n.branches))
	var seen jsonKinds
	for i, b := range n.branches {
		if b.kind == kindUnion {
			return walk.Errorf("a union must not have a union as a branch")
		}
		if _, twice := n.index[b.tag()]; twice {
			return walk.Errorf("a union has the branch %s twice", b.tag())
		}
		n.index[b.tag()] = i
		n.tagged = n.tagged || seen&b.jsonKinds() != 0
		seen |= b.jsonKinds()
	}
	return nil
}

func isStrings(v *jsontree.Value) bool {
	return v.Is(jsontree.Array) && !slices.ContainsFunc(v.Items, func(item *jsontree.Value) bool { return !item.Is(jsontree.String) })
}

func stringOrNil(v *jsontree.Value) *jsontree.Value {
	if v.Is(jsontree.String) {
		return v
	}
	return nil
}

func integer(v *jsontree.Value, bits int) (int64, bool) {
	if !v.Is(jsontree.Number) || len(v.Text) > 20 {
		return 0, false
	}
	i, err := strconv.ParseInt(v.Text, 10, bits)
	return i, err == nil
}
