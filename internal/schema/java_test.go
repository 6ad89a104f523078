package schema

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	avroJars  = flag.String("avro.jars", "", "the folder with Apache Avro's jars; compat/schemas/avro/run fills it")
	avroPairs = flag.Int("avro.pairs", 10_000, "the number of valid pairs of schemas to compare with Apache Avro")
	avroSeed  = flag.Uint64("avro.seed", 1, "the seed of those pairs")
)

// drawer draws an Avro schema. Each choice depends on the seed and on its place in the schema, and on no other
// choice. So a drawer with changes draws a relative of the same schema.
type drawer struct {
	seed    uint64
	changes int      // Of 100 choices, this many are drawn anew.
	names   []string // The full names that were defined so far.
}

func (d *drawer) rand(place string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(place))
	r := rand.New(rand.NewPCG(d.seed, h.Sum64()))
	if r.IntN(100) < d.changes {
		r.Uint64()
	}
	return r
}

func (d *drawer) pick(place string, choices ...string) string {
	return choices[d.rand(place).IntN(len(choices))]
}

// sometimes returns a member of an object in one of n cases.
func (d *drawer) sometimes(place string, n int, key string, values ...string) string {
	if d.rand(place+"?"+key).IntN(n) > 0 {
		return ""
	}
	return `"` + key + `":` + d.pick(place+key, values...)
}

// object adds custom properties, and shuffles the members.
func (d *drawer) object(place string, members ...string) string {
	for _, key := range []string{"z", "b", "size"} {
		if key != "size" || !strings.Contains(members[0], "fixed") {
			members = append(members, d.sometimes(place, 8, key, "1.50", "-2e-5", "1E10", "12345678901", "-0", "null", `{"y":[true,0.001],"x":{}}`, `"\u00e9\u0001\/😀"`))
		}
	}
	members = append(members, d.sometimes(place, 5, "doc", `"a \"doc\"\n<&>"`, `""`, "null"))
	members = slices.DeleteFunc(members, func(m string) bool { return m == "" })
	d.rand(place+"order").Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return "{" + strings.Join(members, d.pick(place+",", ",", ", ", ",\n", ",/* a comment */")) + "}"
}

func (d *drawer) named(place, kind, space string, depth int) (text string) {
	simple := "T" + strconv.Itoa(d.rand(place+"name").IntN(60))
	name, given := simple, d.sometimes(place, 3, "namespace", `"a"`, `"a.b"`, `""`)
	if given != "" {
		space = strings.Trim(strings.TrimPrefix(given, `"namespace":`), `"`)
	}
	if d.rand(place+"dots").IntN(6) == 0 {
		space, name = "c", "c."+simple
	}
	d.names = append(d.names, strings.TrimPrefix(space+"."+simple, "."))
	// The alias is mostly the name that the type has in the schema without changes.
	before := "T" + strconv.Itoa((&drawer{seed: d.seed}).rand(place+"name").IntN(60))
	members := []string{`"type":"` + kind + `"`, `"name":"` + name + `"`, given, d.sometimes(place, 2, "aliases", `["`+before+`"]`, `["a.`+before+`","A","A"]`, `[".`+before+`"]`, `[]`)}
	switch kind {
	case "enum":
		members = append(members, `"symbols":`+d.pick(place+"symbols", `["A"]`, `["A","B"]`, `["C","A","Ž"]`), d.sometimes(place, 3, "default", `"A"`))
	case "fixed":
		members = append(members, `"size":`+d.pick(place+"size", "1", "16"), d.sometimes(place, 5, "logicalType", `"uuid"`))
	default:
		var fields []string
		for i := range 4 {
			if at := fmt.Sprint(place, "/", i); d.rand(at+"there").IntN(3) > 0 {
				fields = append(fields, d.field(at, i, space, depth))
			}
		}
		members = append(members, `"fields":[`+strings.Join(fields, ",")+`]`)
	}
	return d.object(place, members...)
}

func (d *drawer) field(place string, i int, space string, depth int) string {
	typ, value := d.typ(place+"t", space, depth+1, true)
	if d.rand(place+"wrong").IntN(150) == 0 {
		value = d.pick(place+"value", `"x"`, "1.5", "4294967296", "{}", "[1]", "null")
	}
	letters := d.pick(place+"name", "fg", "fg", "gf")
	members := []string{
		fmt.Sprintf(`"name":"%c%d"`, letters[0], i), `"type":` + typ,
		d.sometimes(place, 3, "aliases", fmt.Sprintf(`["z","%c%d","z"]`, letters[1], i), `[]`),
		d.sometimes(place, 8, "order", `"ascending"`, `"DESCENDING"`, `"ignore"`),
	}
	if value != "" {
		members = append(members, d.sometimes(place, 2, "default", value))
	}
	return d.object(place, members...)
}

// typ returns a type, and a default for it or "".
func (d *drawer) typ(place, space string, depth int, mayBeUnion bool) (text, value string) {
	kinds := []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string", "enum", "fixed", "use"}
	if depth < 3 {
		kinds = append(kinds, "record", "record", "record", "error", "array", "map", "union", "union", "union")
	}
	kind := d.pick(place+"kind", kinds...)
	if depth == 0 && d.rand("top").IntN(5) > 0 || kind == "union" && !mayBeUnion {
		kind = "record"
	}
	switch kind {
	case "record", "error":
		return d.named(place, kind, space, depth), ""
	case "enum", "fixed":
		return d.named(place, kind, space, depth), `"A"`
	case "use":
		if len(d.names) == 0 {
			return `"int"`, "1"
		}
		name := d.pick(place+"use", d.names...)
		return fmt.Sprintf(d.pick(place+"form", `"%s"`, `"%s"`, `{"type":"%s","x":1}`), d.pick(place+"short", name, strings.TrimPrefix(name, space+"."))), ""
	case "array", "map":
		element, _ := d.typ(place+"e", space, depth+1, true)
		key, value := "items", "[]"
		if kind == "map" {
			key, value = "values", "{}"
		}
		return d.object(place, `"type":"`+kind+`"`, `"`+key+`":`+element), value
	case "union":
		var branches []string
		for i := range 1 + d.rand(place+"count").IntN(3) {
			var branch string
			branch, value = d.typ(fmt.Sprint(place, "|", i), space, depth+1, false)
			branches = append(branches, branch)
		}
		return "[" + strings.Join(branches, ",") + "]", value
	}
	value = d.pick(place+"value", map[string][]string{
		"null": {"null"}, "boolean": {"true"}, "int": {"-7"}, "long": {"4294967296"}, "float": {"1", "1.10", "3e20"},
		"double": {"0.5", "1e-9", `"NaN"`, `"2"`, `"-Infinity"`}, "bytes": {`"\u00ff"`}, "string": {`""`},
	}[kind]...)
	if d.rand(place+"form").IntN(3) > 0 {
		return `"` + kind + `"`, value
	}
	return d.object(place, `"type":"`+kind+`"`, d.sometimes(place, 2, "logicalType", `"date"`, `"time-micros"`, `"timestamp-millis"`, `"local-timestamp-nanos"`)), value
}

type drawnSource struct{ Referenced, Text string }

func drawSource(seed uint64, changes int) (src drawnSource) {
	d := drawer{seed: seed, changes: changes}
	if seed%4 == 0 {
		src.Referenced = d.named("reference", "record", "", 1)
	}
	src.Text, _ = d.typ("", "", 0, true)
	return src
}

func (src drawnSource) parse() (*Schema, error) {
	if src.Referenced == "" {
		return Parse(Source{Text: src.Text}, nil)
	}
	if _, err := Parse(Source{Text: src.Referenced}, nil); err != nil {
		return nil, err
	}
	return Parse(Source{Text: src.Text, References: refs("r")}, registry{"r": {Text: src.Referenced}}.resolve)
}

// TestJavaAgrees holds drawn schemas against Apache Avro's Java library.
func TestJavaAgrees(t *testing.T) {
	if *avroJars == "" {
		t.Skip("run compat/schemas/avro/run")
	}
	type pair struct {
		Old, New   drawnSource
		WantRecord bool
	}
	var pairs []pair
	var input bytes.Buffer
	// A few more are drawn, to make up for those on which Java fails.
	for r, valid := rand.New(rand.NewPCG(*avroSeed, 0)), 0; valid < *avroPairs*101/100; {
		seed := r.Uint64()
		p := pair{drawSource(seed, 0), drawSource(seed, 2+r.IntN(10)), len(pairs)%4 == 0}
		_, oldErr := p.Old.parse()
		_, newErr := p.New.parse()
		if oldErr == nil && newErr == nil {
			valid++
		}
		pairs = append(pairs, p)
		json.NewEncoder(&input).Encode(p)
	}
	java := exec.CommandContext(t.Context(), "java", "-Xss256k", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-cp", filepath.Join(*avroJars, "*"), "../../compat/schemas/avro/Oracle.java")
	java.Stdin, java.Stderr = &input, t.Output()
	output, err := java.Output()
	if err != nil {
		t.Fatal(err)
	}

	type printed struct{ Stored, Resolved, Error string }
	answers, counts := json.NewDecoder(bytes.NewReader(output)), map[string]int{}
	differ := func(format string, args ...any) {
		if counts["differences"]++; counts["differences"] <= 10 {
			t.Errorf(format, args...)
		}
	}
	parse := func(src drawnSource, want printed) *Schema {
		s, err := src.parse()
		switch {
		case err == nil && strings.HasSuffix(want.Error, "fields not set yet"):
			counts["deviations"]++ // Java fails on a default that it tries against the record that it is reading.
		case (err != nil) != (want.Error != ""):
			differ("%s\nour error: %v\nJava's: %s", src, err, want.Error)
		case err != nil:
			counts["refused schemas"]++
		case s.Text() != want.Stored || s.Format("resolved") != want.Resolved:
			differ("%s\nours:   %s\nJava's: %s\nours:   %s\nJava's: %s", src, s.Text(), want.Stored, s.Format("resolved"), want.Resolved)
		default:
			return s
		}
		return nil
	}
	for _, p := range pairs {
		var want struct {
			Old, New          printed
			Backward, Forward bool
			Record            []byte
		}
		if err := answers.Decode(&want); err != nil {
			t.Fatal(err)
		}
		older, newer := parse(p.Old, want.Old), parse(p.New, want.New)
		if older == nil || newer == nil {
			continue
		}
		counts["pairs"]++
		for direction, compatible := range []bool{Backward: want.Backward, Forward: want.Forward} {
			counts[fmt.Sprint("verdicts ", compatible)]++
			if problems := Compare(older, newer, CompareOptions{Direction: Direction(direction)}); compatible != (problems == nil) {
				differ("old %s\nnew %s\ndirection %d: %v, but Java says compatible=%v", want.Old.Resolved, want.New.Resolved, direction, problems, compatible)
			}
		}
		if want.Record != nil {
			counts["records"]++
			text, err := decode(older, want.Record)
			if _, again, encodeErr := older.Encode([]byte(text), ""); err != nil || encodeErr != nil || !bytes.Equal(again, want.Record) {
				differ("%s\nJava's record %x\nis %s (%v)\nand then %x (%v)", want.Old.Resolved, want.Record, text, err, again, encodeErr)
			}
		}
	}
	t.Log(counts)
	for _, kind := range []string{"refused schemas", "verdicts true", "verdicts false", "records"} {
		if counts[kind] < *avroPairs/20 {
			t.Errorf("the drawn schemas gave only %d %s", counts[kind], kind)
		}
	}
}
