package conventions

import (
	"path"
	"regexp"
	"slices"
	"testing"
)

// TestListenersTakeAllAddresses checks that the product listens only through internal/listen, because package net binds
// only one address of a host name.
func TestListenersTakeAllAddresses(t *testing.T) {
	enterRoot(t)
	ownSocket, seen := regexp.MustCompile(`(?m)^[^/\n]*\b(net\.Listen(TCP|Config)?|tls\.Listen)\b`), false
	for _, f := range scanGoFiles(t, ".") {
		dir := path.Dir(f.path)
		if f.isTest() || isWithin(dir, "cmd/moldau-bench", "compat", "integration", "examples") || !slices.Contains(f.imports, "net") {
			continue
		}
		switch found := ownSocket.FindStringSubmatch(readFile(t, f.path)); {
		case found == nil:
		case dir == "internal/listen":
			seen = true
		default:
			t.Errorf("%s uses %s; call listen.All instead", f.path, found[1])
		}
	}
	if !seen {
		t.Error("the pattern does not find the sockets of internal/listen")
	}
}
