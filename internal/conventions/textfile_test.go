package conventions

import (
	"path"
	"regexp"
	"testing"
)

// readsNoUserFile lists the files and folders that may open a file without package textfile, each with its reason.
var readsNoUserFile = map[string]string{
	"broker/internal/observe/metrics/sources.go":  "/proc",
	"broker/internal/tests":                       "only tests use it",
	"cmd/moldau-bench":                            "/proc, and its own logs and reports",
	"cmd/moldau/internal/environment/mounted.go":  "/proc",
	"cmd/moldau/internal/kafkahome/kafkahome.go":  "the program itself",
	"cmd/moldau/internal/kafkatools/processes.go": "/proc",
	"cmd/moldau/internal/kafkatools/ready.go":     "it reads nothing from the file",
	"cmd/moldau/internal/cli/produce.go":          "a stream of records, which may be binary",
	"cmd/moldau/internal/pod/api.go":              "Kubernetes writes the files",
	"cmd/moldau/internal/zookeeper/settings.go":   "its own state",
	"broker/internal/security/oauth/keyset.go":    "it passes the open file to package textfile",
	"internal/testkit":                            "only tests use it",
	"internal/textfile":                           "the reader",
	"logstore/vfs":                                "/proc and the data directory",
}

// TestUserFilesGoThroughOneReader checks that no other code reads a file without a limit and without the decoding.
func TestUserFilesGoThroughOneReader(t *testing.T) {
	enterRoot(t)
	ownRead, seen := regexp.MustCompile(`(?m)^[^/\n]*\b(os\.(ReadFile|Open)|tls\.LoadX509KeyPair|properties\.(Must)?Load(File|All)s?)\b`), false
	for _, f := range scanGoFiles(t, ".") {
		if f.isTest() || !isWithin(path.Dir(f.path), "broker", "cmd", "coordinator", "internal", "logstore", "plugin", "protocol") {
			continue
		}
		found, isAllowed := ownRead.FindStringSubmatch(readFile(t, f.path)), false
		for allowed := range readsNoUserFile {
			isAllowed = isAllowed || isWithin(f.path, allowed)
		}
		if seen = seen || found != nil; found != nil && !isAllowed {
			t.Errorf("%s uses %s; read a user's file with package textfile, or give a reason in readsNoUserFile", f.path, found[1])
		}
	}
	if !seen {
		t.Error("the pattern does not find the call in internal/textfile")
	}
}
