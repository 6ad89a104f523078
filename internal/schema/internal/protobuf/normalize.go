package protobuf

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

// One option has many spellings: (rule).most = 3, (shop.rule) = {most: 0x3}, or bytes in a descriptor. This file
// gives all of them one form, with the help of the option's definition. That form can be far longer, so it has a
// budget. When that is spent, the remaining options keep their names.

// confluentOptions are the built-in options that Confluent's registry reads from a descriptor, in the order in which it
// prints them. Those of confluent/meta.proto follow. It drops all others.
var confluentOptions = []string{
	"java_package", "java_outer_classname", "java_multiple_files", "java_generate_equals_and_hash", "java_string_check_utf8", "optimize_for",
	"go_package", "cc_generic_services", "java_generic_services", "py_generic_services", "no_standard_descriptor_accessor", "allow_alias",
	"ctype", "packed", "jstype", "deprecated", "cc_enable_arenas", "objc_class_prefix", "csharp_namespace", "swift_prefix", "php_class_prefix",
	"php_namespace", "php_metadata_namespace", "ruby_package", "map_entry", "idempotency_level", "debug_redact", "retention", "targets",
	"edition_defaults", "features", "feature_support", "default", "json_name",
}

var confluentFeatures = []string{"field_presence", "enum_type", "repeated_field_encoding", "utf8_validation", "message_encoding", "json_format"}

// confluentRank returns the place of an option in Confluent's order. known is false for an option that it drops.
func confluentRank(o option) (rank int, known bool) {
	if i := slices.Index(confluentOptions, o.name); i >= 0 {
		return i, true
	}
	if strings.HasPrefix(o.name, "(confluent.") {
		return len(confluentOptions), len(o.value.Keys) > 0
	}
	return len(confluentOptions) + 1, false
}

// options returns the options of a declaration as the printer's form wants them. kind names their message, such as
// FieldOptions.
func (p *printer) options(kind string, given []option) []option {
	if p.normalize && len(given) > 0 {
		given = p.mergeOptions(builtins().messages["google.protobuf."+kind], given)
	}
	var kept []option
	for _, o := range given {
		if p.dropsCustomOptions && o.name == "features" {
			known := jsontree.New(jsontree.Object, "")
			for _, name := range o.value.Keys {
				if slices.Contains(confluentFeatures, name) {
					known.Set(name, o.value.Get(name))
				}
			}
			o.value = known
		}
		_, known := confluentRank(o)
		if isEmpty := o.name == "features" && len(o.value.Keys) == 0; (known || !p.dropsCustomOptions) && (!isEmpty || !p.isMeaning) {
			kept = append(kept, o)
		}
	}
	return kept
}

// mergeOptions returns each option once, or once for each element of a list, with its full name, and sorted by that.
func (p *printer) mergeOptions(target *message, given []option) (merged []option) {
	var objects []*jsontree.Value
	for _, o := range given {
		depth := strings.Count(o.name, ".") // Each level is printed on two indented lines.
		if object := o.asObject(); p.budget.Spend(depth*depth) && p.findKey(target, object.Keys[0]) != nil {
			objects = append(objects, object)
		} else { // Nothing is known of it, so it keeps its name.
			merged = append(merged, option{o.name, p.mergeOne(nil, o.value)})
		}
	}
	all := p.mergeObjects(target, objects)
	for i, key := range all.Keys {
		values := elements(all.Items[i])
		if !p.budget.Spend(len(key) * len(values) / 2) { // Each element repeats the name.
			values = all.Items[i : i+1]
		}
		for _, v := range values {
			merged = append(merged, option{optionName(key), v})
		}
	}
	slices.SortStableFunc(merged, func(a, b option) int { return cmp.Compare(strings.Trim(a.name, "()"), strings.Trim(b.name, "()")) })
	return merged
}

// findKey returns the field or the extension that a key of an object names, or nil. m may be nil.
func (p *printer) findKey(m *message, key string) *field {
	if strings.HasPrefix(key, "[") {
		f := p.find(p.in, strings.Trim(key, "[]"), (*scope).isExtension, &p.budget).extension
		if f != nil {
			p.budget.Spend(len(f.fullName) / 2)
		}
		return f
	}
	if m == nil {
		return nil
	}
	return m.byName[key]
}

// mergeObjects returns one new object for the parts of a message. m is nil if its type is unknown.
func (p *printer) mergeObjects(m *message, parts []*jsontree.Value) *jsontree.Value {
	var keys []string
	fields, values := map[string]*field{}, map[string][]*jsontree.Value{}
	for _, part := range parts {
		for i, key := range part.Keys {
			f := p.findKey(m, key)
			if f != nil && f.fullName != "" {
				key = "[" + f.fullName + "]"
			}
			if _, seen := fields[key]; !seen {
				keys = append(keys, key)
			}
			fields[key], values[key] = f, append(values[key], elements(part.Items[i])...)
		}
	}
	object := jsontree.New(jsontree.Object, "")
	for _, key := range keys {
		for _, v := range p.mergeValues(fields[key], values[key]) {
			addMember(object, key, v)
		}
	}
	return object
}

// mergeValues returns the values that a field has after all the given ones were set. f is nil if it is unknown.
func (p *printer) mergeValues(f *field, given []*jsontree.Value) (values []*jsontree.Value) {
	if f != nil && !f.isRepeated() && len(given) > 1 {
		if !slices.ContainsFunc(given, func(v *jsontree.Value) bool { return !v.Is(jsontree.Object) }) {
			return []*jsontree.Value{p.mergeObjects(f.message, given)}
		}
		given = given[len(given)-1:]
	}
	for _, v := range given {
		// A descriptor has no trace of a zero in a field without presence.
		if v = p.mergeOne(f, v); !p.isMeaning || f == nil || f.hasPresence || f.isRepeated() || !isZero(f, v) {
			values = append(values, v)
		}
	}
	if p.isMeaning && f != nil && f.isMap() {
		keyOf := func(entry *jsontree.Value) string { return cmp.Or(entry.Get("key"), entry).Text }
		slices.SortStableFunc(values, func(a, b *jsontree.Value) int { return cmp.Compare(keyOf(a), keyOf(b)) })
	}
	return values
}

func isZero(f *field, v *jsontree.Value) bool {
	switch {
	case f.enum != nil:
		return f.enum.byName[v.Text] != nil && f.enum.byName[v.Text].number == 0
	case v.Is(jsontree.String):
		return v.Text == ""
	}
	return v.Text == "0" || v.Text == "false"
}

// mergeOne returns one value in its normal form. f is nil if the field is unknown.
func (p *printer) mergeOne(f *field, v *jsontree.Value) *jsontree.Value {
	if f == nil {
		f = &field{}
	}
	switch {
	case v.Is(jsontree.Object):
		return p.mergeObjects(f.message, []*jsontree.Value{v})
	case v.Is(jsontree.Array):
		list := jsontree.New(jsontree.Array, "")
		for _, item := range v.Items {
			list.Items = append(list.Items, p.mergeOne(f, item))
		}
		return list
	case v.Is(jsontree.String):
		return v
	case p.isMeaning && f.kind == protoreflect.BytesKind: // Confluent prints such a default without quotes.
		return jsontree.New(jsontree.String, v.Text)
	case p.isMeaning && f.kind == protoreflect.BoolKind:
		return plainBool(v)
	case p.isMeaning && f.enum != nil:
		named := f.enum.byName[v.Text]
		if number, err := strconv.ParseInt(v.Text, 0, 32); err == nil {
			named = &enumValue{name: v.Text, number: int32(number)}
		}
		if named != nil { // Of several names for a number, a descriptor gives the lowest.
			return jsontree.New(jsontree.Bool, f.enum.nameOf(named))
		}
	}
	return jsontree.New(v.Kind(), p.number(f.kind, v.Text))
}

// plainBool turns the text format's other spellings of a boolean, such as True and t, into true or false.
func plainBool(v *jsontree.Value) *jsontree.Value {
	if b, err := strconv.ParseBool(v.Text); err == nil {
		return jsontree.New(jsontree.Bool, strconv.FormatBool(b))
	}
	return v
}

// nameOf returns the same name for all values that have one number, whatever their order is.
func (e *enum) nameOf(v *enumValue) string {
	if lowest, ok := e.lowestNames[v.number]; ok {
		return lowest
	}
	return strconv.Itoa(int(v.number))
}

// number writes a number in decimal, without an exponent and without zeros at the end. It returns a word as it is.
func (p *printer) number(kind protoreflect.Kind, text string) string {
	const maxBytes = 40 // The exponent stays in a longer one.
	if text == "" || isLetter(text[0]) {
		return text
	}
	whole := defaultText(protoreflect.Int64Kind, text)
	x, err := strconv.ParseFloat(strings.TrimRight(whole, "fF"), 64)
	isFloat := kind == protoreflect.FloatKind || kind == protoreflect.DoubleKind
	if err != nil || math.IsInf(x, 0) || !strings.ContainsAny(whole, ".eEfF") && !(p.isMeaning && isFloat) {
		return whole
	}
	if p.roundsNumbers { // Java reads a float where that has the same digits, and prints three decimal places.
		if short, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'g', -1, 32), 64); short == x {
			x = float64(float32(x))
		}
		x, _ = strconv.ParseFloat(strconv.FormatFloat(x, 'f', 3, 64), 64)
	}
	bits := 64
	if p.isMeaning && kind == protoreflect.FloatKind {
		bits = 32
		if _, err := strconv.ParseFloat(strconv.FormatFloat(x, 'g', -1, 64), bits); err != nil { // It is too large.
			return map[bool]string{false: "inf", true: "-inf"}[x < 0]
		}
	}
	if plain := strconv.FormatFloat(x, 'f', -1, bits); len(plain) <= maxBytes {
		return plain
	}
	return strconv.FormatFloat(x, 'g', -1, bits)
}
