package columns

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/schema/typed"
)

func TestNameThatLooksLikeAShortenedOneGetsItsOwnColumn(t *testing.T) {
	long, record := strings.Repeat("a", maxSourceBytes+1), &typed.Type{Kind: Struct}
	for _, name := range []string{long, shortenSource(long)} {
		record.Fields = append(record.Fields, typed.Field{Name: name, Key: name, Type: &typed.Type{Kind: Long}})
	}
	wider := unite(newSchema(0, []*Field{newKafkaField()}), record)
	if _, ok := planFields(wider.valueFields(), record.Fields); !ok {
		t.Error("the wider schema has no column for one of the fields")
	}
}

func TestPlainStringsAndJSONShareNoColumn(t *testing.T) {
	s, plain := NewSchema(ModeSchema), &typed.Type{Kind: String}
	for _, of := range []*typed.Type{plain, typed.JSON(), plain, typed.JSON()} {
		text, _ := unite(unite(s, of), typed.ListOf(typed.MapOf(String, of))).MarshalJSON()
		if err := s.UnmarshalJSON(text); err != nil {
			t.Fatal(err)
		}
	}
	if len(s.valueFields()) != 4 {
		t.Errorf("there are %d columns", len(s.valueFields()))
	}
}
