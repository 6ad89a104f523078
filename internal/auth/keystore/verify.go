package keystore

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/internal/roots"
)

// maxChainLength is Java's default for jdk.tls.maxCertificateChainLength. It bounds the signatures that
// a peer can make us check.
const maxChainLength = 10

var (
	oidSubjectAltName  = asn1.ObjectIdentifier{2, 5, 29, 17}
	oidNameConstraints = asn1.ObjectIdentifier{2, 5, 29, 30}
	oidNetscapeType    = asn1.ObjectIdentifier{2, 16, 840, 1, 113730, 1, 1}
	oidMGF1            = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 8}
	oidRSAPSS          = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 10}
)

// verifyChain checks the certificates that a peer has sent, its own first. Package x509 decides. This
// function adds what Java checks in addition, and translates what only Java understands.
func (s KeyAndTrustStores) verifyChain(sent []*x509.Certificate, usage x509.ExtKeyUsage) error {
	if len(sent) > maxChainLength {
		return fmt.Errorf("the chain has %d certificates, more than %d", len(sent), maxChainLength)
	}
	if err := checkLeaf(sent[0], usage); err != nil {
		return err
	}
	chain := make([]*x509.Certificate, len(sent))
	for i, c := range sent {
		chain[i] = withJavaExtensions(c)
	}
	trusted := s.Trusted
	if trusted == nil {
		trusted = roots.Pool()
	} else if slices.ContainsFunc(chain, hasUnknownSignature) {
		chain, trusted = withStandInKeys(chain, s.authorities)
	}
	opts := x509.VerifyOptions{Roots: trusted, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{usage}}
	for _, issuer := range chain[1:] {
		opts.Intermediates.AddCert(issuer)
	}
	_, err := chain[0].Verify(opts)
	return err
}

func checkLeaf(c *x509.Certificate, usage x509.ExtKeyUsage) error {
	const emptyName = "\x30\x00"
	hasCriticalNames := slices.ContainsFunc(c.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(oidSubjectAltName) && e.Critical })
	switch {
	case string(c.RawSubject) == emptyName && !hasCriticalNames:
		return errors.New("a certificate without a subject needs a critical subjectAltName (RFC 5280)")
	case usage == x509.ExtKeyUsageClientAuth && c.KeyUsage != 0 && c.KeyUsage&x509.KeyUsageDigitalSignature == 0:
		return errors.New("the keyUsage of the certificate does not allow digital signatures")
	case usage == x509.ExtKeyUsageClientAuth && slices.ContainsFunc(c.Extensions, isNotForClients):
		return errors.New("the nsCertType of the certificate does not allow clients")
	}
	return nil
}

// withJavaExtensions returns a copy of c in which package x509 sees other extensions as unknown and critical.
func withJavaExtensions(c *x509.Certificate) *x509.Certificate {
	out := *c
	// Alternative names count as unknown if all are of a type such as otherName. No decision uses these names.
	if out.UnhandledCriticalExtensions = slices.Clone(c.UnhandledCriticalExtensions); slices.ContainsFunc(c.Extensions, hasOnlyRareNames) {
		out.UnhandledCriticalExtensions = slices.DeleteFunc(out.UnhandledCriticalExtensions, oidSubjectAltName.Equal)
	}
	// Java enforces constraints on such names even if they are not critical. Package x509 would skip them.
	if slices.ContainsFunc(c.Extensions, constrainsUnknownNames) {
		out.UnhandledCriticalExtensions = append(out.UnhandledCriticalExtensions, oidNameConstraints)
	}
	return &out
}

// hasOnlyRareNames reports whether e has alternative names, and each is a valid otherName, directoryName or registeredID.
func hasOnlyRareNames(e pkix.Extension) bool {
	var names []asn1.RawValue
	if !e.Id.Equal(oidSubjectAltName) || unmarshal(e.Value, &names) != nil || len(names) == 0 {
		return false
	}
	return !slices.ContainsFunc(names, func(name asn1.RawValue) bool {
		var directory pkix.RDNSequence
		_, notOther := asn1.UnmarshalWithParams(name.FullBytes, new(tagged[asn1.RawValue]), "tag:0")
		_, notDirectory := asn1.UnmarshalWithParams(name.FullBytes, &directory, "explicit,tag:4")
		_, notID := asn1.UnmarshalWithParams(name.FullBytes, new(asn1.ObjectIdentifier), "tag:8")
		return notOther != nil && (notDirectory != nil || len(directory) == 0) && notID != nil
	})
}

func isNotForClients(e pkix.Extension) bool {
	var uses asn1.BitString
	return e.Id.Equal(oidNetscapeType) && (unmarshal(e.Value, &uses) != nil || uses.At(0) == 0)
}

func constrainsUnknownNames(e pkix.Extension) bool {
	if !e.Id.Equal(oidNameConstraints) {
		return false
	}
	type subtree struct{ Name asn1.RawValue }
	var constraints struct {
		Permitted []subtree `asn1:"optional,tag:0"`
		Excluded  []subtree `asn1:"optional,tag:1"`
	}
	const email, dns, uri, ip = 1, 2, 6, 7
	_, err := asn1.Unmarshal(e.Value, &constraints)
	return err != nil || slices.ContainsFunc(slices.Concat(constraints.Permitted, constraints.Excluded), func(s subtree) bool {
		return !slices.Contains([]int{email, dns, uri, ip}, s.Name.Tag)
	})
}

// hasUnknownSignature reports whether package x509 may be unable to check the signature. It knows RSA-PSS only
// with a salt as long as the hash, which is not OpenSSL's default, and only with an ordinary RSA key.
func hasUnknownSignature(c *x509.Certificate) bool {
	return signatureAlgorithm(c).Algorithm.Equal(oidRSAPSS)
}

// withStandInKeys lets package x509 judge a chain whose signatures it cannot check. It returns copies of the
// certificates in which a stand-in replaces each key. A copy has a signature of its issuer's stand-in if the
// original signature is valid, and otherwise none. So the stand-ins need not be secret.
func withStandInKeys(chain, authorities []*x509.Certificate) ([]*x509.Certificate, *x509.CertPool) {
	standIn := func(c *x509.Certificate) ed25519.PrivateKey {
		seed := sha256.Sum256(c.RawSubjectPublicKeyInfo)
		return ed25519.NewKeyFromSeed(seed[:])
	}
	unsigned := func(c *x509.Certificate) *x509.Certificate {
		out := *c
		out.PublicKeyAlgorithm, out.PublicKey = x509.Ed25519, standIn(c).Public()
		out.SignatureAlgorithm, out.Signature = x509.PureEd25519, nil
		return &out
	}
	var copies []*x509.Certificate
	roots, issuers := x509.NewCertPool(), slices.Concat(authorities, chain[1:])
	for _, c := range chain {
		out := unsigned(c)
		if i := slices.IndexFunc(issuers, func(issuer *x509.Certificate) bool { return isSignedBy(c, issuer) }); i >= 0 {
			out.Signature = ed25519.Sign(standIn(issuers[i]), c.RawTBSCertificate)
		}
		copies = append(copies, out)
	}
	for _, a := range authorities {
		if slices.ContainsFunc(chain, func(c *x509.Certificate) bool { return c.Equal(a) || bytes.Equal(c.RawIssuer, a.RawSubject) }) {
			roots.AddCert(unsigned(a))
		}
	}
	return copies, roots
}

func isSignedBy(c, issuer *x509.Certificate) bool {
	switch algorithm := signatureAlgorithm(c); {
	case !bytes.Equal(c.RawIssuer, issuer.RawSubject):
		return false
	case algorithm.Algorithm.Equal(oidRSAPSS):
		return hasValidPSSSignature(c, algorithm.Parameters.FullBytes, issuer)
	}
	return c.CheckSignatureFrom(issuer) == nil
}

func signatureAlgorithm(c *x509.Certificate) pkix.AlgorithmIdentifier {
	var outer struct {
		Signed    asn1.RawValue
		Algorithm pkix.AlgorithmIdentifier
	}
	_, _ = asn1.Unmarshal(c.Raw, &outer) // After an error, the algorithm equals no other.
	return outer.Algorithm
}

// pssHashes has the hashes that a signature may use, by OID. SHA-1 is missing on purpose.
var pssHashes = map[string]crypto.Hash{
	"2.16.840.1.101.3.4.2.1": crypto.SHA256, "2.16.840.1.101.3.4.2.2": crypto.SHA384, "2.16.840.1.101.3.4.2.3": crypto.SHA512,
}

// hasValidPSSSignature checks a signature with the parameters of RFC 4055.
func hasValidPSSSignature(c *x509.Certificate, parameters []byte, issuer *x509.Certificate) bool {
	var p struct {
		Hash pkix.AlgorithmIdentifier `asn1:"explicit,tag:0"`
		Mask struct {
			Function asn1.ObjectIdentifier
			Hash     pkix.AlgorithmIdentifier
		} `asn1:"explicit,tag:1"`
		SaltBytes int `asn1:"optional,explicit,tag:2,default:20"`
		Trailer   int `asn1:"optional,explicit,tag:3,default:1"`
	}
	_, err := asn1.Unmarshal(parameters, &p)
	hash, key := pssHashes[p.Hash.Algorithm.String()], pssKey(issuer, parameters)
	// For package rsa, a length below 1 would allow other lengths.
	if err != nil || hash == 0 || key == nil || !p.Mask.Function.Equal(oidMGF1) || !p.Mask.Hash.Algorithm.Equal(p.Hash.Algorithm) ||
		p.SaltBytes < 1 || p.SaltBytes > key.Size() || p.Trailer != 1 {
		return false
	}
	h := hash.New()
	h.Write(c.RawTBSCertificate)
	return rsa.VerifyPSS(key, hash, h.Sum(nil), c.Signature, &rsa.PSSOptions{SaltLength: p.SaltBytes}) == nil
}

// pssKey returns the key of an issuer, or nil if that key must not make RSA-PSS signatures with these parameters.
func pssKey(issuer *x509.Certificate, parameters []byte) *rsa.PublicKey {
	if key, ok := issuer.PublicKey.(*rsa.PublicKey); ok {
		return key
	}
	var info struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	if _, err := asn1.Unmarshal(issuer.RawSubjectPublicKeyInfo, &info); err != nil || !info.Algorithm.Algorithm.Equal(oidRSAPSS) {
		return nil
	}
	if only := info.Algorithm.Parameters.FullBytes; len(only) > 0 && !bytes.Equal(only, parameters) {
		return nil
	}
	const maxKeyBits = 8192 // As in crypto/tls, which does not see this key. Larger keys are expensive.
	key, err := x509.ParsePKCS1PublicKey(info.Key.RightAlign())
	if err != nil || key.N.BitLen() > maxKeyBits {
		return nil
	}
	return key
}
