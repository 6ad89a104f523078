package keystore

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
)

func TestClientVerifiesServer(t *testing.T) {
	for name, tc := range map[string]struct {
		peer            *keyPair
		host, algorithm string
		want            bool
	}{
		"the host is an alternative name":          {server, "KAFKA.example", "https", true},
		"the host is another one":                  {server, "other.example", "https", false},
		"the host is not checked":                  {server, "other.example", "", true},
		"the issuer is unknown":                    {stranger, "kafka.example", "https", false},
		"the issuer is checked without the host":   {stranger, "kafka.example", "", false},
		"the common name counts if it is alone":    {issueCert(rootCA, "kafka"), "kafka", "https", true},
		"the common name is another one":           {issueCert(rootCA, "kafka"), "other", "https", false},
		"alternative names hide the common name":   {server, "server", "https", false},
		"the common name never matches an address": {issueCert(rootCA, "10.0.0.1"), "10.0.0.1", "https", false},
	} {
		c := must(KeyAndTrustStores{Trusted: certPoolOf(rootCA)}.ClientTLSConfig(settings{"ssl.endpoint.identification.algorithm": tc.algorithm}.get, tc.host))
		err := c.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{tc.peer.cert, middleCA.cert, stranger.cert}})
		if (err == nil) != tc.want {
			t.Errorf("%s: error %v, want success: %v", name, err, tc.want)
		}
	}
}

func TestServerConfig(t *testing.T) {
	const suite12 = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
	for name, tc := range map[string]struct {
		setting, value string
		trusted        *x509.CertPool
		want           string
	}{
		"old versions stay off":          {"ssl.enabled.protocols", "TLSv1, TLSv1.1, TLSv1.2", nil, "TLS 1.2 to TLS 1.2 [] NoClientCert"},
		"only TLS 1.3":                   {"ssl.enabled.protocols", "TLSv1.3", nil, "TLS 1.3 to TLS 1.3 [] NoClientCert"},
		"only old versions":              {"ssl.enabled.protocols", "TLSv1.1", nil, "allow neither"},
		"a suite of TLS 1.2":             {"ssl.cipher.suites", suite12, nil, "TLS 1.2 to TLS 1.2 [c02b]"},
		"a suite of TLS 1.3":             {"ssl.cipher.suites", "TLS_AES_256_GCM_SHA384", nil, "TLS 1.3 to TLS 1.3 []"},
		"only an insecure suite":         {"ssl.cipher.suites", "TLS_RSA_WITH_RC4_128_SHA", nil, "allow neither"},
		"required":                       {"ssl.client.auth", "REQUIRED", certPoolOf(rootCA), "TLS 1.2 to TLS 1.3 [] RequireAnyClientCert"},
		"requested":                      {"ssl.client.auth", "requested", certPoolOf(rootCA), "RequestClientCert"},
		"required without a truststore":  {"ssl.client.auth", "required", nil, "set ssl.truststore.location"},
		"requested without a truststore": {"ssl.client.auth", "requested", nil, "NoClientCert"},
		"a misspelled value":             {"ssl.client.auth", "require", certPoolOf(rootCA), `cannot be "require"`},
	} {
		c, err := KeyAndTrustStores{Trusted: tc.trusted}.ServerTLSConfig(settings{tc.setting: tc.value}.get)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s to %s %x %v", tls.VersionName(c.MinVersion), tls.VersionName(c.MaxVersion), c.CipherSuites, c.ClientAuth)
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
