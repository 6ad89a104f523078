package protobuf

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// scope is one part of a full name: a package, or the thing that has the name.
type scope struct {
	parent    *scope
	children  map[string]*scope
	message   *message
	enum      *enum
	extension *field
}

func (s *scope) child(name string) *scope {
	if s.children == nil {
		s.children = map[string]*scope{}
	}
	if s.children[name] == nil {
		s.children[name] = &scope{parent: s}
	}
	return s.children[name]
}

func (s *scope) isType() bool      { return s.message != nil || s.enum != nil }
func (s *scope) isMessage() bool   { return s.message != nil }
func (s *scope) isExtension() bool { return s.extension != nil }

// symbols has everything that a schema and its imports define.
type symbols struct {
	root       *scope
	extensions map[extensionKey]*field
}

type extensionKey struct {
	message string // The full name.
	number  int32
}

// find resolves a name from the scope outwards. It returns an empty scope if no scope that wanted accepts has it.
func (y *symbols) find(from *scope, name string, wanted func(*scope) bool, budget *walk.Budget) *scope {
	if rest, ok := strings.CutPrefix(name, "."); ok {
		from, name = y.root, rest
	}
	for ; from != nil; from = from.parent {
		at := from
		for part := range strings.SplitSeq(name, ".") {
			if at = at.children[part]; at == nil || !budget.Spend(1) {
				break
			}
		}
		if !budget.Spend(1) {
			break
		}
		if at != nil && wanted(at) {
			return at
		}
	}
	return &scope{}
}

type linker struct {
	*symbols
	budget   walk.Budget
	file     *file
	features features // Of the declaration that is being resolved.
	strict   bool     // For file.
	err      error
}

// link resolves the names in the files. strict concerns the first file. A file may be linked again.
func link(files []*file, strict bool) (*symbols, error) {
	l := linker{symbols: &symbols{root: &scope{}, extensions: map[extensionKey]*field{}}, budget: walk.ForSchema()}
	for _, pass := range []func(*declarations, *scope, string){l.declare, l.resolve} {
		for i, f := range files {
			l.file, l.strict, l.features = f, strict && i == 0, defaultFeatures(f).with(f, f.options)
			pass(&f.declarations, l.packageScope(f), f.pkg)
		}
	}
	l.file, l.strict = files[0], strict
	for _, s := range l.file.services {
		for _, m := range s.methods {
			l.resolveUse(&m.input, l.packageScope(l.file))
			l.resolveUse(&m.output, l.packageScope(l.file))
		}
	}
	if l.budget.Exhausted() {
		return nil, errors.New("the schema has too many names in too deep scopes")
	}
	return l.symbols, l.err
}

func (y *symbols) packageScope(f *file) *scope {
	at := y.root
	if f.pkg != "" {
		for part := range strings.SplitSeq(f.pkg, ".") {
			at = at.child(part)
		}
	}
	return at
}

func (l *linker) refuse(format string, args ...any) {
	if l.strict && l.err == nil {
		l.err = fmt.Errorf(format, args...)
	}
}

func (l *linker) join(prefix, name string) string {
	if prefix == "" {
		return name
	}
	if len(prefix)+len(name) >= maxNameBytes {
		l.err = cmp.Or(l.err, fmt.Errorf("the full name of %.100s is longer than %d bytes", name, maxNameBytes))
		return name
	}
	return prefix + "." + name
}

// declare enters the types and extensions of d into the scope, whose full name is prefix.
func (l *linker) declare(d *declarations, in *scope, prefix string) {
	for _, m := range d.messages {
		l.declareMessage(m, in, prefix)
	}
	for _, e := range d.enums {
		if at := in.child(e.name); at.isType() {
			l.refuse("the type %s is defined twice", l.join(prefix, e.name))
		} else {
			at.enum = e
		}
		if l.file.isBuiltin {
			continue
		}
		e.file, e.fullName = l.file, l.join(prefix, e.name)
		e.byNumber, e.byName, e.lowestNames = map[int32]*enumValue{}, map[string]*enumValue{}, map[int32]string{}
		for _, v := range e.values {
			if e.byName[v.name] == nil {
				e.byName[v.name], e.byNumber[v.number] = v, cmp.Or(e.byNumber[v.number], v)
			}
			e.lowestNames[v.number] = min(cmp.Or(e.lowestNames[v.number], v.name), v.name)
		}
	}
	for _, e := range d.extends {
		l.declareGroups(e.fields, in, prefix)
		for _, f := range e.fields {
			at := in.child(f.name)
			at.extension = cmp.Or(at.extension, f)
		}
	}
}

func (l *linker) declareGroups(fields []*field, in *scope, prefix string) {
	for _, f := range fields {
		if f.group != nil {
			l.declareMessage(f.group, in, prefix)
		}
	}
}

func (l *linker) declareMessage(m *message, in *scope, prefix string) {
	at := in.child(m.name)
	if at.isType() {
		l.refuse("the type %s is defined twice", l.join(prefix, m.name))
	} else {
		at.message = m
	}
	if !l.file.isBuiltin {
		m.file, m.fullName, m.scope = l.file, l.join(prefix, m.name), at
	}
	l.declare(&m.declarations, at, m.fullName)
	l.declareGroups(m.fields, at, m.fullName)
}

// resolve sets the types of the fields in d.
func (l *linker) resolve(d *declarations, in *scope, prefix string) {
	for _, e := range d.extends {
		if !l.file.isBuiltin {
			l.resolveUse(&e.target, in)
			for _, f := range e.fields {
				l.resolveField(f, in)
				f.fullName, f.hasPresence = l.join(prefix, f.name), true
			}
		}
		for _, f := range e.fields {
			if e.target.message != nil && f.kind != 0 {
				key := extensionKey{e.target.message.fullName, f.number}
				l.extensions[key] = cmp.Or(l.extensions[key], f)
			}
		}
	}
	if !l.file.isBuiltin {
		for _, m := range d.messages {
			l.resolveMessage(m)
		}
	}
}

func (l *linker) resolveMessage(m *message) {
	outer := l.features
	defer func() { l.features = outer }()
	l.features = outer.with(l.file, m.options)
	for _, f := range m.fields {
		l.resolveField(f, m.scope)
		if f.kind == protoreflect.GroupKind && f.group == nil && isDeclaredEntry(m) {
			f.kind = protoreflect.MessageKind
		}
	}
	m.index()
	key, value := m.byNumber[1], m.byNumber[2]
	m.isEntry = isDeclaredEntry(m) && len(m.fields) == 2 && key != nil && value != nil &&
		scalarKind(key.typeName) != 0 && !key.isRepeated() && !value.isRepeated() && len(m.oneofs) == 0
	m.wellKnown = findWellKnown(m)
	l.resolve(&m.declarations, m.scope, m.fullName)
}

func isDeclaredEntry(m *message) bool { return findOption(m.options, "map_entry") == "true" }

func (m *message) index() {
	m.usable, m.byNumber, m.byName = nil, map[int32]*field{}, map[string]*field{}
	for _, f := range m.fields {
		if f.kind != 0 && m.byNumber[f.number] == nil && m.byName[f.name] == nil {
			f.index = len(m.usable)
			m.usable, m.byNumber[f.number], m.byName[f.name] = append(m.usable, f), f, f
		}
	}
	for _, f := range m.usable {
		name := cmp.Or(findOption(f.options, "json_name"), camelCase(f.name))
		m.byName[name] = cmp.Or(m.byName[name], f)
	}
}

func (l *linker) resolveField(f *field, in *scope) {
	f.kind, f.message, f.enum = scalarKind(f.typeName), nil, nil
	switch {
	case f.group != nil:
		f.kind, f.message = protoreflect.GroupKind, f.group
		l.resolveMessage(f.group)
	case f.keyType != "":
		entry := &message{name: entryName(f.name), file: l.file, scope: in, fields: []*field{
			{typeName: f.keyType, name: "key", number: 1}, {typeName: f.typeName, name: "value", number: 2},
		}}
		entry.options = []option{{"map_entry", jsontree.New(jsontree.Bool, "true")}}
		l.resolveMessage(entry)
		f.message = entry
		if f.kind = 0; entry.isEntry {
			f.kind = protoreflect.MessageKind
		}
	case f.kind == 0:
		switch at := l.find(in, f.typeName, (*scope).isType, &l.budget); {
		case at.message != nil:
			f.kind, f.message = protoreflect.MessageKind, at.message
		case at.enum != nil:
			f.kind, f.enum = protoreflect.EnumKind, at.enum
		default:
			l.refuseType(f.typeName)
		}
	}
	l.applyFeatures(f)
	if !f.isRepeated() {
		l.noteOtherUse(f.message)
	}
}

func (l *linker) applyFeatures(f *field) {
	own := l.features
	if f.oneof != nil {
		own = own.with(l.file, f.oneof.options)
	}
	own = own.with(l.file, f.options)
	if own.messageEncoding == "DELIMITED" && f.message != nil && !isDeclaredEntry(f.message) {
		f.kind = protoreflect.GroupKind
	}
	packed := findOption(f.options, "packed")
	f.packed = f.isRepeated() && isNumeric(f.kind) && (packed == "true" || own.repeatedEncoding == "PACKED" && packed != "false")
	f.required = f.label == "required" || own.presence == "LEGACY_REQUIRED" && !f.isRepeated() && f.oneof == nil
	isOptional := f.label != "" && l.file.edition == "" // In an edition, only Confluent's form has this label.
	f.hasPresence = !f.isRepeated() && (own.presence != "IMPLICIT" || isOptional || f.oneof != nil || f.message != nil)
}

func (l *linker) noteOtherUse(m *message) {
	if m != nil && !m.file.isBuiltin {
		m.hasOtherUse = true
	}
}

func (l *linker) resolveUse(u *typeUse, in *scope) {
	if u.message = l.find(in, u.name, (*scope).isMessage, &l.budget).message; u.message == nil {
		l.refuseType(u.name)
	}
	l.noteOtherUse(u.message)
}

func (l *linker) refuseType(name string) {
	l.refuse("the type %s is not defined; define it, or import its file and list that file in the references", name)
}

// entryName names the entry of a map. Confluent keeps a name of one word in lower case, unlike protoc.
func entryName(fieldName string) string {
	if strings.Contains(fieldName, "_") {
		fieldName = camelCase("_" + fieldName)
	}
	return fieldName + "Entry"
}
