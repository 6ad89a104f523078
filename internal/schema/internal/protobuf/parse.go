package protobuf

import (
	"math"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

type parser struct {
	scanner
	file        *file
	depth       int
	hasFeatures bool
}

// parseText parses a .proto file, and takes its tokens from tokensLeft.
func parseText(text string, tokensLeft *int) (*file, error) {
	f := &file{edition: findEditionComment(text), editionForm: asComment}
	p := parser{text: text, left: tokensLeft, file: f}
	for p.next(); p.token != ""; {
		switch {
		case p.declaration(&f.declarations):
		case f.syntax+f.edition == "" && p.accept("edition"):
			p.expect("=")
			if f.edition, f.editionForm = p.string(), asStatement; editions[f.edition] == 0 {
				p.fail("the edition must be 2023 or 2024, not %.60q", f.edition)
			}
			p.expect(";")
		case f.syntax+f.edition == "" && p.accept("syntax"):
			p.expect("=")
			if f.syntax = p.string(); f.syntax != "proto2" && f.syntax != "proto3" {
				p.fail("the syntax must be proto2 or proto3, not %.60q", f.syntax)
			}
			p.expect(";")
		case f.pkg == "" && p.accept("package"):
			if strings.HasPrefix(p.token, ".") {
				p.unexpected("a name")
			}
			f.pkg = p.dottedName()
			p.expect(";")
		case p.accept("import"):
			var imported importedFile
			if p.token == "public" || p.token == "weak" || p.token == "option" && p.hasEditionStatement() {
				imported.modifier = p.next()
			}
			imported.path = p.string()
			f.imports = append(f.imports, imported)
			p.expect(";")
		case p.accept("service"):
			f.services = append(f.services, p.service())
		default:
			p.unexpected("a declaration such as message, enum or import")
		}
	}
	if f.syntax+f.edition == "" && p.hasFeatures {
		f.edition, f.editionForm = "2023", asImplied
	}
	return f, p.err
}

func (p *parser) hasEditionStatement() bool {
	return p.file.edition != "" && p.file.editionForm == asStatement
}

// nested calls read one level deeper.
func (p *parser) nested(read func()) {
	if p.depth++; p.depth > maxDepth {
		p.fail("the schema is nested more than %d levels deep", maxDepth)
	}
	read()
	p.depth--
}

// body calls statement for each statement between braces, unless it is empty or an option.
func (p *parser) body(options *[]option, statement func()) {
	p.nested(func() {
		for p.expect("{"); p.until("}"); {
			if !p.commonStatement(options) {
				statement()
			}
		}
	})
}

func (p *parser) commonStatement(options *[]option) bool {
	if options != nil && p.accept("option") {
		*options = append(*options, p.option())
		p.expect(";")
		return true
	}
	return p.accept(";")
}

// declaration reads a statement that may stand in a file and in a message, if one follows.
func (p *parser) declaration(d *declarations) bool {
	var visibility string
	if (p.token == "export" || p.token == "local") && p.hasEditionStatement() && p.file.edition != "2023" {
		if visibility = p.next(); p.token != "message" && p.token != "enum" {
			p.unexpected("message or enum")
		}
	}
	switch {
	case p.accept("message"):
		m := p.message(p.name())
		m.visibility, d.messages = visibility, append(d.messages, m)
	case p.accept("enum"):
		e := p.enum()
		e.visibility, d.enums = visibility, append(d.enums, e)
	case p.accept("extend"):
		e := &extend{target: typeUse{name: p.dottedName()}}
		p.body(nil, func() { e.fields = append(e.fields, p.field()) })
		d.extends = append(d.extends, e)
	default:
		return p.commonStatement(&d.options)
	}
	return true
}

func (p *parser) message(name string) *message {
	m := &message{name: name}
	p.body(nil, func() {
		switch {
		case p.declaration(&m.declarations):
		case p.accept("reserved"):
			m.reserved = append(m.reserved, p.rangeList(maxFieldNumber))
		case p.accept("extensions"):
			m.extensions = append(m.extensions, p.rangeList(maxFieldNumber))
		case p.accept("oneof"):
			o := &oneof{name: p.name()}
			p.body(&o.options, func() {
				f := p.field()
				if f.label != "" || f.keyType != "" {
					p.fail("the field %s is in a oneof, so it can have no label and cannot be a map", f.name)
				}
				f.oneof, o.fields, m.fields = o, append(o.fields, f), append(m.fields, f)
			})
			m.oneofs = append(m.oneofs, o)
		default:
			m.fields = append(m.fields, p.field())
		}
	})
	return m
}

func (p *parser) field() *field {
	f := &field{}
	if p.token == "optional" || p.token == "required" || p.token == "repeated" {
		f.label = p.next()
	}
	if f.typeName = p.dottedName(); f.typeName == "map" && f.label == "" && p.accept("<") {
		if f.keyType = p.token; scalarKind(f.keyType) == 0 {
			p.unexpected("a scalar type for the keys of a map")
		}
		p.next()
		p.expect(",")
		f.typeName = p.dottedName()
		p.expect(">")
	}
	f.name = p.name()
	p.expect("=")
	if f.number = p.integer(); f.number < 1 || f.number > maxFieldNumber {
		p.fail("the number of the field %s must be between 1 and %d", f.name, maxFieldNumber)
	}
	f.options = p.optionList()
	if f.typeName == "group" && f.keyType == "" && p.token == "{" {
		f.group, p.file.hasGroups = p.message(f.name), true
		f.typeName, f.name = f.name, strings.ToLower(f.name)
	} else {
		p.expect(";")
	}
	return f
}

func (p *parser) rangeList(highest int32) (list rangeList) {
	for more := true; more; more = p.accept(",") {
		if p.atString() {
			list.ranges = append(list.ranges, numberRange{name: p.string(), isName: true})
			continue
		}
		if p.hasEditionStatement() && p.token != "" && isLetter(p.token[0]) {
			list.ranges = append(list.ranges, numberRange{name: p.name(), isName: true})
			continue
		}
		r := numberRange{first: p.integer()}
		switch {
		case !p.accept("to"):
			r.last = r.first
		case p.accept("max"):
			r.last = highest
		default:
			r.last = min(p.integer(), highest)
		}
		list.ranges = append(list.ranges, r)
	}
	list.options = p.optionList()
	p.expect(";")
	return list
}

func (p *parser) enum() *enum {
	e := &enum{name: p.name()}
	p.body(&e.options, func() {
		if p.accept("reserved") {
			e.reserved = append(e.reserved, p.rangeList(math.MaxInt32))
			return
		}
		name := p.name()
		p.expect("=")
		e.values = append(e.values, &enumValue{name: name, number: p.integer(), options: p.optionList()})
		p.expect(";")
	})
	return e
}

func (p *parser) service() *service {
	use := func() typeUse {
		p.expect("(")
		u := typeUse{isStream: p.accept("stream"), name: p.dottedName()}
		p.expect(")")
		return u
	}
	s := &service{name: p.name()}
	p.body(&s.options, func() {
		p.expect("rpc")
		m := &method{name: p.name(), input: use()}
		p.expect("returns")
		if m.output = use(); !p.accept(";") {
			p.body(&m.options, func() { p.unexpected("an option") })
		}
		s.methods = append(s.methods, m)
	})
	return s
}

// optionList reads options between brackets, if they follow.
func (p *parser) optionList() (options []option) {
	if p.accept("[") {
		for more := true; more; more = p.accept(",") {
			options = append(options, p.option())
		}
		p.expect("]")
	}
	return options
}

func (p *parser) option() option {
	var name string
	for more := true; more && p.err == nil; more = strings.HasPrefix(p.token, ".") || strings.HasSuffix(name, ".") {
		switch {
		case len(name) > maxNameBytes:
			p.fail("the name of an option is longer than %d bytes", maxNameBytes)
		case p.accept("("):
			name += "(" + p.dottedName() + ")"
			p.expect(")")
		case p.token != "" && (isLetter(p.token[0]) || name != "" && p.token[0] == '.' && !strings.ContainsAny(p.token, "+-")):
			name += p.next()
		default:
			p.unexpected("the name of an option")
		}
	}
	p.expect("=")
	p.hasFeatures = p.hasFeatures || name == "features" || strings.HasPrefix(name, "features.")
	return option{name, p.value()}
}

func (p *parser) value() (v *jsontree.Value) {
	switch {
	case p.atString():
		return jsontree.New(jsontree.String, p.string())
	case p.accept("["):
		v = jsontree.New(jsontree.Array, "")
		p.nested(func() {
			for ; p.until("]"); p.accept(",") {
				v.Items = append(v.Items, p.value())
			}
		})
	case p.token == "{" || p.token == "<":
		v = jsontree.New(jsontree.Object, "")
		closer := map[string]string{"{": "}", "<": ">"}[p.next()]
		p.nested(func() {
			for p.until(closer) {
				p.member(v)
			}
		})
	default:
		sign := ""
		if p.accept("-") {
			sign = "-"
		}
		if p.token == "" || !isLetter(p.token[0]) && !isDigit(p.token[0]) && p.token[0] != '.' {
			p.unexpected("a value")
		}
		if word := p.next(); sign == "" && word != "" && isLetter(word[0]) {
			v = jsontree.New(jsontree.Bool, word)
		} else {
			v = jsontree.New(jsontree.Number, sign+word)
		}
	}
	return v
}

// member reads a field of a message in the text format.
func (p *parser) member(object *jsontree.Value) {
	var key string
	if p.accept("[") {
		if key = "[" + p.dottedName(); p.accept("/") {
			key += "/" + p.dottedName()
		}
		key += "]"
		p.expect("]")
	} else {
		key = p.name()
	}
	p.accept(":")
	addMember(object, key, p.value())
	_ = p.accept(",") || p.accept(";")
}

// addMember sets a key. If the key is there, its values become one list.
func addMember(object *jsontree.Value, key string, v *jsontree.Value) {
	list := object.Get(key)
	if list == nil {
		object.Set(key, v)
		return
	}
	if !list.Is(jsontree.Array) {
		first := list
		list = jsontree.New(jsontree.Array, "")
		list.Items = append(list.Items, first)
		object.Set(key, list)
	}
	list.Items = append(list.Items, elements(v)...)
}

// elements returns the elements of a list, or else the value itself.
func elements(v *jsontree.Value) []*jsontree.Value {
	if v.Is(jsontree.Array) {
		return v.Items
	}
	return []*jsontree.Value{v}
}
