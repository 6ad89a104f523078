package textfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for content, wantErr := range map[string]string{"é": "", "\ufeffé": "", "\xff\xfe\xe9\x00": "", "\n\xe9": "line 2", "a\x00": "line 1"} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := Read(path)
		if wantErr == "" && string(got) != "é" || wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr)) {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
}
