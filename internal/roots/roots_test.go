package roots

import (
	"crypto/x509"
	"os"
	"runtime"
	"testing"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// The process loads the machine's certificates only once, so this is the only test of the package.
func TestMachineWithoutRoots(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux can hide its root certificates")
	}
	t.Setenv("SSL_CERT_FILE", os.DevNull)
	t.Setenv("SSL_CERT_DIR", t.TempDir())
	for root := range bundle.Roots() {
		if cert, err := x509.ParseCertificate(root.Certificate); err == nil && cert.Subject.CommonName == "Amazon Root CA 1" {
			if _, err := cert.Verify(x509.VerifyOptions{Roots: Pool(), CurrentTime: cert.NotBefore}); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatal("the list lacks Amazon's root")
}
