package conventions

import "testing"

// enterRoot must begin each test, because its paths start at the root of the repository. TestMain cannot do that: Go's test
// cache does not see a change of directory there, looks at the wrong files, and repeats an old result.
func enterRoot(t *testing.T) { t.Chdir("../..") }
