package tools

import (
	"flag"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/integration"
)

var shareTools = flag.Bool("java-share", false, "run the slow test of Apache's tools for share groups")

// TestShareTools checks that Apache Kafka's tools for share groups succeed, and that they print the
// same output for Moldau as for Apache Kafka.
func TestShareTools(t *testing.T) {
	if !*shareTools {
		t.Skip("make check WHAT=clients/java-share runs this test")
	}
	const file = "testdata/share.session"
	java := newJavaTools(t)
	want := runSessionFiles(t, integration.NewApacheBroker(t), []string{file}, java.run)[file]
	got := runSessionFiles(t, integration.NewMoldauBroker(t), []string{file}, java.run)[file]
	for i, line := range readSessionFile(t, file) {
		if !strings.Contains(want[i], "\nexit 0\n") || got[i] != want[i] {
			t.Errorf("%s\nApache:\n%s\nMoldau:\n%s", line.text, want[i], got[i])
		}
	}
}
