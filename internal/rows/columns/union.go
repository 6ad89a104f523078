package columns

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/moldau-broker/moldau/internal/schema/typed"
)

// These limits keep the table's schema in Iceberg's metadata.json small, however large the registry schemas of the records are.
const (
	maxNameRunes   = 128
	maxSourceBytes = 200
	maxSources     = 32
	maxSchemaBytes = 1 << 20 // Each commit writes the schema four times.
)

// reservedNames cannot be the names of top-level columns. Spark rejects a table that uses the name of one of Iceberg's metadata
// columns, and PyIceberg and pyarrow cannot scan a file that uses the name of one of Arrow's.
var reservedNames = [...]string{
	"_kafka", "_file", "_pos", "_deleted", "_spec_id", "_partition", "_row_id", "_last_updated_sequence_number",
	"_change_type", "_change_ordinal", "_commit_snapshot_id",
	"__filename", "__batch_index", "__fragment_index", "__last_in_fragment",
}

// topFields returns the fields that become top-level columns: the fields of t if it is a struct and no union, or else one field named "value".
func topFields(t *typed.Type) []typed.Field {
	if isRecord(t) {
		return t.Fields
	}
	return []typed.Field{{Name: "value", Key: "value", Type: t}}
}

func isRecord(t *typed.Type) bool { return t.Kind == typed.Struct && !t.IsUnion }

// unite returns the next version of the table's schema s, with columns added or widened so that it holds all values of the type t.
func unite(s *Schema, t *typed.Type) *Schema {
	u := uniter{s.lastID}
	fields := u.uniteFields(cloneFields(s.valueFields()), topFields(t), reservedNames[:])
	return newSchema(s.ID+1, append(fields, newKafkaField()))
}

func (s *Schema) isTooWide() bool { return len(s.leaves)-kafkaLeaves > typed.MaxColumns }

// isTooLong reports whether the schema's JSON would exceed maxSchemaBytes. A few nested types with long names are enough for that.
func (s *Schema) isTooLong() bool { return textBytes(s.Fields) > maxSchemaBytes }

// textBytes estimates the bytes that the fields take in Iceberg's metadata.json. It stops counting beyond maxSchemaBytes.
func textBytes(fields []*Field) (n int) {
	const otherBytes = 70
	for _, f := range fields {
		names, _ := json.Marshal(append([]string{f.Name}, f.Sources...)) // Strings cannot fail.
		if n += otherBytes + len(names) + textBytes(f.Fields); n > maxSchemaBytes {
			break
		}
	}
	return n
}

func cloneFields(fields []*Field) (clones []*Field) {
	for _, f := range fields {
		clone := *f
		clone.Fields, clone.Sources = cloneFields(f.Fields), slices.Clip(f.Sources)
		clones = append(clones, &clone)
	}
	return clones
}

// uniter adds and widens columns in a copy of a schema's fields. lastID is the highest Iceberg field id in use.
type uniter struct{ lastID int32 }

func (u *uniter) uniteFields(columns []*Field, fields []typed.Field, reserved []string) []*Field {
	taken := map[string]bool{}
	for _, name := range reserved {
		taken[name] = true
	}
	for _, c := range columns {
		taken[foldCase(c.Name)] = true
	}
	for i, m := range match(columns, fields) {
		c := m.column
		if c == nil {
			c = u.newField(chooseName(fields[i].Name, taken), fields[i].Type)
			c.Sources, columns = slices.Concat(m.before, []string{shortenSource(fields[i].Key)}), append(columns, c)
		} else {
			c.Sources = slices.Concat(m.before, c.Sources, m.after)
		}
		u.widen(c, fields[i].Type)
	}
	return columns
}

// newField returns a column for the type, with a new field id. A struct column has no fields until widen adds them.
func (u *uniter) newField(name string, t *typed.Type) *Field {
	u.lastID++
	f := &Field{ID: u.lastID, Name: name, Kind: t.Kind, Precision: t.Precision, Scale: t.Scale, IsJSON: t.IsJSON}
	switch t.Kind {
	case typed.List:
		f.Fields = []*Field{u.newField("element", t.Fields[0].Type)}
	case typed.Map:
		f.Fields = []*Field{u.newField("key", t.Fields[0].Type), u.newField("value", t.Fields[1].Type)}
	}
	return f
}

// widen adds struct fields to the column c or promotes its type, so that c holds the values of t. fits(c, t) must be true.
func (u *uniter) widen(c *Field, t *typed.Type) {
	switch {
	case c.Kind == typed.Struct:
		c.Fields = u.uniteFields(c.Fields, t.Fields, nil)
	case c.Kind > typed.Struct:
		u.widen(c.Fields[len(c.Fields)-1], t.Fields[len(t.Fields)-1].Type)
	case isNarrower(c, t.Kind, t.Precision):
		c.Kind, c.Precision = t.Kind, t.Precision
	}
}

// isNarrower reports whether Iceberg can promote the column to the kind and precision. The caller compares scales.
func isNarrower(c *Field, kind typed.Kind, precision int) bool {
	return c.Kind == typed.Int && kind == typed.Long || c.Kind == typed.Float && kind == typed.Double || c.Kind == typed.Decimal && kind == typed.Decimal && c.Precision < precision
}

// fits reports whether the column holds the values of the type, or can be widened to hold them.
func fits(c *Field, t *typed.Type) bool {
	switch c.Kind {
	case typed.Int, typed.Long:
		return t.Kind == typed.Int || t.Kind == typed.Long
	case typed.Float, typed.Double:
		return t.Kind == typed.Float || t.Kind == typed.Double
	case typed.List:
		return t.Kind == typed.List && fits(c.Fields[0], t.Fields[0].Type)
	case typed.Map: // Iceberg cannot change the keys of a map.
		return t.Kind == typed.Map && c.Fields[0].Kind == t.Fields[0].Type.Kind && fits(c.Fields[1], t.Fields[1].Type)
	}
	return c.Kind == t.Kind && c.Scale == t.Scale && c.IsJSON == t.IsJSON
}

// fieldMatch is the column chosen for a field of a record, and the names to add before and after that column's [Field.Sources].
type fieldMatch struct {
	column        *Field // Nil if the field needs a new one.
	before, after []string
}

// match chooses a table column for each field of a record's struct. No two fields get the same column.
//
// A field's key (typed.Field.Key) identifies it across registry schemas. A column's Sources are the keys and aliases of the fields
// that it has held, oldest first. A field must keep its column however the table's schema grows. So if a column of a fitting type has
// the field's key in its Sources, the field's aliases are ignored. And a column gains only Sources that no other column of that type
// has. If one column has the keys of two fields, the newer key gets the column, because the older name was reused for something else.
func match(columns []*Field, fields []typed.Field) []fieldMatch {
	byKey, bySource := map[string]int{}, map[string][]*Field{}
	for i, f := range fields {
		byKey[shortenSource(f.Key)] = i
	}
	matches, isTaken := make([]fieldMatch, len(fields)), map[*Field]bool{}
	for _, c := range columns {
		for _, source := range slices.Backward(c.Sources) {
			bySource[source] = append(bySource[source], c)
			if i, ok := byKey[source]; ok && !isTaken[c] && matches[i].column == nil && fits(c, fields[i].Type) {
				matches[i].column, isTaken[c] = c, true
			}
		}
	}
	isKnown := func(source string, t *typed.Type) bool {
		return slices.ContainsFunc(bySource[source], func(c *Field) bool { return fits(c, t) })
	}
	try := func(i int, source string, allows func(*Field) bool) {
		key, t := shortenSource(fields[i].Key), fields[i].Type
		if matches[i].column != nil || isKnown(key, t) {
			return
		}
		for _, c := range bySource[shortenSource(source)] {
			if !isTaken[c] && fits(c, t) && allows(c) {
				if matches[i].column, isTaken[c] = c, true; len(c.Sources) < maxSources {
					matches[i].after = []string{key}
				}
				return
			}
		}
	}
	for i, f := range fields {
		for _, alias := range f.Aliases[:min(len(f.Aliases), maxSources)] {
			try(i, alias, func(*Field) bool { return true })
		}
	}
	// Match the remaining Protobuf fields by name, because field numbers mean nothing between two messages, or between Protobuf and Avro.
	for _, onlyFirstName := range []bool{true, false} { // A renamed column has several names, but readers see the first.
		for i, f := range fields {
			isInScope := func(source string) bool {
				return strings.HasPrefix(source, f.Scope[:min(len(f.Scope), maxSourceBytes/2)])
			}
			if f.Scope != "" {
				try(i, f.Name, func(c *Field) bool {
					return (!onlyFirstName || c.Name == f.Name) && !slices.ContainsFunc(c.Sources, isInScope)
				})
			}
		}
	}
	for i, f := range fields {
		if m := &matches[i]; m.column != nil {
			unknown := slices.DeleteFunc(formerNames(f), func(source string) bool { return isKnown(source, f.Type) })
			m.before = unknown[:min(len(unknown), max(maxSources-len(m.column.Sources)-len(m.after), 0))]
		} else { // With the alias of another column, it would get a later field of that name.
			m.before = slices.DeleteFunc(formerNames(f), func(source string) bool { return f.Scope == "" && isKnown(source, f.Type) })
		}
	}
	return matches
}

// formerNames returns the names other than f.Key under which other schemas may have the field: its aliases and, in Protobuf, its name.
func formerNames(f typed.Field) (sources []string) {
	names := f.Aliases[:min(len(f.Aliases), maxSources/4)]
	if f.Scope != "" {
		names = slices.Concat(names, []string{f.Name})
	}
	for _, name := range names {
		if source := shortenSource(name); name != f.Key && !slices.Contains(sources, source) {
			sources = append(sources, source)
		}
	}
	return sources
}

// shortenSource returns a field's key or alias as stored in Field.Sources. A long name or invalid UTF-8 becomes a prefix plus a hash.
func shortenSource(source string) string {
	const suffixBytes = 33
	looksShortened := len(source) >= suffixBytes && source[len(source)-suffixBytes] == '~' // Two fields must never get one key.
	if len(source) <= maxSourceBytes && !looksShortened && strings.ToValidUTF8(source, "") == source {
		return source
	}
	return fmt.Sprintf("%s~%.16x", strings.ToValidUTF8(source[:min(len(source), maxSourceBytes/2)], ""), sha256.Sum256([]byte(source)))
}

// chooseName returns an unused column name and adds it to taken. It allows only letters, digits and _, because Iceberg reads a dot as nesting.
func chooseName(wanted string, taken map[string]bool) string {
	var runes []rune
	for _, r := range wanted {
		if r > 0xffff || !unicode.IsLetter(r) && !unicode.IsDigit(r) { // Java sees no letter in two chars.
			r = '_'
		}
		if runes = append(runes, r); len(runes) == maxNameRunes {
			break
		}
	}
	if len(runes) == 0 {
		runes = []rune{'_'}
	}
	name := string(runes)
	for n := 2; taken[foldCase(name)]; n++ {
		name = string(runes) + "_" + strconv.Itoa(n)
	}
	taken[foldCase(name)] = true
	return name
}

// foldCase returns the same text for names that differ only in case, because SQL cannot tell such column names apart.
func foldCase(name string) string { return strings.ToLower(strings.ToUpper(name)) }
