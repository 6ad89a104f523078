package kafkahome

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func mustWrite(t *testing.T, path, content string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestWriteAgainReplacesTheProgramAndKeepsSettings(t *testing.T) {
	dir, program := filepath.Join(t.TempDir(), "kafka"), filepath.Join(t.TempDir(), "moldau")
	if err := Write(dir, mustWrite(t, program, "old"), nil); err != nil {
		t.Fatal(err)
	}
	mustWrite(t, filepath.Join(dir, "config/server.properties"), "edited")
	if err := Write(dir, mustWrite(t, program, "new"), []string{"kafka-topics", "nc"}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{programPath: "new", "config/server.properties": "edited"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
			t.Errorf("%s has %q, want %q: %v", name, got, want, err)
		}
	}
	if scripts, err := os.ReadDir(filepath.Join(dir, "bin")); len(scripts) != 1 || scripts[0].Name() != "kafka-topics.sh" {
		t.Errorf("bin has %v, want only kafka-topics.sh: %v", scripts, err)
	}
}

func TestWriteRefusesAFolderWithOtherFiles(t *testing.T) {
	dir := t.TempDir()
	err := Write(dir, mustWrite(t, filepath.Join(dir, "LICENSE"), "Kafka's"), nil)
	if err == nil || !strings.Contains(err.Error(), "has other files") {
		t.Errorf("got %v", err)
	}
}

func TestBrokersCommandLineHasKafkasClass(t *testing.T) {
	dir := t.TempDir()
	if err := Write(dir, mustWrite(t, filepath.Join(t.TempDir(), "moldau"), ""), []string{"kafka-server-start"}); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "bin/kafka-server-start.sh")); !strings.Contains(string(got), " kafka.Kafka ") {
		t.Errorf("the script is %q: %v", got, err)
	}
}
