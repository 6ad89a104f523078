package state

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// drawer writes one spelling of a drawn schema. All drawers with the same seed of meaning write the same schema.
type drawer struct {
	meaning, spelling *rand.Rand
	// changed is the number of the field that gets another type on the wire, or -1. fields counts them.
	changed, fields int
	// asConfluent writes what Confluent's registry stores for a Protobuf descriptor, by the rules in its source.
	asConfluent bool
	dialect     string
}

func newDrawer(meaning, spelling uint64) *drawer {
	return &drawer{meaning: rand.New(rand.NewPCG(meaning, 0)), spelling: rand.New(rand.NewPCG(meaning, spelling+1)), changed: -1}
}

func (d *drawer) choose(choices ...string) string { return choices[d.meaning.IntN(len(choices))] }
func (d *drawer) spell(choices ...string) string  { return choices[d.spelling.IntN(len(choices))] }
func (d *drawer) sometimes() bool                 { return d.meaning.IntN(3) == 0 }

func (d *drawer) isChanged() bool {
	d.fields++
	return d.fields-1 == d.changed
}

func (d *drawer) shuffle(separator string, parts []string) string {
	d.spelling.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	return strings.Join(parts, separator)
}

func (d *drawer) object(members ...string) string {
	return "{" + d.shuffle(d.spell(",", " ,\n"), members) + "}"
}

func (d *drawer) json(depth int) string {
	var properties []string
	for i := range 1 + d.meaning.IntN(4) {
		members := []string{`"type":"` + d.choose("string", "number") + `"`, `"maximum":` + d.spell("150", "150.0", "1.5e2"), `"title":` + d.spell(`"é"`, `"\u00e9"`)}
		if d.isChanged() {
			members[0] = `"type":"boolean"`
		}
		if depth < 2 && d.sometimes() {
			members = append(members, `"not":`+d.json(depth+1))
		}
		properties = append(properties, fmt.Sprintf(`"p%d":%s`, i, d.object(members...)))
	}
	return d.object(`"type":"object"`, `"properties":`+d.object(properties...))
}

func (d *drawer) avro(name string, depth int) string {
	var fields []string
	for i := range 1 + d.meaning.IntN(4) {
		var typ, value string
		isChanged := d.isChanged()
		switch kind := d.meaning.IntN(7); {
		case kind == 0:
			typ, value = d.spell(`"double"`, `{"type":"double"}`), d.spell("0", "0.0", "0e0")
		case kind == 1:
			typ, value = `"float"`, d.spell("0.1", "0.10000000149011612")
		case kind == 2:
			typ, value = d.object(`"type":"map"`, `"values":"double"`), d.object(`"a":`+d.spell("1", "1.0"), `"b":2.5`)
		case kind == 3:
			typ, value = `["null",`+d.spell(`"`+name+`"`, `"shop.`+name+`"`)+"]", "null"
		case kind == 4:
			typ = d.object(`"type":"bytes"`, `"logicalType":"decimal"`, `"precision":`+d.choose("4", "9"))
		case kind == 5 && depth < 2:
			typ = d.avro(fmt.Sprint(name, i), depth+1)
		default:
			typ, value = `["double","string"]`, d.spell("3", "3.0")
		}
		if isChanged {
			typ, value = `{"type":"array","items":`+typ+"}", ""
		}
		members := []string{fmt.Sprintf(`"name":"f%d"`, i), `"type":` + typ + d.spell("", `,"order":"ascending"`)}
		if d.sometimes() && value != "" {
			members = append(members, `"default":`+value)
		}
		if d.sometimes() {
			members = append(members, `"aliases":[`+d.shuffle(",", []string{fmt.Sprintf(`"a%d"`, i), fmt.Sprintf(`"b%d"`, i)})+"]")
		}
		fields = append(fields, d.object(members...))
	}
	return d.object(`"type":"record"`+d.spell("", `,"doc":""`), d.spell(`"name":"shop.`+name+`"`, `"namespace":"shop","name":"`+name+`"`),
		`"fields":[`+strings.Join(fields, ",")+"]")
}

func (d *drawer) protobuf() string {
	d.dialect = d.choose("proto2", "proto3", "2023")
	head := map[string]string{"proto2": d.spell("", `syntax = "proto2";`), "proto3": `syntax = "proto3";`, "2023": `edition = "2023";`}[d.dialect]
	if d.asConfluent && d.dialect != "proto3" {
		head = ""
	}
	label := d.singular()
	parts := []string{
		`import "google/protobuf/descriptor.proto";`, `import "google/protobuf/timestamp.proto";`, `option go_package = "shop";`, "option java_multiple_files = true;",
		"enum Level { LOW = 0; " + d.shuffle(" ", []string{"HIGH = 2;", "MIDDLE = 1;"}) + " reserved 9 to max; }",
		"extend " + d.name("google.protobuf", "FieldOptions") + " { " + label + d.name("shop", "Rule") + " rule = 50001; }",
		"extend " + d.name("google.protobuf", "FieldOptions") + " { " + label + "bool secret = 50002; }",
	}
	messages := fmt.Sprintf("message Rule { %[1]sint32 most = 1; %[1]sfloat ratio = 2; repeated string tags = 3; %[1]sRule inner = 4; %[1]sLevel level = 5; }", label)
	for i := range 1 + d.meaning.IntN(3) {
		messages += d.message("shop", fmt.Sprint("M", i), 0)
	}
	return head + " package shop; /* a comment */\n" + d.shuffle("\n", append(parts, messages))
}

// singular returns the label of a field that is not repeated.
func (d *drawer) singular() string {
	if d.dialect == "proto2" || d.dialect == "2023" && d.asConfluent {
		return "optional "
	}
	return ""
}

func (d *drawer) name(scope, name string) string {
	if scope != "shop" {
		return d.spell("", ".") + scope + "." + name
	}
	return d.spell("", "shop.", ".shop.") + name
}

func (d *drawer) message(scope, name string, depth int) string {
	var nested string // It comes first, because the entry of a map has a position in the descriptor, too.
	if depth < 2 && d.sometimes() {
		nested = d.message(scope+"."+name, "N", depth+1)
	}
	statements := []string{d.spell("reserved 20, 22 to 25;", "reserved 22 to 25; reserved 20 to 20;")}
	for number := 1; number == 1 || number < 8 && !d.sometimes(); number++ {
		statements = append(statements, d.field(number))
	}
	return "\nmessage " + name + " {" + nested + d.shuffle("\n", statements) + "}"
}

func (d *drawer) field(number int) string {
	typ, options := d.choose("int32", "string", "double", "Level", "Rule", "Timestamp"), d.options()
	name, scalar, label, shape := fmt.Sprint("f_", number), typ, d.singular(), d.choose("plain", "plain", "repeated", "map", "oneof", "special")
	switch {
	case d.isChanged():
		typ, shape = "sfixed64", "repeated"
	case typ == "Timestamp":
		typ = d.name("google.protobuf", typ)
	case typ == "Level" || typ == "Rule":
		typ = d.name("shop", typ)
	}
	feature := func(name, value string) string {
		if d.asConfluent {
			return "features = {" + name + ": " + value + "}"
		}
		return d.spell("features = {"+name+": "+value+"}", "features."+name+" = "+value)
	}
	var more string
	switch {
	case shape == "repeated":
		label = "repeated "
	case shape == "map" && d.asConfluent:
		more = fmt.Sprintf("message F%dEntry { option map_entry = true; %sstring key = 1; %[2]s%s value = 2; }", number, label, typ)
		label, typ = "repeated ", fmt.Sprintf("F%dEntry", number)
	case shape == "map":
		label, typ = "", "map<string, "+typ+">"
	case shape == "oneof":
		label, more = fmt.Sprintf("oneof o%d { ", number), "}"
	case shape != "special":
	case d.dialect == "proto3":
		label = "optional "
	case scalar == "double":
		options = append(options, "default = "+d.spell("1500", "1.5e3", "1500.0"))
	case scalar == "int32":
		options = append(options, "default = "+d.spell("-16", "-0x10", "-020"))
	case scalar == "string" && d.dialect == "2023":
		options = append(options, feature("field_presence", "IMPLICIT"))
	case scalar == "Rule" && d.dialect == "2023":
		options = append(options, feature("message_encoding", "DELIMITED"))
	case scalar == "Rule" && d.asConfluent:
		return fmt.Sprintf("optional G%d g%[1]d = %[1]d; message G%[1]d { optional int32 a = 1; }", number)
	case scalar == "Rule":
		return fmt.Sprintf("optional group G%d = %[1]d { optional int32 a = 1; }", number)
	}
	text := fmt.Sprintf("%s%s %s = %d", label, typ, name, number)
	if len(options) > 0 {
		text += " [" + d.shuffle(", ", options) + "]"
	}
	return text + ";" + more
}

func (d *drawer) options() (options []string) {
	if d.sometimes() {
		options = append(options, "deprecated = true")
	}
	if d.sometimes() && !d.asConfluent {
		options = append(options, "("+d.name("shop", "secret")+") = true")
	}
	if most := d.choose("3", "7"); d.sometimes() && !d.asConfluent {
		rule, ratio := "("+d.name("shop", "rule")+")", d.spell("0.25", "2.5e-1", ".250")
		options = append(options, d.spell(
			fmt.Sprintf(`%s = {most: %s, ratio: %s, tags: ["a", 'b'], inner {level: HIGH, most: 1}}`, rule, most, ratio),
			fmt.Sprintf(`%s = {inner: {most: 1 level: 2} tags: "a" tags: "\x62" most: 0x%s ratio: %s}`, rule, most, ratio),
			fmt.Sprintf(`%[1]s.inner.level = HIGH, %[1]s.most = %s, %[1]s.tags = "a", %[1]s.ratio = %[3]s, %[1]s.tags = "b", %[1]s.inner.most = 1`, rule, most, ratio),
		))
	}
	return options
}
