package encrypted

import (
	"fmt"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	// The rest of the header is random. The archives of package releasetest have whole objects.
	keys, err := ParseKeys([]byte("AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"))
	if err != nil {
		t.Fatal(err)
	}
	f := &ageFile{key: keys[0], name: "key", size: 100_000, fileKey: make([]byte, 16)}
	formattest.CheckFrozen(t, "encryption", 1, fmt.Appendln(nil, *f.stanza(), sealedSize(f.size), f.nonce(1)), nil)
}
