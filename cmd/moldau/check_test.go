package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckNeedsNoPortAndNoDirectory(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for name, tc := range map[string]struct {
		settings string
		code     int
		want     string
	}{
		"valid settings":     {"", 0, "the settings are valid"},
		"an unknown setting": {"num.partition=3", 0, "num.partition"},
		"a wrong value":      {"num.partitions=many", 1, "num.partitions"},
		"a missing keystore": {"listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT\nssl.keystore.location=/missing.jks\nssl.keystore.password=p", 1, "missing.jks"},
		"a missing key file": {"moldau.remote.url=file:///store?key-file=/missing.key", 1, "missing.key"},
	} {
		dir := filepath.Join(t.TempDir(), "data")
		file := writeTempFile(t, "listeners=PLAINTEXT://"+taken.Addr().String()+"\n"+tc.settings)
		out, errs, code := executeCommand(t, "", "serve", file, "--check", "--data-dir", dir)
		if code != tc.code || !strings.Contains(out+errs, tc.want) {
			t.Errorf("%s: exit code %d, want %d and %q in: %s%s", name, code, tc.code, tc.want, out, errs)
		}
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("%s: the data directory was created", name)
		}
	}
}
