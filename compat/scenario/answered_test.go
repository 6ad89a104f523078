package scenario

import (
	"io"
	"slices"
	"testing"
)

// TestAnswersAreNoted checks that apiVersionCoverage records which versions of an API were answered.
// One invalid response must mark its version as faulty, even if valid responses follow.
func TestAnswersAreNoted(t *testing.T) {
	var a apiVersionCoverage
	a.recordResponse(3, 1, nil)
	a.recordResponse(3, 2, nil)
	a.recordResponse(3, 2, io.ErrUnexpectedEOF)
	a.recordResponse(3, 2, nil)
	got := a.resultsForVersionRange(3, 0, 2)
	if want := []APIVersionResult{{0, false, false}, {1, true, false}, {2, true, true}}; !slices.Equal(got, want) {
		t.Errorf("noted %+v", got)
	}
	if n := len(a.resultsForVersionRange(3, -32768, 32767)); n != mostVersions {
		t.Errorf("%d versions are told", n)
	}
}
