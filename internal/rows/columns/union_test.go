package columns

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/schema/typed"
)

func TestNameThatLooksLikeAShortenedOneGetsItsOwnColumn(t *testing.T) {
	long, record := strings.Repeat("a", maxSourceBytes+1), &typed.Type{Kind: typed.Struct}
	for _, name := range []string{long, shortenSource(long)} {
		record.Fields = append(record.Fields, typed.Field{Name: name, Key: name, Type: &typed.Type{Kind: typed.Long}})
	}
	wider := unite(newSchema(0, []*Field{newKafkaField()}), record)
	if _, ok := planFields(wider.valueFields(), record.Fields); !ok {
		t.Error("the wider schema has no column for one of the fields")
	}
}

func TestPlainStringsAndJSONShareNoColumn(t *testing.T) {
	s, plain := NewSchema(ModeSchema), &typed.Type{Kind: typed.String}
	for _, of := range []*typed.Type{plain, typed.JSON(), plain, typed.JSON()} {
		text, _ := unite(unite(s, of), typed.ListOf(typed.MapOf(typed.String, of))).MarshalJSON()
		if err := s.UnmarshalJSON(text); err != nil {
			t.Fatal(err)
		}
	}
	if len(s.valueFields()) != 4 {
		t.Errorf("there are %d columns", len(s.valueFields()))
	}
}

func TestNoValueGetsTheColumnOfAnotherName(t *testing.T) {
	text := &typed.Type{Kind: typed.String}
	avro := func(name string, aliases ...string) typed.Field {
		return typed.Field{Name: name, Key: name, Aliases: aliases, Type: text}
	}
	proto := func(message, name, number string) typed.Field {
		return typed.Field{Name: name, Scope: message, Key: message + number, Type: text}
	}
	for want, versions := range map[string][][]typed.Field{
		"price price_2": {{avro("price")}, {avro("price"), avro("net", "price")}, {avro("gross", "price")}, {avro("gross", "price"), avro("price")}},
		"total amount":  {{proto("Order#", "amount", "1")}, {proto("Order#", "total", "1")}, {proto("Refund#", "total", "1"), proto("Refund#", "amount", "2")}},
	} {
		s := NewSchema(ModeSchema)
		for _, fields := range versions {
			s = unite(s, &typed.Type{Kind: typed.Struct, Fields: fields})
		}
		m := match(s.valueFields(), versions[len(versions)-1])
		if got := m[0].column.Name + " " + m[1].column.Name; got != want {
			t.Errorf("the last fields get the columns %s, want %s", got, want)
		}
	}
}
