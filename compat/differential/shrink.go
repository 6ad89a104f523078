package differential

// shrinkTestCase minimises a failing test case by removing steps, first in large chunks and then in
// smaller ones. It keeps a removal if the callback returns true for the remaining steps. The
// callback is called at most budget times.
func shrinkTestCase[S any](steps []S, budget int, still func([]S) bool) []S {
	for size := len(steps) / 2; size >= 1 && budget > 0; {
		left := false
		for at := 0; at+size <= len(steps) && budget > 0; {
			without := append(append([]S(nil), steps[:at]...), steps[at+size:]...)
			budget--
			if still(without) {
				steps, left = without, true
				continue
			}
			at += size
		}
		if !left || size > len(steps)/2 {
			size /= 2
		}
	}
	return steps
}
