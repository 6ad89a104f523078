package scenario

import (
	"slices"
	"strings"
)

// CheckDetails runs checks of something that no client depends on. If a check in f fails, f ends, the difference
// is recorded as a detail, and the scenario continues.
func (t *T) CheckDetails(f func()) {
	t.comparedDetails = true
	part := t.part
	end := t.runAndRecover(func(*T) { f() })
	t.part = part
	switch {
	case end == nil:
	case end.failure == nil, t.ctx.Err() != nil:
		panic(end)
	// A loop over API versions would report the same difference once for each version.
	case !slices.ContainsFunc(t.details, func(d Difference) bool { return d.At == end.failure.At }):
		t.details = append(t.details, *end.failure)
	}
}

// CheckDetail is like RequireEqual for a value that no client depends on.
func CheckDetail[V comparable](t *T, what string, got, want V) {
	t.CheckDetails(func() { RequireEqual(t, what, got, want) })
}

// CheckErrorMessage checks, as a detail, that an error message contains the given text. If the text is empty, any
// message that is not empty is right.
func (t *T) CheckErrorMessage(got *string, text string) {
	t.CheckDetails(func() {
		switch message := ValueOrDefault(got, ""); {
		case message == "" && text == "":
			t.Fatalf("error message: got %s, want a text", FormatValue(got))
		case !strings.Contains(message, text):
			t.Fatalf("error message: got %s, want a text with %q", FormatValue(got), text)
		}
	})
}
