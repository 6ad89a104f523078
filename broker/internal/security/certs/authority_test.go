package certs

import (
	"bytes"
	"crypto/x509"
	"testing"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestStoredAuthorityIssuesCertificates(t *testing.T) {
	now := time.Unix(1_000_000_000, 0)
	original, roots := must(NewAuthority(now)), x509.NewCertPool()
	if public := original.CertificatePEM(); !roots.AppendCertsFromPEM(public) || bytes.Contains(public, []byte("PRIVATE")) {
		t.Fatalf("clients get %s", public)
	}
	leaf := must(must(ParseAuthority(must(original.CertificateAndKeyPEM()))).IssueCertificate(now, "node", []string{"kafka", "::1"})).Leaf
	if leaf.IsCA {
		t.Error("the certificate may sign others")
	}
	for name, tc := range map[string]struct {
		host string
		age  time.Duration
		want bool
	}{
		"the client's clock is late": {"kafka", -time.Hour, true},
		"the last moment":            {"::1", Lifetime, true},
		"after the lifetime":         {"kafka", Lifetime + time.Second, false},
		"another host":               {"other", 0, false},
	} {
		if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: tc.host, CurrentTime: now.Add(tc.age)}); (err == nil) != tc.want {
			t.Errorf("%s: error %v, want success: %v", name, err, tc.want)
		}
	}
}
