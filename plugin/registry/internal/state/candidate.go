package state

import (
	"cmp"
	"errors"
	"slices"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// ErrNeedsParse means that a decision would have to parse or compare schemas, and that [Candidate.IsHurried] forbids it.
var ErrNeedsParse = errors.New("the decision needs to parse a schema")

// Candidate is the schema of a request. It remembers what was parsed and compared, so that the same request
// costs little on a newer image. Only one goroutine may use it.
type Candidate struct {
	// Content is as the client sent it. For a registration, an empty text means the newest schema of the subject.
	record.Content

	Subject   string // Qualified, and not an alias.
	Normalize bool
	ID        *int32 // Only for an import.
	Version   int    // The version that the client wants, if it is positive. Latest asks to be the newest version.
	Cache     Cache
	// IsHurried says that others wait for the decision. It then uses only what earlier decisions have found out.
	IsHurried bool

	analysis
	// parsed is nil between decisions, because it can take 200 MB, and many requests may wait for a leader.
	parsed *schema.Schema
}

// analysis is what a candidate has found out about its schema. It holds while the first four fields do.
type analysis struct {
	source               schema.Source
	isStrict, normalized bool
	resolved             map[schema.Reference]int64 // The serial of each schema that the parser has asked for.

	text, confluentText string // To be stored.
	sortsReferences     bool
	// These two are computed when they are needed.
	query    *schema.Query
	problems map[comparison][]schema.Problem
}

func (c *Candidate) endDecision() { c.parsed = nil }

// prepare returns the candidate's content with the text that the registry would store. The error is InvalidSchema
// or ErrNeedsParse.
func (c *Candidate) prepare(im *Image, references Filter) (record.Content, error) {
	content := c.Content
	if content.Text == "" {
		newest := First(im.NewestFirst(c.Subject, Live))
		if newest == nil {
			return content, Errorf(InvalidSchema, noSchema)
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
	importing, always := im.Mode(c.Subject) == Import, im.Config(c.Subject).Normalize
	wanted := analysis{
		source:   source(context, &content),
		isStrict: c.Text != "" && !importing, // Otherwise an older registry has accepted it.
		// An import keeps its text in spite of the config, because records may name it by its guid.
		normalized: c.Normalize || always != nil && *always && (c.ID == nil || !importing),
	}
	sorted := schema.SortReferences(content.References)
	if !c.holdsFor(im, &wanted) {
		if err := c.analyze(im, &wanted, source(context, &record.Content{References: sorted}).References); err != nil {
			return content, err
		}
	}
	if content.Text = c.text; c.sortsReferences {
		content.References = sorted
	}
	content.Metadata, content.RuleSet = record.MergeMetadata(content.Metadata), record.MergeRuleSets(content.RuleSet)
	return content, nil
}

const noSchema = `The request has no schema. Send it as a string in the field "schema".`

func (a *analysis) holdsFor(im *Image, wanted *analysis) bool {
	for r, serial := range a.resolved {
		if v := im.get(r.Subject, r.Version); v == nil || v.serial != serial {
			return false
		}
	}
	return a.source.Type == wanted.source.Type && a.source.Text == wanted.source.Text && slices.Equal(a.source.References, wanted.source.References) &&
		a.isStrict == wanted.isStrict && a.normalized == wanted.normalized
}

// analyze completes a, and makes it the candidate's analysis.
func (c *Candidate) analyze(im *Image, a *analysis, sortedReferences []schema.Reference) error {
	if c.IsHurried {
		return ErrNeedsParse
	}
	a.resolved, a.problems = map[schema.Reference]int64{}, map[comparison][]schema.Problem{}
	parsed, err := a.parse(im, a.source.References)
	if err != nil {
		return err
	}
	if a.text, a.confluentText = parsed.Text(), parsed.ConfluentText(a.normalized); a.normalized {
		a.text, a.sortsReferences = parsed.Normalized(), true
	}
	if a.normalized && !slices.Equal(sortedReferences, a.source.References) { // Their order may decide what a name means.
		other, err := a.parse(im, sortedReferences)
		a.sortsReferences = err == nil && other.Meaning() == parsed.Meaning()
	}
	c.analysis, c.parsed = *a, parsed
	return nil
}

func (a *analysis) parse(im *Image, references []schema.Reference) (*schema.Schema, error) {
	parse := schema.ParseStored
	if a.isStrict {
		parse = schema.Parse
	}
	parsed, err := parse(schema.Source{Type: a.source.Type, Text: a.source.Text, References: references}, func(r schema.Reference) (schema.Source, error) {
		if v := im.get(r.Subject, r.Version); v != nil {
			a.resolved[r] = v.serial
		}
		return im.resolve(r)
	})
	if err != nil {
		return nil, Errorf(InvalidSchema, "Invalid schema of type %s: %v", a.source.Type, err)
	}
	return parsed, nil
}

// ensureParsed sets c.parsed. It must follow prepare.
func (c *Candidate) ensureParsed(im *Image) (err error) {
	if c.IsHurried {
		return ErrNeedsParse
	}
	if c.parsed == nil {
		c.parsed, err = c.parse(im, c.source.References)
	}
	return err
}

// ensureQuery sets c.query. It must follow prepare.
func (c *Candidate) ensureQuery(im *Image) error {
	if c.query != nil {
		return nil
	}
	err := c.ensureParsed(im)
	if err == nil {
		c.query = c.parsed.Query(c.normalized)
	}
	return err
}

// summaries is the Memo of the cache, but computes nothing in a hurry.
func (c *Candidate) summaries(key ParseKey, compute func() (*Summary, error)) (*Summary, error) {
	if c.IsHurried {
		compute = func() (*Summary, error) { return nil, ErrNeedsParse }
	}
	return c.Cache.Summaries(key, compute)
}
