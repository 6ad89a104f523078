package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/moldau-broker/moldau/integration"
)

func TestCheckLogsFindsAFlippedBit(t *testing.T) {
	const source, timestampAt = "../../logstore/testdata/kafka-4.2/clean/idempotent-0", 30 // Only the checksum can tell.
	for dir, wantError := range map[string]bool{"a-1": true, "a-1.00-delete": true, "a-1.00-stray": false} {
		data := t.TempDir()
		for _, name := range []string{"a-0", dir} {
			if err := os.CopyFS(filepath.Join(data, name), os.DirFS(source)); err != nil {
				t.Fatal(err)
			}
		}
		if err := checkLogs(integration.BinaryPath(t), data); err != nil {
			t.Fatalf("without damage: %v", err)
		}
		file := filepath.Join(data, dir, "00000000000000000000.log")
		corrupt := integration.ReadFile(t, file)
		corrupt[timestampAt] ^= 1
		if err := os.WriteFile(file, corrupt, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := checkLogs(integration.BinaryPath(t), data); (err != nil) != wantError {
			t.Errorf("damage in %s: got the error %v", dir, err)
		}
	}
}
