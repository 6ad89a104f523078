package state

import (
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/service/registry/record"
)

// Producers rarely send the text that is stored: some send descriptors, and some ask with normalize. So a request
// finds a version by its meaning (docs/internals/adr/0028-schemas-by-meaning.md).

// isForeign reports whether another registry may have printed the version's text.
func (v *Version) isForeign() bool { return v.user == "" }

// findMatch returns the version of the subject that is most like the content, if that is at least as alike as
// the last argument says. Of equal ones it takes the newest.
func (im *Image) findMatch(c *Candidate, content *record.Content, f Filter, least schema.Likeness) (best Match, err error) {
	if v := im.findByText(c, content, f); v != nil {
		return Match{Version: v}, nil
	}
	for v := range im.NewestFirst(c.Subject, f) {
		if !c.wants(v) || v.Type != content.Type || !v.HasSameContract(content) {
			continue
		}
		stored, err := im.summarize(v, c.Cache.Summaries)
		if err != nil {
			return Match{}, err
		}
		if c.query == nil {
			c.query = c.parsed.Query(c.normalized)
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
// spelling, and a producer keeps the id that it got there. So that registry's text comes first.
func (im *Image) findByText(c *Candidate, content *record.Content, f Filter) *Version {
	if v := im.findExact(c, c.asConfluentStores(content), f); v != nil && v.isForeign() {
		return v
	}
	return im.findExact(c, content, f)
}

func (c *Candidate) asConfluentStores(content *record.Content) *record.Content {
	if c.confluentText == "" {
		c.confluentText = c.parsed.ConfluentText(c.normalized)
	}
	theirs := *content
	theirs.Text = c.confluentText
	return &theirs
}

// preferForeignText changes the content of a new version to the text that Confluent's registry has stored for the
// same request in another subject. So both subjects have one id, as they would there.
func (im *Image) preferForeignText(c *Candidate, context string, content *record.Content) {
	theirs := c.asConfluentStores(content)
	for v := range im.WithGUID(theirs.GUID(), LiveAndDeleted) {
		if v.isForeign() && v.Context == context && v.Equal(theirs) {
			*content = *theirs
			return
		}
	}
}
