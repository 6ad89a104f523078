package s3

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/objectstore/encrypted"
	"github.com/moldau-broker/moldau/internal/testkit/saved"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestKeyFile(t *testing.T) {
	disk := vfs.NewMemFS()
	text, _ := encrypted.NewKeyFile()
	secret := strings.Fields(string(text))[4]
	for name, content := range map[string]string{"/good": "\r\n" + string(text), "/empty": "# none", "/cut": secret[:40]} {
		must(t, vfs.WriteFileAtomic(disk, name, []byte(content)))
	}
	s, err := Open("file:///?key-file=/good", disk)
	if _, ok := s.(*encrypted.Store); !ok {
		t.Errorf("got %T, %v", s, err)
	}
	for form, content := range saved.Forms(string(text)) {
		must(t, vfs.WriteFileAtomic(disk, "/saved", []byte(content)))
		if _, err := Open("file:///?key-file=/saved", disk); err != nil {
			t.Errorf("%s: %v", form, err)
		}
	}
	for _, file := range []string{"/empty", "/cut", "/missing", "", secret} {
		if _, err := Open("file:///?key-file="+file, disk); err == nil || strings.Contains(err.Error(), secret[20:40]) {
			t.Errorf("%q: got %v", file, err)
		}
	}
}
