package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/service/registry/record"
)

// ParseKey identifies a stored schema together with all that it refers to.
type ParseKey struct{ serial, brokenReferences int64 }

// A Memo returns the value for a key, and calls compute if it has none. It may instead return an *Error, which
// ends the request, for example because its time is up.
type Memo[T any] func(key ParseKey, compute func() (T, error)) (T, error)

// Cache remembers what was found out about stored schemas.
type Cache struct {
	Schemas   Memo[*schema.Schema]
	Summaries Memo[*Summary]
}

func (im *Image) parseKey(v *Version) ParseKey {
	if len(v.References) == 0 {
		return ParseKey{serial: v.serial}
	}
	return ParseKey{v.serial, im.brokenReferences}
}

// Parse returns the parsed schema of a version.
func (im *Image) Parse(v *Version, cache Cache) (*schema.Schema, error) {
	return cache.Schemas(im.parseKey(v), func() (*schema.Schema, error) { return schema.ParseStored(source(v.Context, &v.Content), im.resolve) })
}

// source returns what the parser needs, with the subjects of the references qualified.
func source(context string, c *record.Content) schema.Source {
	src := schema.Source{Type: c.Type, Text: c.Text, References: slices.Clone(c.References)}
	for i, r := range src.References {
		src.References[i].Subject = Qualify(context, r.Subject)
	}
	return src
}

func (im *Image) resolve(r schema.Reference) (schema.Source, error) {
	v := im.get(r.Subject, r.Version)
	if v == nil {
		return schema.Source{}, fmt.Errorf("the subject '%s' has no version %d", r.Subject, r.Version)
	}
	return source(v.Context, &v.Content), nil
}

// Candidate is the schema of a request. It remembers what was parsed and compared, so that the same request
// costs little on a newer image. Only one goroutine may use it.
type Candidate struct {
	// Content is as the client sent it. An empty text means the newest schema of the subject.
	record.Content

	Subject   string // Qualified, and not an alias.
	Normalize bool
	ID        *int32 // Only for an import.
	Version   int    // The version that the client wants, if it is positive.
	Cache     Cache

	given      record.Content // What was parsed.
	removals   int64          // Of the image at that time.
	parsed     *schema.Schema
	normalized bool // By the request, or by the config.
	// These two are computed when they are needed.
	query         *schema.Query
	confluentText string

	problems map[comparison][]schema.Problem
}

// prepare parses the candidate, and returns its content with the text that the registry would store. The error
// is InvalidSchema.
func (c *Candidate) prepare(im *Image, references Filter) (record.Content, error) {
	content := c.Content
	if content.Text == "" {
		newest := First(im.NewestFirst(c.Subject, Live))
		if newest == nil {
			return content, Errorf(InvalidSchema, "The request has no schema.")
		}
		content.Type, content.Text, content.References = newest.Type, newest.Text, newest.References
	}
	content.Type = cmp.Or(content.Type, schema.Avro)
	if !slices.Contains([]schema.Type{schema.Avro, schema.Protobuf, schema.JSON}, content.Type) {
		return content, Errorf(InvalidSchema, "Invalid schema type %.40q. Use AVRO, PROTOBUF or JSON.", content.Type)
	}
	context, _ := Split(c.Subject)
	content.References = slices.Clone(content.References)
	for i, r := range content.References {
		to, err := im.Find(Qualify(context, r.Subject), r.Version, references)
		if err != nil {
			return content, Errorf(InvalidSchema, "Invalid reference %.200q: %v", r.Name, err)
		}
		content.References[i].Version = to.Number
	}
	if c.parsed == nil || !c.given.Equal(&content) || c.removals != im.removals && len(content.References) > 0 {
		parse := schema.Parse
		if c.Text == "" || im.Mode(c.Subject) == Import { // An older registry has accepted it.
			parse = schema.ParseStored
		}
		parsed, err := parse(source(context, &content), im.resolve)
		if err != nil {
			return content, Errorf(InvalidSchema, "Invalid schema of type %s: %v", content.Type, err)
		}
		c.given, c.removals, c.parsed, c.problems = content, im.removals, parsed, map[comparison][]schema.Problem{}
		c.query, c.confluentText = nil, ""
	}
	content.Text = c.parsed.Text()
	// An import keeps its text in spite of the config, because records may name it by its guid.
	isImport := c.ID != nil && im.Mode(c.Subject) == Import
	always := im.Config(c.Subject).Normalize
	if normalize := c.Normalize || always != nil && *always && !isImport; normalize != c.normalized {
		c.normalized, c.query, c.confluentText = normalize, nil, ""
	}
	if c.normalized {
		content.Text, content.References = c.parsed.Normalized(), schema.SortReferences(content.References)
	}
	content.Metadata, content.RuleSet = record.MergeMetadata(content.Metadata), record.MergeRuleSets(content.RuleSet)
	return content, nil
}
