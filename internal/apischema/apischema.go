// Package apischema derives JSON schemas from Go types and validates JSON against them. It supports only
// what package testapi needs. A general validation library is not used, because it would be linked
// into every broker binary.
//
// The tags json, doc, default, enum, min and max describe a struct field. A field is optional if it
// has a default, has the json option omitzero, or is a pointer. All other fields are required. A
// pointer field without omitzero may also be null.
package apischema

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// Schema is a JSON schema. The zero value accepts everything.
type Schema struct {
	// Types has the JSON type, followed by "null" if that is allowed too.
	Types       []string           `json:"type,omitempty"`
	Description string             `json:"description,omitempty"`
	Default     any                `json:"default,omitempty"`
	Enum        []string           `json:"enum,omitempty"`
	Minimum     *int64             `json:"minimum,omitempty"`
	Maximum     *int64             `json:"maximum,omitempty"`
	Items       *Schema            `json:"items,omitempty"`
	Properties  map[string]*Schema `json:"properties,omitempty"`
	Required    []string           `json:"required,omitempty"` // In the order of the struct's fields.
	// Additional describes the properties that are not listed in Properties. For a struct it is false,
	// which forbids them. For a map it is the *Schema of the map's values.
	Additional any `json:"additionalProperties,omitempty"`
}

// Enum is implemented by string types that have too many allowed values to list them in an "enum"
// struct tag.
type Enum interface{ EnumValues() []string }

// FromType returns the schema of a type.
func FromType(t reflect.Type) *Schema {
	if t == reflect.TypeFor[json.RawMessage]() {
		return &Schema{}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return FromType(t.Elem())
	case reflect.Interface:
		return &Schema{}
	case reflect.Bool:
		return &Schema{Types: []string{"boolean"}}
	case reflect.Int, reflect.Int16, reflect.Int32, reflect.Int64:
		highest := int64(math.MaxInt64) >> (64 - t.Bits())
		return &Schema{Types: []string{"integer"}, Minimum: new(-highest - 1), Maximum: &highest}
	case reflect.String:
		s := &Schema{Types: []string{"string"}}
		if enum, ok := reflect.Zero(t).Interface().(Enum); ok {
			s.Enum = enum.EnumValues()
		}
		return s
	case reflect.Slice:
		return &Schema{Types: []string{"array"}, Items: FromType(t.Elem())}
	case reflect.Map:
		return &Schema{Types: []string{"object"}, Additional: FromType(t.Elem())}
	case reflect.Struct:
		s := &Schema{Types: []string{"object"}, Properties: map[string]*Schema{}, Additional: false}
		for _, field := range reflect.VisibleFields(t) {
			if field.IsExported() && !field.Anonymous {
				s.addProperty(field)
			}
		}
		return s
	default:
		panic("BUG: no JSON schema for the type " + t.String())
	}
}

func (s *Schema) addProperty(field reflect.StructField) {
	p := FromType(field.Type)
	p.Description = field.Tag.Get("doc")
	if lowest, err := strconv.ParseInt(field.Tag.Get("min"), 10, 64); err == nil {
		p.Minimum = &lowest
	}
	if highest, err := strconv.ParseInt(field.Tag.Get("max"), 10, 64); err == nil {
		p.Maximum = &highest
	}
	if values, ok := field.Tag.Lookup("enum"); ok {
		p.Enum = strings.Split(values, ",")
	}
	if text, ok := field.Tag.Lookup("default"); ok {
		p.Default = p.ParseParameter(text)
	}
	name, optional := strings.CutSuffix(field.Tag.Get("json"), ",omitzero")
	switch {
	case optional || p.Default != nil:
	case field.Type.Kind() == reflect.Pointer:
		p.Types = append(p.Types, "null")
	default:
		s.Required = append(s.Required, name)
	}
	s.Properties[name] = p
}

// HasType reports whether the schema has the given JSON type.
func (s *Schema) HasType(jsonType string) bool { return slices.Contains(s.Types, jsonType) }

// ParseParameter converts text from a URL or a command line to a JSON value. It does not check that
// the value has the schema's type; ValidateAndFillDefaults does that.
func (s *Schema) ParseParameter(text string) any {
	if value, err := ParseJSON([]byte(text)); err == nil && !s.HasType("string") {
		return value
	}
	return text
}

// ParseJSON parses JSON without losing the precision of numbers.
func ParseJSON(text []byte) (value any, err error) {
	if err := json.Unmarshal(text, new(json.RawMessage)); err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&value)
	return value, err
}

// ValidateAndFillDefaults checks a value from ParseJSON against the schema and fills in the defaults. It changes
// the value in place and returns it. Error messages use the path argument as the name of the value.
func (s *Schema) ValidateAndFillDefaults(path string, value any) (_ any, err error) {
	if s.Types == nil {
		return value, nil
	}
	switch v := value.(type) {
	case nil:
		if s.HasType("null") {
			return value, nil
		}
	case bool:
		if s.HasType("boolean") {
			return v, nil
		}
	case string:
		if s.Enum != nil && !slices.Contains(s.Enum, v) {
			return nil, fmt.Errorf("%s must be one of %s", path, strings.Join(s.Enum, ", "))
		}
		if s.HasType("string") {
			return v, nil
		}
	case json.Number:
		if s.HasType("integer") {
			return s.validateInteger(path, v)
		}
	case []any:
		if s.HasType("array") {
			for i := 0; i < len(v) && err == nil; i++ {
				v[i], err = s.Items.ValidateAndFillDefaults(fmt.Sprintf("%s[%d]", path, i), v[i])
			}
			return v, err
		}
	case map[string]any:
		if s.HasType("object") {
			return v, s.validateAndFillObject(path, v)
		}
	}
	return nil, fmt.Errorf("%s must have the type %s", path, s.Types[0])
}

func (s *Schema) validateInteger(path string, number json.Number) (int64, error) {
	n, err := number.Int64()
	if f, _ := number.Float64(); err != nil && f == math.Trunc(f) && math.Abs(f) <= 1<<53 {
		n, err = int64(f), nil // JSON Schema counts 1.0 and 1e3 as integers.
	}
	if err != nil || n < *s.Minimum || n > *s.Maximum {
		return 0, fmt.Errorf("%s must be an integer from %d to %d", path, *s.Minimum, *s.Maximum)
	}
	return n, nil
}

func (s *Schema) validateAndFillObject(path string, object map[string]any) (err error) {
	ofMapValues, _ := s.Additional.(*Schema)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		p := cmp.Or(s.Properties[name], ofMapValues)
		if p == nil {
			return fmt.Errorf("%s has no field %q; its fields are %v", path, name, slices.Sorted(maps.Keys(s.Properties)))
		}
		if object[name], err = p.ValidateAndFillDefaults(path+"."+name, object[name]); err != nil {
			return err
		}
	}
	for _, name := range s.Required {
		if _, ok := object[name]; !ok {
			return fmt.Errorf("%s needs the field %q", path, name)
		}
	}
	for name, p := range s.Properties {
		if _, ok := object[name]; !ok && p.Default != nil {
			object[name] = p.Default
		}
	}
	return nil
}

// FilterProperties returns the schema of an object with only the properties for which keep returns true.
func (s *Schema) FilterProperties(keep func(name string) bool) *Schema {
	part := *s
	part.Required = slices.DeleteFunc(slices.Clone(s.Required), func(name string) bool { return !keep(name) })
	part.Properties = maps.Clone(s.Properties)
	maps.DeleteFunc(part.Properties, func(name string, _ *Schema) bool { return !keep(name) })
	return &part
}
