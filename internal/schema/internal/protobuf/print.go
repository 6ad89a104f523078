package protobuf

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// form chooses among the texts of a file. The zero value prints it as it was written.
type form struct {
	normalize bool
	// isMeaning needs normalize, and also removes the differences that Confluent's normalized text still has.
	isMeaning bool
	// The others leave out what Confluent's registry loses. isConfluents concerns the edition and weak imports.
	isConfluents, dropsCustomOptions, flattensGroups, roundsNumbers, sortsAllValues bool
}

// printer writes the layout that Confluent stores. Every byte counts, because the guid is a hash of the text.
type printer struct {
	strings.Builder
	form
	*Schema

	in     *scope // In which the names of options are resolved.
	budget walk.Budget
	indent int
	inLine bool
}

// printf indents each line that it begins, even an empty one. A newline may only be the end of format.
func (p *printer) printf(format string, args ...any) {
	if !p.inLine {
		p.WriteString(strings.Repeat("  ", p.indent))
	}
	fmt.Fprintf(p, format, args...)
	p.inLine = !strings.HasSuffix(format, "\n")
}

// section prints the items after a newline, if there are any. After a brace the newline ends the line. Later it
// makes an empty line, which is indented as the enclosing declaration is.
func section[T any](p *printer, indent int, items []T, printItem func(T)) {
	if len(items) == 0 {
		return
	}
	p.printf("\n")
	p.indent += indent
	for _, item := range items {
		printItem(item)
	}
	p.indent -= indent
}

// sorted returns a sorted copy if the printer normalizes.
func sorted[T any](p *printer, items []T, compare func(a, b T) int) []T {
	if !p.normalize {
		return items
	}
	return slices.SortedStableFunc(slices.Values(items), compare)
}

func (s *Schema) print(how form) string {
	f := s.file
	p := &printer{form: how, Schema: s, in: s.packageScope(f), budget: walk.ForSchema()}
	p.dialect()
	if f.pkg != "" {
		p.printf("package %s;\n", f.pkg)
	}
	imports := slices.Clone(sorted(p, f.imports, func(a, b importedFile) int { return cmp.Compare(a.path, b.path) }))
	slices.SortStableFunc(imports, func(a, b importedFile) int { return cmp.Compare(a.modifier, b.modifier) })
	if p.isMeaning || p.isConfluents {
		imports = slices.DeleteFunc(imports, func(i importedFile) bool { return i.modifier == "weak" || i.modifier == "option" })
	}
	if p.normalize {
		imports = slices.Compact(imports)
	}
	section(p, 0, imports, func(i importedFile) {
		p.printf("%s \"%s\";\n", strings.TrimSpace("import "+i.modifier), escape(i.path))
	})
	section(p, 0, p.options("FileOptions", f.options), p.optionStatement)
	p.types(0, &f.declarations, nil)
	section(p, 0, p.extends(f.extends), p.extend)
	section(p, 0, f.services, p.service)
	if p.Len() == 0 && f.syntax != "" && !p.isMeaning { // No registry stores an empty text.
		p.printf("syntax = %q;\n", f.syntax)
	}
	return p.String()
}

func (p *printer) dialect() {
	switch f := p.file; {
	case p.isMeaning:
	case p.hasEditionStatement():
		p.printf("edition = %q;\n", f.edition)
	case f.edition != "" && f.editionForm == asComment && !p.isConfluents:
		p.printf("%s%q;\n", editionComment, f.edition)
	case f.syntax == "proto3" || f.syntax != "" && !p.normalize:
		p.printf("syntax = %q;\n", f.syntax)
	}
}

func (p *printer) hasEditionStatement() bool {
	return p.file.edition != "" && p.file.editionForm == asStatement && !p.isMeaning
}

// keyword prints the word that begins a message or an enum.
func (p *printer) keyword(visibility, word string) {
	if visibility != "" && p.hasEditionStatement() {
		p.printf("%s ", visibility)
	}
	p.printf("%s ", word)
}

// types prints the messages and then the enums, in one section. A stored text never changes their order, because a
// record names its message by position. fields are those of the enclosing message.
func (p *printer) types(indent int, d *declarations, fields []*field) {
	messages, enums := slices.Clone(d.messages), slices.Clone(d.enums)
	if p.normalize {
		messages = slices.DeleteFunc(messages, (*message).isOnlyEntry)
	}
	if p.flattensGroups {
		var rest []*field
		messages, rest = d.placeGroups(messages, fields)
		for _, f := range rest {
			if f.group != nil {
				messages = append(messages, f.group)
			}
		}
	}
	if p.isMeaning {
		messages = slices.DeleteFunc(messages, (*message).isPlaceholder)
		slices.SortStableFunc(messages, func(a, b *message) int { return cmp.Compare(a.name, b.name) })
		slices.SortStableFunc(enums, func(a, b *enum) int { return cmp.Compare(a.name, b.name) })
	}
	var printers []func()
	for _, m := range messages {
		printers = append(printers, func() {
			p.keyword(m.visibility, "message")
			p.printf("%s", m.name)
			p.messageBody(m)
		})
	}
	for _, e := range enums {
		printers = append(printers, func() { p.enum(e) })
	}
	section(p, indent, printers, func(printType func()) { printType() })
}

func (p *printer) messageBody(m *message) {
	outer := p.in
	defer func() { p.in = outer }()
	p.in = m.scope
	p.printf(" {")
	p.rangeLists("reserved", m.reserved, maxFieldNumber)
	section(p, 1, p.options("MessageOptions", m.options), p.optionStatement)
	typesFirst := !p.isMeaning && !p.flattensGroups && slices.ContainsFunc(m.messages, (*message).isPlaceholder)
	if typesFirst {
		p.types(1, &m.declarations, m.fields)
	}
	var plain, groups []*field
	for _, f := range p.sortFields(m.fields) {
		switch {
		case f.oneof != nil:
		case f.group != nil && !p.flattensGroups:
			groups = append(groups, f)
		default:
			plain = append(plain, f)
		}
	}
	section(p, 1, plain, p.field)
	lowest := map[*oneof]int32{}
	for _, f := range m.fields {
		lowest[f.oneof] = min(cmp.Or(lowest[f.oneof], f.number), f.number)
	}
	section(p, 1, sorted(p, m.oneofs, func(a, b *oneof) int { return cmp.Compare(lowest[a], lowest[b]) }), func(o *oneof) {
		p.printf("oneof %s {", o.name)
		section(p, 1, p.options("OneofOptions", o.options), p.optionStatement)
		section(p, 1, p.sortFields(o.fields), p.field)
		p.printf("}\n")
	})
	section(p, 1, groups, p.field)
	p.rangeLists("extensions", m.extensions, maxFieldNumber)
	section(p, 1, p.extends(m.extends), p.extend)
	if !typesFirst {
		p.types(1, &m.declarations, m.fields)
	}
	p.printf("}\n")
}

func (p *printer) sortFields(fields []*field) []*field {
	return sorted(p, fields, func(a, b *field) int { return cmp.Compare(a.number, b.number) })
}

func (p *printer) typeName(f *field) string {
	switch {
	case f.group != nil || p.normalize && f.message != nil:
		return "." + f.message.fullName
	case p.normalize && f.enum != nil:
		return "." + f.enum.fullName
	}
	return f.typeName
}

func (p *printer) field(f *field) {
	asMap, asGroup := f.keyType != "" || p.normalize && f.isMap() && f.message.isOnlyEntry(), f.group != nil && !p.flattensGroups
	switch {
	case asMap:
	case f.label != "":
		p.printf("%s ", f.label)
	case p.isMeaning && p.file.syntax != "proto3" && f.oneof == nil: // As Confluent prints an edition.
		p.printf("optional ")
	}
	switch {
	case asGroup:
		p.printf("group %s", f.group.name)
	case f.keyType != "":
		p.printf("map<%s, %s> %s", f.keyType, p.typeName(f.message.fields[1]), f.name)
	case asMap:
		p.printf("map<%s, %s> %s", f.message.byNumber[1].typeName, p.typeName(f.message.byNumber[2]), f.name)
	default:
		p.printf("%s %s", p.typeName(f), f.name)
	}
	p.printf(" = %d", f.number)
	p.optionList(p.fieldOptions(f))
	if asGroup {
		p.messageBody(f.group)
	} else {
		p.printf(";\n")
	}
}

func (p *printer) fieldOptions(f *field) []option {
	var options []option
	for _, o := range f.options {
		switch {
		case p.isMeaning && o.name == "json_name" && o.value.Text == camelCase(f.name): // Some compilers write it for each field.
		case p.normalize && o.name == "default":
			options = append(options, option{o.name, p.mergeOne(f, o.value)})
		default:
			options = append(options, o)
		}
	}
	// These two are not options in a descriptor. They come last.
	rank := func(o option) int { return slices.Index([]string{"default", "json_name"}, o.name) }
	slices.SortStableFunc(options, func(a, b option) int { return rank(a) - rank(b) })
	return p.options("FieldOptions", options)
}

func (p *printer) rangeLists(keyword string, lists []rangeList, highest int32) {
	if p.normalize { // One range in each statement, and names last.
		var single []rangeList
		for _, list := range lists {
			if len(list.options) > 0 && !p.isMeaning { // A descriptor of generated code does not have them.
				single = append(single, list)
				continue
			}
			for i := range list.ranges {
				single = append(single, rangeList{ranges: list.ranges[i : i+1]})
			}
		}
		lists = sorted(p, single, func(a, b rangeList) int {
			return cmp.Or(cmp.Compare(a.ranges[0].name, b.ranges[0].name), cmp.Compare(a.ranges[0].first, b.ranges[0].first))
		})
	}
	section(p, 1, lists, func(list rangeList) {
		separator := keyword + " "
		for _, r := range list.ranges {
			switch {
			case r.isName && p.hasEditionStatement() && isIdentifier(r.name):
				p.printf("%s%s", separator, r.name)
			case r.isName:
				p.printf("%s\"%s\"", separator, escape(r.name))
			case r.first == r.last:
				p.printf("%s%d", separator, r.first)
			case r.last == highest || p.isMeaning && r.last >= maxFieldNumber: // Confluent has one max for fields and enums.
				p.printf("%s%d to max", separator, r.first)
			default:
				p.printf("%s%d to %d", separator, r.first, r.last)
			}
			separator = ", "
		}
		p.optionList(p.options("ExtensionRangeOptions", list.options))
		p.printf(";\n")
	})
}

func (p *printer) enum(e *enum) {
	p.keyword(e.visibility, "enum")
	p.printf("%s {", e.name)
	p.rangeLists("reserved", e.reserved, math.MaxInt32)
	options := p.options("EnumOptions", e.options)
	if p.inLine && len(options)+len(e.values) > 0 {
		p.printf("\n")
	}
	p.indent++
	for _, o := range options {
		p.optionStatement(o)
	}
	for _, v := range p.sortValues(e.values) {
		p.printf("%s = %d", v.name, v.number)
		p.optionList(p.options("EnumValueOptions", v.options))
		p.printf(";\n")
	}
	p.indent--
	p.printf("}\n")
}

// sortValues keeps the orders that have a meaning. The first value is the default, except in proto3. And of several
// names for a number, JSON has the first.
func (p *printer) sortValues(values []*enumValue) []*enumValue {
	byNumber := func(a, b *enumValue) int { return cmp.Compare(a.number, b.number) }
	switch {
	case p.sortsAllValues:
		return sorted(p, values, func(a, b *enumValue) int { return cmp.Or(byNumber(a, b), cmp.Compare(a.name, b.name)) })
	case p.file.syntax == "proto3" || len(values) == 0:
		return sorted(p, values, byNumber)
	}
	return slices.Concat(values[:1], sorted(p, values[1:], byNumber))
}

func (p *printer) use(u typeUse) string {
	name := u.name
	if p.normalize && u.message != nil {
		name = "." + u.message.fullName
	}
	if u.isStream {
		return "stream " + name
	}
	return name
}

func (p *printer) extends(list []*extend) []*extend {
	if p.normalize {
		list = joinExtends(list, p.use)
	}
	if p.isMeaning {
		slices.SortStableFunc(list, func(a, b *extend) int { return cmp.Compare(p.use(a.target), p.use(b.target)) })
	}
	return list
}

func (p *printer) extend(e *extend) {
	p.printf("extend %s {", p.use(e.target))
	section(p, 1, p.sortFields(e.fields), p.field)
	p.printf("}\n")
}

func (p *printer) service(s *service) {
	p.printf("service %s {", s.name)
	section(p, 1, p.options("ServiceOptions", s.options), p.optionStatement)
	section(p, 1, s.methods, func(m *method) {
		p.printf("rpc %s (%s) returns (%s)", m.name, p.use(m.input), p.use(m.output))
		if options := p.options("MethodOptions", m.options); len(options) > 0 {
			p.printf(" {")
			section(p, 1, options, p.optionStatement)
			p.printf("}")
		}
		p.printf(";\n")
	})
	p.printf("}\n")
}

func (p *printer) optionStatement(o option) {
	p.printf("option ")
	p.option(o)
	p.printf(";\n")
}

func (p *printer) option(o option) {
	p.printf("%s = ", o.name)
	p.value(o.value)
}

func (p *printer) optionList(options []option) {
	if len(options) == 0 {
		return
	}
	p.printf(" [")
	if len(options) == 1 {
		p.option(options[0])
	} else {
		lines(p, options, p.option)
	}
	p.printf("]")
}

// lines prints each item on an indented line, with commas between them.
func lines[T any](p *printer, items []T, printItem func(T)) {
	p.printf("\n")
	p.indent++
	for i, item := range items {
		if printItem(item); i < len(items)-1 {
			p.printf(",")
		}
		p.printf("\n")
	}
	p.indent--
}

func (p *printer) value(v *jsontree.Value) {
	switch v.Kind() {
	case jsontree.String:
		p.printf("\"%s\"", escape(v.Text))
	case jsontree.Array:
		p.printf("[")
		lines(p, v.Items, p.value)
		p.printf("]")
	case jsontree.Object:
		p.printf("{")
		lines(p, sorted(p, v.Keys, strings.Compare), func(key string) {
			p.printf("%s: ", key)
			p.value(v.Get(key))
		})
		p.printf("}")
	default:
		p.printf("%s", v.Text)
	}
}
