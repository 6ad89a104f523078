package keystore

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	jks "github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/moldau-broker/moldau/internal/testkit/saved"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type settings map[string]string

func (s settings) get(name string) string { return s[name] }

type keyPair struct {
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
}

// issueCert returns a new key with a CA certificate that issuer signed. If issuer is nil, the certificate
// is self-signed.
func issueCert(issuer *keyPair, commonName string, hosts ...string) *keyPair {
	p := &keyPair{must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), &x509.Certificate{
		Subject: pkix.Name{CommonName: commonName}, DNSNames: hosts, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}}
	if issuer == nil {
		issuer = p
	}
	p.cert = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, p.cert, issuer.cert, p.key.Public(), issuer.key))))
	return p
}

var (
	rootCA   = issueCert(nil, "root")
	middleCA = issueCert(rootCA, "middle")
	server   = issueCert(middleCA, "server", "kafka.example")
	stranger = issueCert(nil, "stranger", "kafka.example")

	serverKey    = must(x509.MarshalPKCS8PrivateKey(server.key))
	keyPEM       = encodePEM("PRIVATE KEY", serverKey)
	encryptedPEM = encodePEM("ENCRYPTED PRIVATE KEY", must(pkcs8.MarshalPrivateKey(server.key, []byte("hunter2-key"), nil)))
	chainPEM     = certificatesPEM(server, middleCA)
)

func encodePEM(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

func certificatesPEM(pairs ...*keyPair) (text string) {
	for _, p := range pairs {
		text += encodePEM("CERTIFICATE", p.cert.Raw)
	}
	return text
}

// encodeJKS returns a JKS store with the server's key and chain, and with an unrelated certificate as
// a trusted entry. Each byte of a password stands for one Java character.
func encodeJKS(password, keyPassword string) string {
	convert := func(p *keyPair) jks.Certificate { return jks.Certificate{Type: "X.509", Content: p.cert.Raw} }
	ks, out := jks.New(), new(strings.Builder)
	key := jks.PrivateKeyEntry{PrivateKey: serverKey, CertificateChain: []jks.Certificate{convert(server), convert(middleCA)}}
	return must(out, errors.Join(
		ks.SetTrustedCertificateEntry("a", jks.TrustedCertificateEntry{Certificate: convert(stranger)}),
		ks.SetPrivateKeyEntry("b", key, []byte(keyPassword)),
		ks.Store(out, []byte(password)),
	)).String()
}

func encodePKCS12(e *pkcs12.Encoder) string {
	return string(must(e.Encode(server.key, server.cert, []*x509.Certificate{middleCA.cert}, "hunter2")))
}

func certPoolOf(pairs ...*keyPair) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, p := range pairs {
		pool.AddCert(p.cert)
	}
	return pool
}

// fileSettings writes content to a file, and returns the ssl settings that use it. kind is "keystore"
// or "truststore".
func fileSettings(t *testing.T, kind, content, password, keyPassword string) settings {
	t.Helper()
	path := filepath.Join(t.TempDir(), "store.jks")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return settings{"ssl." + kind + ".location": path, "ssl." + kind + ".password": password, "ssl.key.password": keyPassword}
}

func TestKeystoreFormats(t *testing.T) {
	for name, s := range map[string]settings{
		"PEM":                         fileSettings(t, "keystore", keyPEM+chainPEM, "", ""),
		"PEM with text and CRLF":      fileSettings(t, "keystore", "0 Bag Attributes\n"+strings.ReplaceAll(chainPEM+keyPEM, "\n", "\r\n"), "", ""),
		"PEM in any order":            fileSettings(t, "keystore", certificatesPEM(stranger, middleCA, server, middleCA)+keyPEM, "", ""),
		"PEM with a SEC 1 key":        fileSettings(t, "keystore", encodePEM("EC PRIVATE KEY", must(x509.MarshalECPrivateKey(server.key)))+chainPEM, "", ""),
		"PEM with an encrypted key":   fileSettings(t, "keystore", encryptedPEM+chainPEM, "", "hunter2-key"),
		"JKS with one password":       fileSettings(t, "keystore", encodeJKS("hunter2", "hunter2"), "hunter2", ""),
		"JKS with two passwords":      fileSettings(t, "keystore", encodeJKS("hunter2", "hunter2-key"), "hunter2", "hunter2-key"),
		"JKS with a Latin-1 password": fileSettings(t, "keystore", encodeJKS("j\xe4ger2", "j\xe4ger2"), "jäger2", ""),
		"PKCS12 with AES":             fileSettings(t, "keystore", encodePKCS12(pkcs12.Modern2023), "hunter2", ""),
		"PKCS12 with RC2":             fileSettings(t, "keystore", encodePKCS12(pkcs12.LegacyRC2), "hunter2", "hunter2"),
		"inline PEM with joined lines": {
			"ssl.keystore.key": strings.ReplaceAll(keyPEM, "\n", ""), "ssl.keystore.certificate.chain": strings.ReplaceAll(chainPEM, "\n", " "),
		},
	} {
		switch got, err := Load(s.get); {
		case err != nil:
			t.Errorf("%s: %v", name, err)
		case !server.key.Equal(got.Certificate.PrivateKey) || got.Trusted != nil:
			t.Errorf("%s: the key is wrong, or there is a truststore", name)
		case !cmp.Equal(got.Certificate.Certificate, [][]byte{server.cert.Raw, middleCA.cert.Raw}):
			t.Errorf("%s: the chain of %d certificates is not server, middle", name, len(got.Certificate.Certificate))
		}
	}
}

func TestPEMInEveryForm(t *testing.T) {
	for form, content := range saved.Forms(keyPEM + chainPEM) {
		if got, err := Load(fileSettings(t, "keystore", content, "", "").get); err != nil || len(got.Certificate.Certificate) != 2 {
			t.Errorf("%s: the chain is not whole, or %v", form, err)
		}
	}
	for want, content := range saved.Refused(keyPEM + chainPEM) {
		if _, err := Load(fileSettings(t, "keystore", content, "", "").get); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestTruststoreFormats(t *testing.T) {
	authorities := string(must(pkcs12.Modern2023.EncodeTrustStore([]*x509.Certificate{rootCA.cert, stranger.cert}, "hunter2")))
	for name, tc := range map[string]struct {
		content, password string
		want              *x509.CertPool
	}{
		"PEM ignores keys":                     {encryptedPEM + certificatesPEM(rootCA, stranger), "", certPoolOf(rootCA, stranger)},
		"JKS does not trust a key's issuer":    {encodeJKS("hunter2", "other"), "hunter2", certPoolOf(stranger, server)},
		"JKS needs no password":                {encodeJKS("hunter2", "other"), "", certPoolOf(stranger, server)},
		"PKCS12 has several authorities":       {authorities, "hunter2", certPoolOf(rootCA, stranger)},
		"PKCS12 does not trust a key's issuer": {encodePKCS12(pkcs12.Modern2023), "hunter2", certPoolOf(server)},
	} {
		if got, err := Load(fileSettings(t, "truststore", tc.content, tc.password, "").get); err != nil || !tc.want.Equal(got.Trusted) {
			t.Errorf("%s: other certificates are trusted, error %v", name, err)
		}
	}
}

func TestLoadErrors(t *testing.T) {
	javaStore := encodeJKS("hunter2", "hunter2-key")
	for name, tc := range map[string]struct {
		settings settings
		want     string
	}{
		"a directory":               {settings{"ssl.truststore.location": t.TempDir()}, "not a regular file"},
		"a directory without a key": {settings{"ssl.keystore.location": t.TempDir()}, "tls.key"},
		"a missing file":            {settings{"ssl.truststore.location": "missing"}, "ssl.truststore.location"},
		"a file and inline PEM":     {settings{"ssl.keystore.location": "a", "ssl.keystore.key": keyPEM}, "both set"},
		"no certificate of the key": {settings{"ssl.keystore.key": keyPEM + certificatesPEM(stranger)}, "no certificate"},
		"no key":                    {settings{"ssl.keystore.certificate.chain": chainPEM}, "no private key"},
		"a damaged key":             {settings{"ssl.keystore.key": encodePEM("PRIVATE KEY", serverKey[:100]) + chainPEM}, "PRIVATE KEY"},
		"nothing to trust":          {settings{"ssl.truststore.certificates": keyPEM}, "no certificate"},
		"an empty truststore":       {fileSettings(t, "truststore", "", "", ""), "store.jks"},
		"a file of another kind":    {fileSettings(t, "keystore", "hunter2", "", ""), "not PEM, JKS or PKCS12"},
		"a wrong PEM password":      {fileSettings(t, "keystore", encryptedPEM+chainPEM, "", "hunter2"), "ssl.key.password"},
		"a wrong JKS key password":  {fileSettings(t, "keystore", javaStore, "hunter2", ""), "ssl.key.password"},
		"a wrong JKS password":      {fileSettings(t, "truststore", javaStore, "hunter22", ""), "password is wrong"},
		"no JKS keystore password":  {fileSettings(t, "keystore", javaStore, "", "hunter2-key"), "password is wrong"},
		"an incomplete JKS file":    {fileSettings(t, "truststore", javaStore[:len(javaStore)-30], "", ""), "corrupt"},
		"a wrong PKCS12 password":   {fileSettings(t, "keystore", encodePKCS12(pkcs12.Modern2023), "hunter22", ""), "password"},
	} {
		_, err := Load(tc.settings.get)
		if text := fmt.Sprint(err); !strings.Contains(text, tc.want) || strings.Contains(text, "hunter2") || strings.Contains(text, keyPEM[30:60]) {
			t.Errorf("%s: error %v, want %q and no secret", name, err, tc.want)
		}
	}
}
