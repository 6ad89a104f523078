package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ulikunitz/xz"
)

// newPackage returns a package with the file bin/tool. Its first member has an odd size, so padding follows.
func newPackage(t *testing.T, content string) []byte {
	var data bytes.Buffer
	packed, err := xz.NewWriter(&data)
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(packed)
	w.WriteHeader(&tar.Header{Name: "./bin/tool", Size: int64(len(content))})
	w.Write([]byte(content))
	w.Close()
	packed.Close()
	return fmt.Appendf(nil, "!<arch>\n%-48s%-10d`\nodd\n%-48s%-10d`\n%s", "control.tar.xz", 3, "data.tar.xz", data.Len(), &data)
}

func TestOpen(t *testing.T) {
	good, forged := newPackage(t, "good"), newPackage(t, "forged")
	p := pin{path: "pool/tool_1+b1_amd64.deb", sha256: fmt.Sprintf("%x", sha256.Sum256(good)), sha1: "abc"}
	const onMirror, inSnapshots = "/debian/pool/tool_1+b1_amd64.deb", "/file/abc"
	for name, tc := range map[string]struct {
		served map[string][]byte
		err    string
	}{
		"the mirror has it":           {served: map[string][]byte{onMirror: good}},
		"the mirror has dropped it":   {served: map[string][]byte{inSnapshots: good}},
		"the mirror has another file": {served: map[string][]byte{onMirror: forged}, err: "another checksum"},
		"nobody has it":               {err: "set DEBIAN_MIRROR"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if tc.served[r.URL.Path] == nil {
					http.NotFound(w, r)
				}
				w.Write(tc.served[r.URL.Path])
			}))
			defer server.Close()
			t.Setenv("DEBIAN_MIRROR", server.URL+"/debian/")
			snapshots = server.URL + "/file/"
			cache := t.TempDir()
			for range 2 {
				files, err := p.open(t.Context(), cache)
				if tc.err != "" && !strings.Contains(fmt.Sprint(err), tc.err) || tc.err == "" && string(files["bin/tool"]) != "good" {
					t.Fatalf("the files are %q, and the error is %v", files, err)
				}
				if err == nil {
					server.Close() // The second call needs no network.
				}
			}
		})
	}
}
