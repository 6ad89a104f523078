package conventions

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// leakRules match what would open the machine of a reader who copies an example.
var leakRules = map[string]*regexp.Regexp{
	"publishes a port on all interfaces": regexp.MustCompile(`docker run .*-p \d+:\d+|^ +- "?(\d+|\$\{[^}]+\})(:(\d+|\$\{[^}]+\}))?"?( #.*)?$`),
	"passes a secret as an argument":     regexp.MustCompile(`(--set|-e|-X|--from-literal) "?[\w.]*(?i:password|secret_access_key|moldau.users)=`),
	"ships a password":                   regexp.MustCompile(`^ +\w*(PASSWORD|SECRET_ACCESS_KEY): (&\w+ )?("?\w|\$\{\w+:-)`),
}

func TestExamplesOpenNothing(t *testing.T) {
	for _, line := range []string{
		"docker run -d -p 9092:9092 moldau:dev", `      - "9101"`, `      - "${PORT:-9092}:9092"`,
		"moldau serve --set moldau.users=a:b", "docker run -e MOLDAU_USERS=a:b", "kcat -X sasl.password=b",
		"  MOLDAU_CONSOLE_PASSWORD: ${CONSOLE_PASSWORD:-moldau}", "  AWS_SECRET_ACCESS_KEY: &secret example",
	} {
		if findLeak(line) == "" {
			t.Errorf("no rule matches %q", line)
		}
	}
	enterRoot(t)
	composeFiles, err := filepath.Glob("deploy/compose/*.yml")
	if err != nil || len(composeFiles) == 0 {
		t.Fatalf("there are no compose files: %v", err)
	}
	for _, path := range append(documentPaths(t), composeFiles...) {
		for i, line := range strings.Split(readFile(t, path), "\n") {
			if leak := findLeak(line); leak != "" {
				t.Errorf("%s:%d %s", path, i+1, leak)
			}
		}
	}
}

func findLeak(line string) string {
	for leak, rule := range leakRules {
		if rule.MatchString(line) {
			return leak
		}
	}
	return ""
}
