package datafile

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/internal/schema/typed"
)

// FuzzPage checks that no content of a page makes the parser panic, or give other entries than the header has.
func FuzzPage(f *testing.F) {
	f.Add(byte(typed.Decimal), byte(10), uint16(2), []byte("\x02\x00\x00\x00\x03\x02\x02\x00\x00\x00\x04\x03abcdefghabcdefgh"))
	f.Fuzz(func(t *testing.T, kind, precision byte, entries uint16, page []byte) {
		leaf := columns.Leaf{Field: &columns.Field{Kind: typed.Kind(kind) % typed.Struct, Precision: 1 + int(precision%38)}, MaxRepetition: 1, MaxDefinition: 3}
		if c, err := parsePage(page, leaf, int(entries), new(budget(1<<20))); err == nil && c.Entries != int(entries) {
			t.Fatalf("%d entries, want %d", c.Entries, entries)
		}
	})
}
