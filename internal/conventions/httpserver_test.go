package conventions

import (
	"path"
	"regexp"
	"slices"
	"testing"
)

// TestOneHTTPServer checks that the product serves HTTP only through internal/httpserver, which has the limits.
func TestOneHTTPServer(t *testing.T) {
	enterRoot(t)
	ownServer, seen := regexp.MustCompile(`\bhttp\.(Server\s*[{)]|(ListenAnd)?Serve(TLS)?\()`), false
	for _, f := range scanGoFiles(t, ".") {
		dir := path.Dir(f.path)
		if f.isTest() || isWithin(dir, "compat", "integration", "examples") || !slices.Contains(f.imports, "net/http") {
			continue
		}
		switch found := ownServer.FindString(readFile(t, f.path)); {
		case found == "":
		case dir == "internal/httpserver":
			seen = true
		default:
			t.Errorf("%s has %s; call httpserver.Serve instead", f.path, found)
		}
	}
	if !seen {
		t.Error("the pattern does not find the server of internal/httpserver")
	}
}
