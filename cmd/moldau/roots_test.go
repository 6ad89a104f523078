package main

import (
	"crypto/x509"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/moldau-broker/moldau/internal/roots"
)

// A process loads the machine's certificates only once, so the test runs again in a child that sees none.
func TestMachineWithoutRoots(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux can hide its root certificates")
	}
	if os.Getenv("SSL_CERT_FILE") != os.DevNull {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "SSL_CERT_FILE="+os.DevNull, "SSL_CERT_DIR="+t.TempDir())
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	for root := range bundle.Roots() {
		if cert, err := x509.ParseCertificate(root.Certificate); err == nil && cert.Subject.CommonName == "Amazon Root CA 1" {
			if _, err := cert.Verify(x509.VerifyOptions{Roots: roots.Pool(), CurrentTime: cert.NotBefore}); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatal("the list lacks Amazon's root")
}
