package differential

// shrinkTestCase makes a failing test case smaller. It removes steps, first in large chunks and then
// in smaller chunks. After each removal, it calls the function "still" to check that the remaining
// steps still fail. If they do not, it undoes the removal. It makes at most budget such calls.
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
