package bench

import "testing"

func TestWithSection(t *testing.T) {
	for name, tc := range map[string]struct{ page, want string }{
		"a new section is appended": {"# T\n", "# T\n\n## A\n\nnew\n"},
		"the last one is replaced":  {"# T\n\n## A\n\nold\n", "# T\n\n## A\n\nnew\n"},
		"other sections stay":       {"# T\n\n## A\n\nold\n\n## B\n\nb\n", "# T\n\n## A\n\nnew\n\n## B\n\nb\n"},
	} {
		if got := setMarkdownSection(tc.page, "A", "new\n"); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestGoalThatIsAMinimum(t *testing.T) {
	twice := performanceGoal{text: "twice", limit: 2, ofApache: true, isMinimum: true}
	for want, values := range map[string][]float64{"twice: met": {9, 4}, "twice: **missed**": {7, 4}} {
		if got := twice.formatPassOrFail(values); got != want {
			t.Errorf("%v: got %q, want %q", values, got, want)
		}
	}
}

func TestGoalRelativeToApache(t *testing.T) {
	half := performanceGoal{text: "half", limit: 0.5, ofApache: true}
	for want, values := range map[string][]float64{"half: met": {2, 4}, "half: **missed**": {2.1, 4}, "half: not measured": {0}} {
		if got := half.formatPassOrFail(values); got != want {
			t.Errorf("%v: got %q, want %q", values, got, want)
		}
	}
}
