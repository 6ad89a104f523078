package columns

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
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

// jsonObject is a jsonType without its methods, so that they do not call themselves forever.
type jsonObject jsonType

// MarshalJSON implements json.Marshaler.
func (t *jsonType) MarshalJSON() ([]byte, error) {
	if t.Fields == nil && t.Element == nil && t.Key == nil {
		return json.Marshal(t.Type)
	}
	return json.Marshal((*jsonObject)(t))
}

// UnmarshalJSONFrom implements json.UnmarshalerFrom. Unlike UnmarshalJSON, it does not scan the text again at each level of nesting.
func (t *jsonType) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	if in.PeekKind() == '"' {
		return jsonv2.UnmarshalDecode(in, &t.Type)
	}
	return jsonv2.UnmarshalDecode(in, (*jsonObject)(t))
}

// MarshalJSON returns the schema as an entry of "schemas" in Iceberg's metadata.json.
func (s *Schema) MarshalJSON() ([]byte, error) {
	t := toJSON(&Field{Kind: typed.Struct, Fields: s.Fields})
	t.SchemaID = &s.ID
	return json.Marshal(t)
}

func toJSON(f *Field) *jsonType {
	t := &jsonType{Type: f.Kind.String()}
	switch f.Kind {
	case typed.Struct:
		for _, part := range f.Fields {
			t.Fields = append(t.Fields, jsonField{ID: part.ID, Name: part.Name, Type: toJSON(part), Sources: part.Sources, IsJSON: part.innermost().IsJSON})
		}
	case typed.List:
		t.ElementID, t.Element, t.ElementRequired = f.Fields[0].ID, toJSON(f.Fields[0]), new(false)
	case typed.Map:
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
	var t jsonType
	if err := json.Unmarshal(text, &t); err != nil {
		return nil, err
	}
	const rootID = 1<<31 - 1
	root, err := fromJSON(&t, rootID, "", map[int32]bool{}, 0)
	switch {
	case err != nil:
		return nil, err
	case root.Kind != typed.Struct || t.SchemaID == nil || !reflect.DeepEqual(root.Fields[len(root.Fields)-1], newKafkaField()):
		return nil, errors.New("it has no schema-id, or its last column is not _kafka")
	}
	s := newSchema(*t.SchemaID, root.Fields)
	if s.isTooWide() || s.lastID > maxFieldID {
		return nil, errors.New("it has too many columns")
	}
	return s, nil
}

// maxFieldID limits the Iceberg field ids of a stored schema. Even the widest and deepest valid schema needs far fewer ids.
const maxFieldID = 1 << 20

func fromJSON(t *jsonType, id int32, name string, ids map[int32]bool, depth int) (*Field, error) {
	if t == nil || id <= 0 || ids[id] || depth > typed.MaxDepth+1 {
		return nil, fmt.Errorf("the field %.100q has no type, or no id of its own, or is nested too deeply", name)
	}
	ids[id] = true
	f := &Field{ID: id, Name: name, Kind: typed.Decimal}
	if _, err := fmt.Sscanf(t.Type, "decimal(%d, %d)", &f.Precision, &f.Scale); err != nil {
		f.Precision, f.Scale = 0, 0
		for f.Kind = typed.Boolean; f.Kind <= typed.Map && f.Kind.String() != t.Type; {
			f.Kind++
		}
	}
	var parts []jsonField
	switch f.Kind {
	case typed.Struct:
		parts = t.Fields
	case typed.List:
		parts = []jsonField{{ID: t.ElementID, Name: "element", Type: t.Element}}
	case typed.Map:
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
		inner.IsJSON = p.IsJSON && inner.Kind == typed.String
		names[foldCase(p.Name)], part.Sources, f.Fields = true, p.Sources, append(f.Fields, part)
	}
	isBadDecimal := f.Kind == typed.Decimal && (f.Precision < 1 || f.Precision > typed.MaxPrecision || f.Scale < 0 || f.Scale > f.Precision)
	if f.Kind > typed.Map || isBadDecimal || f.Kind == typed.Struct && len(parts) == 0 || f.Kind == typed.Map && f.Fields[0].Kind >= typed.Struct {
		return nil, fmt.Errorf("the field %.100q has the invalid type %.40q", name, t.Type)
	}
	return f, nil
}
