package columns

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/moldau-broker/moldau/internal/schema/typed"
)

// jsonType is a type in the JSON form of Iceberg's specification (appendix C). A primitive type is written as a JSON string, not as an object.
type jsonType struct {
	Type     string      `json:"type"`
	SchemaID *int32      `json:"schema-id,omitempty"`
	Fields   []jsonField `json:"fields,omitempty"`

	ElementID       int32     `json:"element-id,omitempty"`
	Element         *jsonType `json:"element,omitempty"`
	ElementRequired *bool     `json:"element-required,omitempty"`

	KeyID         int32     `json:"key-id,omitempty"`
	Key           *jsonType `json:"key,omitempty"`
	ValueID       int32     `json:"value-id,omitempty"`
	Value         *jsonType `json:"value,omitempty"`
	ValueRequired *bool     `json:"value-required,omitempty"`
}

type jsonField struct {
	ID       int32     `json:"id"`
	Name     string    `json:"name"`
	Required bool      `json:"required"`
	Type     *jsonType `json:"type"`
	Sources  []string  `json:"moldau-sources,omitempty"` // Readers of Iceberg ignore a key that they do not know.
	IsJSON   bool      `json:"moldau-json,omitempty"`    // Of the innermost field, because a type without parts has no keys.
}

// jsonObject is a jsonType without its methods, so that MarshalJSON and UnmarshalJSON do not call themselves forever.
type jsonObject jsonType

// MarshalJSON implements json.Marshaler.
func (t *jsonType) MarshalJSON() ([]byte, error) {
	if t.Fields == nil && t.Element == nil && t.Key == nil {
		return json.Marshal(t.Type)
	}
	return json.Marshal((*jsonObject)(t))
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *jsonType) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		return json.Unmarshal(text, &t.Type)
	}
	return json.Unmarshal(text, (*jsonObject)(t))
}

// MarshalJSON returns the schema as an entry of "schemas" in Iceberg's metadata.json.
func (s *Schema) MarshalJSON() ([]byte, error) {
	t := toJSON(&Field{Kind: Struct, Fields: s.Fields})
	t.SchemaID = &s.ID
	return json.Marshal(t)
}

func toJSON(f *Field) *jsonType {
	t := &jsonType{Type: f.Kind.String()}
	switch f.Kind {
	case Struct:
		for _, part := range f.Fields {
			t.Fields = append(t.Fields, jsonField{ID: part.ID, Name: part.Name, Type: toJSON(part), Sources: part.Sources, IsJSON: part.innermost().IsJSON})
		}
	case List:
		t.ElementID, t.Element, t.ElementRequired = f.Fields[0].ID, toJSON(f.Fields[0]), new(false)
	case Map:
		t.KeyID, t.Key = f.Fields[0].ID, toJSON(f.Fields[0])
		t.ValueID, t.Value, t.ValueRequired = f.Fields[1].ID, toJSON(f.Fields[1]), new(false)
	default:
		t.Type = f.TypeName()
	}
	return t
}

// UnmarshalJSON parses the output of MarshalJSON. It rejects a schema that this package could not have written.
func (s *Schema) UnmarshalJSON(text []byte) error {
	read, err := parseSchema(text)
	if err != nil {
		return fmt.Errorf("the table's schema is corrupt, or another program has changed it: %w", err)
	}
	*s = *read
	return nil
}

func parseSchema(text []byte) (*Schema, error) {
	if isTooDeep(text) {
		return nil, errors.New("it is nested too deeply")
	}
	var t jsonType
	if err := json.Unmarshal(text, &t); err != nil {
		return nil, err
	}
	const rootID = 1<<31 - 1
	root, err := fromJSON(&t, rootID, "", map[int32]bool{}, 0)
	switch {
	case err != nil:
		return nil, err
	case root.Kind != Struct || t.SchemaID == nil || !reflect.DeepEqual(root.Fields[len(root.Fields)-1], newKafkaField()):
		return nil, errors.New("it has no schema-id, or its last column is not _kafka")
	}
	s := newSchema(*t.SchemaID, root.Fields)
	if s.isTooWide() || s.lastID > maxFieldID {
		return nil, errors.New("it has too many columns")
	}
	return s, nil
}

// isTooDeep reports whether the JSON is nested deeper than any valid schema. Parsing that would be slow, because each level is scanned again.
func isTooDeep(text []byte) bool {
	const maxDepth = 4 * (typed.MaxDepth + 2)
	depth, inString := 0, false
	for i := 0; i < len(text) && depth <= maxDepth; i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case c == '\\':
			i++
		case !inString && (c == '{' || c == '['):
			depth++
		case !inString && (c == '}' || c == ']'):
			depth--
		}
	}
	return depth > maxDepth
}

// maxFieldID limits the Iceberg field ids of a stored schema. Even the widest and deepest valid schema needs far fewer ids.
const maxFieldID = 1 << 20

func fromJSON(t *jsonType, id int32, name string, ids map[int32]bool, depth int) (*Field, error) {
	if t == nil || id <= 0 || ids[id] || depth > typed.MaxDepth+1 {
		return nil, fmt.Errorf("the field %.100q has no type, or no id of its own, or is nested too deeply", name)
	}
	ids[id] = true
	f := &Field{ID: id, Name: name, Kind: Decimal}
	if _, err := fmt.Sscanf(t.Type, "decimal(%d, %d)", &f.Precision, &f.Scale); err != nil {
		f.Precision, f.Scale = 0, 0
		for f.Kind = Boolean; f.Kind <= Map && f.Kind.String() != t.Type; {
			f.Kind++
		}
	}
	var parts []jsonField
	switch f.Kind {
	case Struct:
		parts = t.Fields
	case List:
		parts = []jsonField{{ID: t.ElementID, Name: "element", Type: t.Element}}
	case Map:
		parts = []jsonField{{ID: t.KeyID, Name: "key", Type: t.Key}, {ID: t.ValueID, Name: "value", Type: t.Value}}
	}
	names := map[string]bool{}
	for _, p := range parts {
		part, err := fromJSON(p.Type, p.ID, p.Name, ids, depth+1)
		if err != nil {
			return nil, err
		}
		if p.Name == "" || names[foldCase(p.Name)] {
			return nil, fmt.Errorf("the field with the id %d has no name of its own", p.ID)
		}
		inner := part.innermost()
		inner.IsJSON = p.IsJSON && inner.Kind == String
		names[foldCase(p.Name)], part.Sources, f.Fields = true, p.Sources, append(f.Fields, part)
	}
	isBadDecimal := f.Kind == Decimal && (f.Precision < 1 || f.Precision > typed.MaxPrecision || f.Scale < 0 || f.Scale > f.Precision)
	if f.Kind > Map || isBadDecimal || f.Kind == Struct && len(parts) == 0 || f.Kind == Map && f.Fields[0].Kind >= Struct {
		return nil, fmt.Errorf("the field %.100q has the invalid type %.40q", name, t.Type)
	}
	return f, nil
}
