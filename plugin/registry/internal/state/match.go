package state

import (
	"cmp"
	"iter"
	"slices"
	"strconv"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// Producers rarely send the text that is stored: some send descriptors, and some ask with normalize. So a request
// finds a version by its meaning (docs/internals/adr/0028-schemas-by-meaning.md).

// isForeign reports whether another registry may have printed the version's text.
func (v *Version) isForeign() bool { return v.user == "" || v.hasForeignText }

// hasContract reports whether the version has the metadata and the rules of one of the contents. The number of
// the version in the metadata counts only if the content has one.
func (v *Version) hasContract(contents ...*record.Content) bool {
	return slices.ContainsFunc(contents, func(content *record.Content) bool {
		wanted := content.Metadata.Property(record.VersionProperty)
		return (wanted == "" || wanted == cmp.Or(v.Metadata.Property(record.VersionProperty), numberText(v.Number))) && v.HasSameContractButVersion(content)
	})
}

func numberText(number int) record.Text { return record.Text(strconv.Itoa(number)) }

// wanted yields the versions that have the id and the number that the request names, if it names any, newest first.
// It may leave out those that the search does not describe.
func (im *Image) wanted(c *Candidate, s search, f Filter) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		hasID := func(v *Version) bool { return c.ID == nil || *c.ID <= 0 || *c.ID == v.ID }
		if c.Version > 0 || c.Version == Latest {
			if v, err := im.Find(c.Subject, c.Version, f); err == nil && hasID(v) {
				yield(v)
			}
			return
		}
		for v := range im.narrow(c, s, f) {
			if hasID(v) && !yield(v) {
				return
			}
		}
	}
}

func (im *Image) findExact(c *Candidate, content *record.Content, f Filter) *Version {
	for v := range im.wanted(c, searchText(content.Text), f) {
		if v.Equal(content) {
			return v
		}
	}
	return nil
}

// findMatch returns the version of the subject that is most like the content, if that is at least as alike as
// the last argument says. Of equal ones it takes the newest. The version has the contract of the content, or
// that of inherited, which has the same schema.
func (im *Image) findMatch(c *Candidate, content, inherited *record.Content, f Filter, least schema.Likeness) (best Match, err error) {
	contents := []*record.Content{content, inherited}
	if c.Text == "" { // The request changes the contract of the newest version.
		contents = contents[1:]
	}
	for _, content := range contents {
		if v := im.findByText(c, content, f); v != nil {
			return Match{Version: v}, nil
		}
	}
	hashes := func() ([]uint64, error) {
		if err := c.ensureQuery(im); err != nil {
			return nil, err
		}
		return c.query.WantedHashes(), nil
	}
	for v := range im.wanted(c, search{byMeaning, hashes}, f) {
		if v.Type != content.Type || !v.hasContract(contents...) {
			continue
		}
		stored, err := im.summarize(v, c.summaries)
		if err == nil {
			err = c.ensureQuery(im)
		}
		if err != nil {
			return Match{}, err
		}
		if likeness := c.query.Compare(&stored.meaning, v.isForeign()); likeness >= least {
			if best, least = (Match{v, true}), likeness+1; likeness == schema.Same {
				break
			}
		}
	}
	return best, nil
}

// findByText finds a version without a look at its meaning. Confluent's registry may have made a version of each
// spelling, and a producer keeps the id that it got there. So that registry's text comes first, and an equal
// contract comes before one with a number.
func (im *Image) findByText(c *Candidate, content *record.Content, f Filter) *Version {
	for _, stored := range []*record.Content{c.asConfluentStores(content), content} {
		var numbered *Version
		for v := range im.wanted(c, searchText(stored.Text), f) {
			switch {
			case stored != content && !v.isForeign(), v.Text != stored.Text, v.Type != stored.Type, !slices.Equal(v.References, stored.References):
			case v.HasSameContract(stored):
				return v
			case v.hasContract(stored):
				numbered = cmp.Or(numbered, v)
			}
		}
		if numbered != nil {
			return numbered
		}
	}
	return nil
}

func (c *Candidate) asConfluentStores(content *record.Content) *record.Content {
	theirs := *content
	if theirs.Text = c.confluentText; c.normalized {
		theirs.References = schema.SortReferences(content.References)
	}
	return &theirs
}

// hasForeignText reports whether Confluent's registry has stored another text for the same request in another
// subject. A new version then takes that text, so that both subjects have one id, as they would there.
func (im *Image) hasForeignText(c *Candidate, context string, content *record.Content) bool {
	theirs := c.asConfluentStores(content)
	if theirs.Text == content.Text || !slices.Equal(theirs.References, content.References) || im.findExact(c, theirs, Live) != nil {
		return false
	}
	for v := range im.WithGUID(theirs.GUID(), LiveAndDeleted) {
		if v.isForeign() && v.Context == context && v.Equal(theirs) {
			return true
		}
	}
	return false
}
