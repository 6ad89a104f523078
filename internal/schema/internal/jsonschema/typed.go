package jsonschema

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
	"github.com/moldau-broker/moldau/internal/schema/typed"
)

// Type returns the shape of the schema's values.
//
// JSON does not say which branch of a union a value has, and it may fit several. So a union has a branch for each
// kind of JSON, and the objects of all its branches are one struct with all their properties.
func (s *Schema) Type() (*typed.Type, error) {
	sh := shaper{walk.NewShaper((*node).uses)}
	return sh.Result(sh.typeOf([]*node{s.root}, 0))
}

// uses returns the schemas that shape a value of n or its parts.
func (n *node) uses() []*node {
	var used []*node
	if n.kind != kindNot && n.kind != kindIf {
		used = slices.Clone(n.parts)
	}
	if n.constraints != nil {
		used = append(used, n.items.target(), n.additional.target())
		for _, name := range n.properties.names {
			used = append(used, n.properties.byName[name])
		}
	}
	return used
}

// valueKinds is a set of the kinds of values, without null.
type valueKinds uint8

const (
	booleans valueKinds = 1 << iota
	integers
	fractions
	texts
	arrays
	objects
	allKinds = 1<<iota - 1
)

func kindOfValue(v *jsontree.Value) valueKinds {
	if v.IsInteger() {
		return integers
	}
	return [...]valueKinds{
		jsontree.Bool: booleans, jsontree.Number: integers | fractions, jsontree.String: texts, jsontree.Array: arrays, jsontree.Object: objects,
	}[v.Kind()]
}

type shaper struct{ *walk.Shaper[*node] }

// collect returns the kinds that n allows, and adds the schemas of strings, arrays and objects in n to found.
func (s shaper) collect(n *node, found *[]*node) (kinds valueKinds) {
	if n = n.target(); !s.Enter() {
		return allKinds
	}
	defer s.Leave()
	switch n.kind {
	case kindNothing, kindNull:
		return 0
	case kindBoolean:
		return booleans
	case kindNumber:
		if n.isInteger {
			return integers
		}
		kinds = integers | fractions
	case kindString, kindArray, kindObject:
		*found, kinds = append(*found, n), texts<<(n.kind-kindString)
	case kindEnum:
		s.Spend(len(n.source.Items))
		for _, v := range n.source.Items {
			kinds |= kindOfValue(v)
		}
	case kindAllOf:
		kinds = allKinds
		for _, part := range n.parts {
			kinds &= s.collect(part, found)
		}
	case kindAnyOf, kindOneOf:
		for _, part := range n.parts {
			kinds |= s.collect(part, found)
		}
	default:
		return allKinds
	}
	// Strictly, "properties" without a "type" allows all values. Its authors mean an object.
	if n.untyped && len(n.properties.names) == 0 {
		return allKinds
	}
	return kinds
}

// typeOf returns the type of a value that fits one of the schemas.
func (s shaper) typeOf(schemas []*node, depth int) *typed.Type {
	var kinds valueKinds
	var found []*node
	for _, n := range schemas {
		kinds |= s.collect(n, &found)
	}
	if kinds&fractions != 0 && kinds != allKinds {
		kinds &^= integers
	}
	switch isOne := kinds&(kinds-1) == 0; {
	case !s.Count(), kinds == 0, kinds == allKinds, depth == typed.MaxDepth && (!isOne || kinds >= arrays):
		return typed.JSON()
	case isOne:
		return s.typeOfKind(kinds, found, depth)
	}
	union := &typed.Type{Kind: typed.Struct, IsUnion: true}
	for i, name := range [...]string{"boolean", "integer", "number", "string", "array", "object"} {
		if kind := valueKinds(1 << i); kinds&kind != 0 {
			union.Fields = append(union.Fields, typed.Field{Name: name, Key: name, Type: s.typeOfKind(kind, found, depth+1)})
		}
	}
	return union
}

func (s shaper) typeOfKind(kind valueKinds, found []*node, depth int) *typed.Type {
	switch kind {
	case booleans:
		return &typed.Type{Kind: typed.Boolean}
	case integers:
		return &typed.Type{Kind: typed.Long}
	case fractions:
		return &typed.Type{Kind: typed.Double}
	}
	found = slices.DeleteFunc(slices.Clone(found), func(n *node) bool { return texts<<(n.kind-kindString) != kind })
	switch {
	case kind == texts:
		return stringType(found)
	case depth == typed.MaxDepth, len(found) == 0:
		return typed.JSON()
	case kind == objects:
		return s.objectType(found, depth)
	}
	var items []*node
	for _, n := range found {
		if items = append(items, n.items); len(n.prefixItems) > 0 {
			return typed.JSON()
		}
	}
	return typed.ListOf(s.typeOf(items, depth+1))
}

func stringType(found []*node) *typed.Type {
	kind := typed.String
	if len(found) > 0 && !slices.ContainsFunc(found, func(n *node) bool { return n.format != found[0].format }) {
		switch found[0].format {
		case "date-time":
			kind = typed.TimestampTZ
		case "date":
			kind = typed.Date
		}
	}
	return &typed.Type{Kind: kind}
}

func (s shaper) objectType(found []*node, depth int) *typed.Type {
	var names []string
	var others []*node
	byName := map[string][]*node{}
	for _, n := range found {
		if !s.Spend(len(n.properties.names)) || s.IsOpaque(n, depth) {
			return typed.JSON()
		}
		for _, name := range n.properties.names {
			if byName[name] == nil {
				names = append(names, name)
			}
			byName[name] = append(byName[name], n.properties.byName[name])
		}
		if others = append(others, n.additional); len(n.patternProperties.names) > 0 {
			others = append(others, anything)
		}
	}
	if len(names) == 0 {
		if value := s.typeOf(others, depth+1); !value.IsJSON {
			return typed.MapOf(typed.String, value)
		}
		return typed.JSON()
	}
	t := &typed.Type{Kind: typed.Struct}
	for _, name := range names {
		t.Fields = append(t.Fields, typed.Field{Name: name, Key: name, Type: s.typeOf(byName[name], depth+1)})
	}
	return t
}

// Read adds a value of size bytes to v. t is the result of [Schema.Type]. It checks only the kinds of values.
func Read(v *typed.Values, t *typed.Type, value *jsontree.Value, size int) error {
	return typedReader{v, walk.MaxValues(size)}.read(value, t)
}

type typedReader struct {
	*typed.Values

	maxSize int
}

func (r typedReader) read(value *jsontree.Value, t *typed.Type) error {
	switch kind := value.Kind(); {
	case r.Size() > r.maxSize:
		return walk.ErrBudget
	case kind == jsontree.Missing, kind == jsontree.Null:
		r.AddNull()
	case t.IsJSON:
		r.AddAppended(jsontree.Style{}.Append(r.Data, value))
	case t.IsUnion:
		return r.readUnion(value, t)
	case kind == jsontree.Bool && t.Kind == typed.Boolean:
		r.AddBoolean(value.Text == "true")
	case kind == jsontree.Number && t.Kind == typed.Long:
		return r.readInteger(value)
	case kind == jsontree.Number && t.Kind == typed.Double:
		if f, err := strconv.ParseFloat(value.Text, 64); err == nil {
			if math.Abs(f) >= 1<<53 && !strings.ContainsAny(value.Text, ".eE") && strconv.FormatFloat(f, 'f', 0, 64) != value.Text {
				r.NoteLoss(len(r.Items), typed.Rounded) // Such an integer is likely an id.
			}
			r.AddFloat(f)
		} else {
			r.AddUnfit(typed.OutOfRange)
		}
	case kind == jsontree.String && t.Kind > typed.Decimal && t.Kind < typed.Struct:
		r.readString(value.Text, t.Kind)
	case kind == jsontree.Object && t.Kind == typed.Struct:
		at, known := r.Begin(), 0
		for _, f := range t.Fields {
			part := value.Get(f.Key)
			if part != nil {
				known++
			}
			if err := r.read(part, f.Type); err != nil {
				return walk.In(f.Key, err)
			}
		}
		if known < len(value.Keys) {
			r.NoteLoss(at, typed.UnknownFields)
		}
		r.End(at, 0)
	case kind == jsontree.Array && t.Kind == typed.List, kind == jsontree.Object && t.Kind == typed.Map:
		at := r.Begin()
		for i, part := range value.Items {
			if t.Kind == typed.Map {
				r.AddAppended(append(r.Data, value.Keys[i]...))
			}
			if err := r.read(part, t.Fields[len(t.Fields)-1].Type); err != nil {
				return walk.InItem(i, err)
			}
		}
		r.End(at, len(value.Items)) // The keys of a tree differ.
	default:
		return errWrongKind(value)
	}
	return nil
}

func errWrongKind(value *jsontree.Value) error {
	return walk.Errorf("the schema does not allow %s", value.Kind())
}

func (r typedReader) readUnion(value *jsontree.Value, t *typed.Type) error {
	names := [...]string{jsontree.Bool: "boolean", jsontree.Number: "number", jsontree.String: "string", jsontree.Array: "array", jsontree.Object: "object"}
	chosen := slices.IndexFunc(t.Fields, func(f typed.Field) bool {
		return f.Key == names[value.Kind()] || f.Key == "integer" && value.Is(jsontree.Number)
	})
	if chosen < 0 {
		return errWrongKind(value)
	}
	at := r.Begin()
	for i, f := range t.Fields {
		if i != chosen {
			r.AddNull()
		} else if err := r.read(value, f.Type); err != nil {
			return err
		}
	}
	r.End(at, 0)
	return nil
}

func (r typedReader) readInteger(value *jsontree.Value) error {
	if n, err := strconv.ParseInt(value.Text, 10, 64); err == nil {
		r.AddNumber(n)
		return nil
	}
	switch exact := jsontree.ParseNumber(value.Text); { // 1.0 and 1e3 are integers too.
	case exact != nil && !exact.IsInt():
		return walk.Errorf("want an integer, not %s", value)
	case exact != nil && exact.Num().IsInt64():
		r.AddNumber(exact.Num().Int64())
	default:
		r.AddUnfit(typed.OutOfRange)
	}
	return nil
}

// readString does not refuse a text that lacks its format, because most validators do not check formats.
func (r typedReader) readString(text string, kind typed.Kind) {
	switch kind {
	case typed.String:
		r.AddAppended(append(r.Data, text...))
	case typed.Date:
		if t, err := time.Parse(time.DateOnly, text); err == nil {
			r.AddDate(t.Unix() / (24 * 3600))
		} else {
			r.AddUnfit(typed.NoDate)
		}
	default:
		if t, err := time.Parse(time.RFC3339Nano, text); err == nil {
			r.AddTimestamp(t.Unix(), int64(t.Nanosecond()))
		} else {
			r.AddUnfit(typed.NoDateTime)
		}
	}
}
