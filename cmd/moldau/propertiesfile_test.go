//go:build unix

package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyTheOwnerReadsWrittenSecrets(t *testing.T) {
	for name, want := range map[string]fs.FileMode{"num.partitions": 0o666, "moldau.users": 0o600, "ssl.key.pasword": 0o600} {
		file, link := filepath.Join(t.TempDir(), "server.properties"), filepath.Join(t.TempDir(), "kafka.properties")
		err := errors.Join(os.WriteFile(file, nil, 0o666), os.Chmod(file, 0o666), os.Symlink(file, link),
			writePropertiesFile(link, map[string]string{name: "1"}))
		info, statErr := os.Stat(file)
		if err := errors.Join(err, statErr); err != nil {
			t.Fatal(err)
		}
		if info.Mode() != want || info.Size() == 0 {
			t.Errorf("%s: mode %v and %d bytes, want %v and the setting", name, info.Mode(), info.Size(), want)
		}
	}
}
