package state

import (
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// ParseKey identifies a stored schema together with all that it refers to.
type ParseKey struct{ serial, brokenReferences int64 }

// A Memo returns the value for a key, and calls compute if it has none. It may instead return an *Error, which
// ends the request, for example because its time is up.
type Memo[K comparable, T any] func(key K, compute func() (T, error)) (T, error)

// Cache remembers what was found out about stored schemas.
type Cache struct {
	Schemas   Memo[ParseKey, *schema.Schema]
	Summaries Memo[ParseKey, *Summary]
	Indexes   Memo[IndexKey, *Index]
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
