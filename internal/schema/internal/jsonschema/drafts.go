package jsonschema

import (
	_ "embed"
	"fmt"
	"strings"
	"sync"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// dialect says which keywords a schema has, and what they mean.
type dialect struct {
	draft int // 4, 6, 7, 2019 or 2020.
	// skipsValidation is set by a metaschema that lacks the vocabulary with type, minimum and the like.
	skipsValidation bool
}

// dialectOf returns the dialect that a schema names in $schema, or else the given one.
func (d *documents) dialectOf(schema *jsontree.Value, otherwise dialect) dialect {
	name, _ := schema.GetString("$schema")
	for _, known := range [...]struct {
		part  string
		draft int
	}{{"/draft-04/", 4}, {"/draft-06/", 6}, {"/draft-07/", 7}, {"/draft/2019-09/", 2019}, {"/draft/20", 2020}} {
		if strings.Contains(name, known.part) {
			return dialect{draft: known.draft}
		}
	}
	meta := d.resources[name]
	if name == "" || meta == nil {
		return otherwise
	}
	own, vocabularies := meta.dialect, meta.root.Get("$vocabulary")
	own.skipsValidation = vocabularies != nil && vocabularies.Get("https://json-schema.org/draft/2019-09/vocab/validation") == nil &&
		vocabularies.Get("https://json-schema.org/draft/2020-12/vocab/validation") == nil
	return own
}

// has reports whether a keyword counts in the dialect. It is true for unknown keywords.
func (d dialect) has(keyword string) bool {
	switch keyword {
	case "type", "enum", "multipleOf", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "minLength", "maxLength", "pattern",
		"minItems", "maxItems", "uniqueItems", "minProperties", "maxProperties", "required":
		return !d.skipsValidation
	case "const":
		return d.draft >= 6 && !d.skipsValidation
	case "minContains", "maxContains", "dependentRequired":
		return d.draft >= 2019 && !d.skipsValidation
	case "contains", "propertyNames":
		return d.draft >= 6
	case "if":
		return d.draft >= 7
	case "dependentSchemas", "unevaluatedItems", "unevaluatedProperties":
		return d.draft >= 2019
	case "$recursiveRef":
		return d.draft == 2019
	case "$dynamicRef", "prefixItems":
		return d.draft == 2020
	}
	return true
}

// metaschemaLines has the metaschemas that json-schema.org publishes, without their titles, comments and defaults.
//
//go:embed metaschemas.jsonl
var metaschemaLines string

// metaschemas parses them at the first call, because only a schema whose values are schemas needs them.
var metaschemas = sync.OnceValue(func() *documents {
	d := newDocuments()
	for line := range strings.Lines(metaschemaLines) {
		tree, err := jsontree.Parse(line)
		if err != nil {
			panic(fmt.Sprintf("BUG: a built-in metaschema: %v", err))
		}
		d.add(tree, "", dialect{}, false, new(walk.ForSchema()))
	}
	return d
})
