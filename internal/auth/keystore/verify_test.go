package keystore

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"strings"
	"testing"
	"time"

	"software.sslmate.com/src/go-pkcs12"
)

// replaceField returns an ASN.1 sequence with other bytes for one of its fields.
func replaceField(sequence []byte, i int, value []byte) []byte {
	var fields []asn1.RawValue
	must(asn1.Unmarshal(sequence, &fields))
	fields[i] = asn1.RawValue{FullBytes: value}
	return must(asn1.Marshal(fields))
}

// signWithPSS signs a certificate again. It declares one length of the salt, and uses another.
func signWithPSS(c *x509.Certificate, key *rsa.PrivateKey, declared, used int) *x509.Certificate {
	hash := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 2, 1}}
	mask := pkix.AlgorithmIdentifier{Algorithm: oidMGF1, Parameters: asn1.RawValue{FullBytes: must(asn1.Marshal(hash))}}
	parameters := must(asn1.Marshal(struct {
		Hash pkix.AlgorithmIdentifier `asn1:"explicit,tag:0"`
		Mask pkix.AlgorithmIdentifier `asn1:"explicit,tag:1"`
		Salt int                      `asn1:"explicit,tag:2"`
	}{hash, mask, declared}))
	algorithm := must(asn1.Marshal(pkix.AlgorithmIdentifier{Algorithm: oidRSAPSS, Parameters: asn1.RawValue{FullBytes: parameters}}))
	signed, h := replaceField(c.RawTBSCertificate, 2, algorithm), crypto.SHA256.New()
	h.Write(signed)
	signature := must(rsa.SignPSS(rand.Reader, key, crypto.SHA256, h.Sum(nil), &rsa.PSSOptions{SaltLength: used}))
	bits := asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}
	return must(x509.ParseCertificate(must(asn1.Marshal([]any{asn1.RawValue{FullBytes: signed}, asn1.RawValue{FullBytes: algorithm}, bits}))))
}

func TestChainsAsJavaJudgesThem(t *testing.T) {
	type chain = []*x509.Certificate
	key, otherKey := must(rsa.GenerateKey(rand.Reader, 2048)), must(rsa.GenerateKey(rand.Reader, 1024))
	issue := func(c x509.Certificate, public any, issuer *x509.Certificate, signer any) *x509.Certificate {
		if c.NotAfter.IsZero() {
			c.NotAfter = time.Now().Add(time.Hour)
		}
		if issuer == nil {
			issuer = &c
		}
		return must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, &c, issuer, public, signer))))
	}
	authority := func(name string, extensions ...pkix.Extension) x509.Certificate {
		return x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, ExtraExtensions: extensions}
	}
	root := issue(authority("root"), key.Public(), nil, key)
	leaf := func(c x509.Certificate) *x509.Certificate { return issue(c, server.key.Public(), root, key) }
	pss := func(c *x509.Certificate) *x509.Certificate { return signWithPSS(c, key, 222, 222) }
	ann := pkix.Name{CommonName: "ann"}
	below := func(issuer *x509.Certificate) chain {
		return chain{issue(x509.Certificate{Subject: ann}, stranger.key.Public(), issuer, server.key), issuer}
	}
	ordinary := leaf(x509.Certificate{Subject: ann})
	extension := func(id asn1.ObjectIdentifier, critical bool, value string) []pkix.Extension {
		return []pkix.Extension{{Id: id, Critical: critical, Value: []byte(value)}}
	}
	const otherName, dnsName = "\x30\x0b\xa0\x09\x06\x02\x2a\x03\xa0\x03\x0c\x01a", "\x30\x03\x82\x01a"
	const onlyCNx = "\x30\x14\xa0\x12\x30\x10\xa4\x0e\x30\x0c\x31\x0a\x30\x08\x06\x03\x55\x04\x03\x0c\x01x"
	pssAuthority := replaceField(root.RawSubjectPublicKeyInfo, 0, must(asn1.Marshal(pkix.AlgorithmIdentifier{Algorithm: oidRSAPSS})))
	withSigned := func(c *x509.Certificate, signed []byte) *x509.Certificate {
		return must(x509.ParseCertificate(replaceField(c.Raw, 0, signed)))
	}
	for name, tc := range map[string]struct {
		sent    chain
		trusted *x509.Certificate
		want    string
	}{
		"an ordinary certificate":      {chain{ordinary}, root, "<nil>"},
		"a negative serial number":     {chain{pss(withSigned(ordinary, replaceField(ordinary.RawTBSCertificate, 1, []byte{2, 1, 0xfb})))}, root, "<nil>"},
		"no subject":                   {chain{leaf(x509.Certificate{DNSNames: []string{"a"}})}, root, "<nil>"},
		"no subject, uncritical names": {chain{leaf(x509.Certificate{ExtraExtensions: extension(oidSubjectAltName, false, dnsName)})}, root, "critical"},
		"no name at all":               {chain{leaf(x509.Certificate{})}, root, "critical"},
		"a critical otherName":         {chain{leaf(x509.Certificate{ExtraExtensions: extension(oidSubjectAltName, true, otherName)})}, root, "<nil>"},
		"an empty list of names":       {chain{leaf(x509.Certificate{ExtraExtensions: extension(oidSubjectAltName, true, "\x30\x00")})}, root, "critical"},
		"Netscape's type for servers":  {chain{leaf(x509.Certificate{Subject: ann, ExtraExtensions: extension(oidNetscapeType, false, "\x03\x02\x06\x40")})}, root, "nsCertType"},
		"another critical extension":   {chain{leaf(x509.Certificate{Subject: ann, ExtraExtensions: extension(oidMGF1, true, dnsName)})}, root, "critical"},
		"a key only for encryption":    {chain{leaf(x509.Certificate{Subject: ann, KeyUsage: x509.KeyUsageKeyEncipherment})}, root, "keyUsage"},
		"a constraint on subjects":     {below(leaf(authority("middle", extension(oidNameConstraints, false, onlyCNx)...))), root, "critical"},
		"SHA-1":                        {chain{leaf(x509.Certificate{Subject: ann, SignatureAlgorithm: x509.SHA1WithRSA})}, root, "SHA1"},
		"a very long chain":            {chain{ordinary, root, root, root, root, root, root, root, root, root, root}, root, "more than 10"},

		"PSS with the longest salt":        {chain{pss(ordinary), pss(root)}, root, "<nil>"},
		"PSS above an ordinary signature":  {below(pss(leaf(authority("middle")))), root, "<nil>"},
		"PSS by a key that is only for it": {chain{pss(ordinary)}, withSigned(root, replaceField(root.RawTBSCertificate, 6, pssAuthority)), "<nil>"},
		"PSS by another key":               {chain{signWithPSS(ordinary, otherKey, 20, 20)}, root, "unknown authority"},
		"PSS by a namesake of the root":    {chain{signWithPSS(ordinary, otherKey, 20, 20), issue(authority("root"), otherKey.Public(), nil, otherKey)}, root, "unknown authority"},
		"PSS with an untrusted root":       {chain{pss(ordinary), pss(root)}, rootCA.cert, "unknown authority"},
		"PSS with another salt":            {chain{signWithPSS(ordinary, key, 20, 21)}, root, "unknown authority"},
		"PSS that declares no salt":        {chain{signWithPSS(ordinary, key, 0, 21)}, root, "unknown authority"},
		"PSS above no authority":           {below(pss(leaf(x509.Certificate{Subject: pkix.Name{CommonName: "bob"}}))), root, "unknown authority"},
		"PSS, expired":                     {chain{pss(leaf(x509.Certificate{Subject: ann, NotAfter: time.Now().Add(-time.Hour)}))}, root, "expired"},
		"PSS, only for servers":            {chain{pss(leaf(x509.Certificate{Subject: ann, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}))}, root, "key usage"},
		"PSS beside SHA-1":                 {chain{leaf(x509.Certificate{Subject: ann, SignatureAlgorithm: x509.SHA1WithRSA}), pss(root)}, root, "unknown authority"},
	} {
		stores := must(Load(settings{"ssl.truststore.certificates": encodePEM("CERTIFICATE", tc.trusted.Raw)}.get))
		if got := fmt.Sprint(stores.verifyChain(tc.sent, x509.ExtKeyUsageClientAuth)); !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
	}
}

func TestOddCertificateIsSkipped(t *testing.T) {
	const p256, unknownCurve = "\x2a\x86\x48\xce\x3d\x03\x01\x07", "\x2a\x86\x48\xce\x3d\x03\x01\x06"
	odd := &x509.Certificate{Raw: bytes.Replace(stranger.cert.Raw, []byte(p256), []byte(unknownCurve), 1)}
	both := func(e *pkcs12.Encoder, password string) string {
		return string(must(e.EncodeTrustStore([]*x509.Certificate{odd, rootCA.cert}, password)))
	}
	for name, tc := range map[string]struct{ content, password, wantErr string }{
		"PEM":                       {encodePEM("CERTIFICATE", odd.Raw) + certificatesPEM(rootCA), "", ""},
		"PKCS12":                    {both(pkcs12.Modern2023, "hunter2"), "hunter2", ""},
		"PKCS12 without a password": {both(pkcs12.Passwordless, ""), "", ""},
		"a wrong password":          {both(pkcs12.Modern2023, "hunter2"), "other", "password"},
		"old encryption":            {both(pkcs12.LegacyRC2, "hunter2"), "hunter2", "keytool -importkeystore"},
		"no other certificate":      {encodePEM("CERTIFICATE", odd.Raw), "", "unsupported elliptic curve"},
	} {
		got, err := Load(fileSettings(t, "truststore", tc.content, tc.password, "").get)
		if tc.wantErr != "" {
			if !strings.Contains(fmt.Sprint(err), tc.wantErr) {
				t.Errorf("%s: error %v, want %q", name, err, tc.wantErr)
			}
		} else if err != nil || !got.Trusted.Equal(certPoolOf(rootCA)) || !strings.Contains(fmt.Sprint(got.Skipped), "store.jks: certificate 1 (CN=stranger)") {
			t.Errorf("%s: error %v, skipped %v", name, err, got.Skipped)
		}
	}
}
