package conventions

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// TestNoMessageAdvisesEmptyingANode checks that messages advise moving data directories away. A node cannot know whether
// it has the last copy of its records. The directories of an unfinished restore have nothing that the backup lacks.
func TestNoMessageAdvisesEmptyingANode(t *testing.T) {
	enterRoot(t)
	continued := regexp.MustCompile(`" ?\+\n\s*"`)
	advice := regexp.MustCompile(`(?i)".*(\bempty (the|its|their|this broker's) (data |restored )?director|(give this \w+|or start with) an empty).*`)
	for _, f := range scanGoFiles(t, ".") {
		if f.isTest() || !isWithin(path.Dir(f.path), "broker", "cmd", "coordinator", "internal", "logstore", "plugin") {
			continue
		}
		for _, message := range advice.FindAllString(continued.ReplaceAllString(readFile(t, f.path), ""), -1) {
			if !strings.Contains(message, "unfinished") && !strings.Contains(message, "would empty") {
				t.Errorf("%s advises emptying a directory: %s", f.path, message)
			}
		}
	}
}
