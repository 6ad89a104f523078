package state

import (
	"cmp"
	"math"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// Match is the version that a request has found or created.
type Match struct {
	*Version

	// Loose is true if the stored schema means the same as that of the request, but has another text.
	Loose bool
}

// Register returns the version of the subject that has the candidate. If there is none, it also returns the
// records that create it.
func (im *Image) Register(c *Candidate) (Match, []record.Record, error) {
	defer c.endDecision()
	if err := checkSubject(c.Subject, false); err != nil {
		return Match{}, nil, err
	}
	importing := im.Mode(c.Subject) == Import
	content, err := c.prepare(im, referencesFor(importing))
	if err != nil {
		// The subject may have it from a registry that checked less. Its producers must go on.
		if v := im.findExact(c, c.storedAsGiven(), Live); v != nil {
			return Match{Version: v}, nil, nil
		}
		return Match{}, nil, err
	}
	var found Match
	if importing { // An import must keep its text, so it takes no other spelling.
		found.Version = im.findExact(c, &content, Live)
	} else {
		// The registry sets the number in the metadata. So it counts only if it asks for the next version.
		asksForNext := c.Metadata.Property(record.VersionProperty) == numberText(im.lastNumber(c.Subject)+1)
		found, err = im.findMatch(c, &content, im.withInheritedContract(c, content, asksForNext), Live, schema.SameForConfluent)
	}
	if found.Version != nil || err != nil {
		return found, nil, err
	}
	if err := im.checkWritable(c.Subject); err != nil {
		return Match{}, nil, err
	}
	v := &Version{Subject: c.Subject}
	v.Context, _ = Split(c.Subject)
	if v.Number, err = im.chooseNumber(c, importing); err != nil {
		return Match{}, nil, err
	}
	if !importing {
		im.inheritContract(c, &content)
		// As at Confluent, a request that names a version stores its number. With Latest, that gives an old schema a new id.
		if c.Version != 0 || content.Metadata.Property(record.VersionProperty) != "" {
			content.Metadata = content.Metadata.WithVersion(numberText(v.Number))
		}
		if err := im.checkCompatible(c, &content); err != nil {
			return Match{}, nil, err
		}
		if v.hasForeignText = im.hasForeignText(c, v.Context, &content); v.hasForeignText {
			content.Text = c.confluentText
		}
	}
	v.Schema = &Schema{Content: content, GUID: content.GUID()}
	if v.ID, err = im.chooseID(c, v, importing); err != nil {
		return Match{}, nil, err
	}
	return Match{Version: v}, im.recordsToAdd(c, v, importing), nil
}

// referencesFor returns the versions to which a new schema may refer. An import also brings deleted ones.
func referencesFor(importing bool) Filter {
	if importing {
		return LiveAndDeleted
	}
	return Live
}

func (c *Candidate) storedAsGiven() *record.Content {
	given := c.Content
	given.Type = cmp.Or(given.Type, schema.Avro)
	return &given
}

// Lookup returns the version of the subject that has the candidate.
func (im *Image) Lookup(c *Candidate, f Filter) (Match, error) {
	defer c.endDecision()
	if First(im.Versions(c.Subject, f)) == nil {
		return Match{}, NewSubjectNotFound(c.Subject)
	}
	if c.Text == "" {
		return Match{}, Errorf(SchemaNotFound, noSchema)
	}
	if v := im.findExact(c, c.storedAsGiven(), f); v != nil {
		return Match{Version: v}, nil
	}
	content, err := c.prepare(im, LiveAndDeleted)
	if err != nil {
		return Match{}, err
	}
	hasNumber := c.Metadata.Property(record.VersionProperty) != ""
	found, err := im.findMatch(c, &content, im.withInheritedContract(c, content, hasNumber), f, schema.SameOnTheWire)
	if found.Version == nil && err == nil {
		err = Errorf(SchemaNotFound, "Schema not found in the subject '%s'.", c.Subject)
	}
	return found, err
}

// inheritContract completes the metadata and the rules of a new version from the newest one and from the config.
func (im *Image) inheritContract(c *Candidate, content *record.Content) {
	if previous := First(im.NewestFirst(c.Subject, Live)); previous != nil {
		if c.Metadata == nil {
			content.Metadata = previous.Metadata
		}
		if c.RuleSet == nil {
			content.RuleSet = previous.RuleSet
		}
	}
	config := im.Config(c.Subject)
	content.Metadata = record.MergeMetadata(config.DefaultMetadata, content.Metadata, config.OverrideMetadata)
	content.RuleSet = record.MergeRuleSets(config.DefaultRuleSet, content.RuleSet, config.OverrideRuleSet)
}

// withInheritedContract returns what a registration of the content has stored, if there was one.
func (im *Image) withInheritedContract(c *Candidate, content record.Content, keepsNumber bool) *record.Content {
	im.inheritContract(c, &content)
	if !keepsNumber && content.Metadata.Property(record.VersionProperty) != "" {
		content.Metadata = content.Metadata.WithVersion("")
	}
	return &content
}

func (im *Image) lastNumber(subject string) int {
	if newest := First(im.NewestFirst(subject, LiveAndDeleted)); newest != nil {
		return newest.Number
	}
	return 0
}

func (im *Image) chooseNumber(c *Candidate, importing bool) (int, error) {
	last := im.lastNumber(c.Subject)
	switch taken := im.get(c.Subject, c.Version); {
	case importing && (c.ID == nil || *c.ID < 0):
		return 0, Errorf(NotPermitted, "The subject '%s' is in the mode IMPORT, so the request needs an id.", c.Subject)
	case !importing && c.ID != nil && *c.ID > 0:
		return 0, Errorf(NotPermitted, "The request has an id, but the subject '%s' is not in the mode IMPORT.", c.Subject)
	case c.Version > math.MaxInt32 || c.Version <= 0 && last == math.MaxInt32:
		return 0, Errorf(InvalidVersion, "A version is at most %d.", math.MaxInt32)
	case c.Version <= 0:
		return last + 1, nil
	case !importing && c.Version != last+1:
		return 0, Errorf(InvalidSchema, "The next version of the subject '%s' is %d, not %d.", c.Subject, last+1, c.Version)
	case taken != nil && taken.ID != *c.ID:
		return 0, Errorf(NotPermitted, "Version %d of the subject '%s' exists with another schema.", c.Version, c.Subject)
	}
	return c.Version, nil
}

// chooseID returns the id that the context already has for the content, or else the next one.
func (im *Image) chooseID(c *Candidate, v *Version, importing bool) (int32, error) {
	if importing {
		if owner := First(im.allWithID(v.Context, *c.ID)); owner != nil && !owner.Equal(&v.Content) {
			return 0, Errorf(NotPermitted, "The id %d belongs to another schema, and cannot be overwritten.", *c.ID)
		}
		return *c.ID, nil
	}
	for same := range im.WithGUID(v.GUID, LiveAndDeleted) {
		// An id that the topic has with two contents is good only for the first.
		if same.Context == v.Context && First(im.allWithID(v.Context, same.ID)).Equal(&v.Content) {
			return same.ID, nil
		}
	}
	// Different contents can have one guid, and a record that names it gets the oldest of them.
	if owner := First(im.WithGUID(v.GUID, LiveAndDeleted)); owner != nil && !owner.Equal(&v.Content) {
		return 0, Errorf(NotPermitted, "Another schema has the same guid, %s. Change a doc or the metadata of this one, or delete the other permanently.", v.GUID)
	}
	if im.MaxID(v.Context) == math.MaxInt32 {
		return 0, Errorf(NotPermitted, "The context '%s' has used its highest id. Use another context.", v.Context)
	}
	return im.MaxID(v.Context) + 1, nil
}

func (im *Image) recordsToAdd(c *Candidate, v *Version, importing bool) (out []record.Record) {
	if _, known := im.contexts.Get(v.Context); !known && v.Context != DefaultContext {
		out = append(out, record.New(contextKey(v.Context), record.Context{Tenant: record.Tenant, Context: v.Context}))
	}
	for old := range im.narrow(c, searchID(v.ID), OnlyDeleted) {
		// A schema that returns replaces its soft-deleted version, unless another schema needs that to be read.
		if !importing && old.ID == v.ID && First(im.Referrers(old, LiveAndDeleted)) == nil {
			out = append(out, im.tombstones(record.SchemaKey(old.Subject, old.Number))...)
		}
	}
	return append(out, v.record())
}
