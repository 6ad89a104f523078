package record

import (
	"crypto/md5"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/schemaid"
)

// GUID returns the guid of the content. The topic does not store it, but records name it, so this function
// must never change its result.
//
// It was seen to agree with Confluent 8.3.1 for text, references and the properties of metadata. Tags and
// sensitive properties follow its source code, and rules differ (docs/reference/deviations.md#registry-guid).
func (c *Content) GUID() schemaid.GUID {
	b := []byte(c.Text)
	for _, r := range c.References {
		b = binary.BigEndian.AppendUint32(append(b, r.Name+r.Subject...), uint32(r.Version))
	}
	if m := c.Metadata; m != nil {
		b = append(b, 1) // No printed text has this byte, so metadata cannot pose as the end of a text.
		for _, path := range slices.Sorted(maps.Keys(m.Tags)) {
			b = append(b, path+strings.Join(m.Tags[path], "")...)
		}
		b = appendPairs(b, m.Properties)
		b = append(b, strings.Join(m.Sensitive, "")...)
	}
	if c.RuleSet != nil {
		b = append(b, Marshal(c.RuleSet)...)
	}
	return md5.Sum(b)
}

func appendPairs(b []byte, pairs map[string]Text) []byte {
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		b = append(b, name+string(pairs[name])...)
	}
	return b
}

// Equal reports whether two contents deserve the same id. Equal guids do not prove that, because the guid
// leaves out the type, and because anybody can make two texts with the same MD5.
func (c *Content) Equal(other *Content) bool {
	return c.Text == other.Text && c.Type == other.Type && slices.Equal(c.References, other.References) && c.HasSameContract(other)
}

// HasSameContract reports whether two contents have the same metadata and rules. Its time is bounded by the size of c.
func (c *Content) HasSameContract(other *Content) bool {
	return c.Metadata.Property(VersionProperty) == other.Metadata.Property(VersionProperty) && c.HasSameContractButVersion(other)
}

// HasSameContractButVersion is like HasSameContract, but ignores VersionProperty.
func (c *Content) HasSameContractButVersion(other *Content) bool {
	return c.Metadata.equalButVersion(other.Metadata) && c.RuleSet.equal(other.RuleSet)
}
