package wire

import (
	"encoding/hex"
	"strings"
	"testing"
)

// TestReadCorrupt has the cases that no writer produces. The golden records of package metadata and
// of the coordinators check all others.
func TestReadCorrupt(t *testing.T) {
	for name, tc := range map[string]struct{ in, want string }{
		"an unknown tag is skipped":  {"01" + "01" + "0702ffff", ""},
		"a null array":               {"00" + "00", "array is null"},
		"an array beyond the input":  {"03" + "00000001" + "00", "array of 2 elements with 5 bytes left"},
		"a tag beyond the input":     {"01" + "01" + "0005ff", "tagged field needs 5 bytes"},
		"a known tag that is longer": {"01" + "01" + "0002ffff", "tagged field 0 has 1 bytes too many"},
		"bytes after the last field": {"01" + "00" + "ff", "1 bytes after its end"},
	} {
		in, _ := hex.DecodeString(tc.in)
		c := NewReader(in)
		c.Int32s(new([]int32))
		c.Tags(Tag(0, false, func() { c.Int8(new(int8)) }))
		if err := c.Finish(); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got error %v, want %q", name, err, tc.want)
		}
	}
}
