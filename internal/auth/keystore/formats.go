package keystore

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	jks "github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"
)

// storeContent is what a keystore or truststore holds.
type storeContent struct {
	key     any
	certs   []*x509.Certificate
	skipped []error // One for each certificate that package x509 cannot read.
}

// addCertificate adds a certificate, or notes why it is skipped. Java reads more kinds of certificates, and
// an unrelated one must not make the store unusable. Skipping it can only reduce what is trusted.
func (c *storeContent) addCertificate(der []byte) {
	cert, err := x509.ParseCertificate(der)
	if err == nil {
		c.certs = append(c.certs, cert)
		return
	}
	var outer struct {
		Signed struct {
			Version                             int `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer, Validity asn1.RawValue
			Subject                             pkix.RDNSequence
		}
	}
	_ = unmarshal(der, &outer) // The subject only helps to find the certificate.
	c.skipped = append(c.skipped, fmt.Errorf("certificate %d (%s): %w", len(c.certs)+len(c.skipped)+1, outer.Signed.Subject, err))
}

// lacks returns the error for a missing certificate, which may be among the skipped ones.
func (c *storeContent) lacks(text string) error {
	if len(c.skipped) > 0 {
		return fmt.Errorf("%s; skipped %w", text, c.skipped[0])
	}
	return errors.New(text)
}

// ownCertificate returns the private key with its chain.
func (c *storeContent) ownCertificate() (*tls.Certificate, error) {
	key, certs := c.key, c.certs
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("there is no private key of the type RSA, ECDSA or Ed25519")
	}
	leaf := slices.IndexFunc(certs, func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(signer.Public())
	})
	if leaf < 0 {
		return nil, c.lacks("no certificate belongs to the private key")
	}
	// Build the chain by following the issuers from the leaf certificate. A keystore may list
	// certificates in any order, and may contain unrelated certificates.
	out := &tls.Certificate{PrivateKey: key, Leaf: certs[leaf]}
	for i := leaf; i >= 0; {
		c := certs[i]
		out.Certificate = append(out.Certificate, c.Raw)
		certs = slices.DeleteFunc(certs, c.Equal)
		i = slices.IndexFunc(certs, func(issuer *x509.Certificate) bool { return bytes.Equal(issuer.RawSubject, c.RawIssuer) })
	}
	return out, nil
}

// The first bytes of the binary formats, JKS and PKCS12.
const jksMagic, asn1Sequence = "\xfe\xed\xfe\xed", "\x30"

// decode returns the certificates of a store and, if withKey is set, its first private key.
func (s unparsedStore) decode(withKey bool, keyPassword string) (c storeContent, err error) {
	defer func() {
		if recover() != nil { // Decryption panics if the encrypted data has a wrong length.
			err = errors.New("the content is corrupt")
		}
	}()
	switch {
	case strings.HasPrefix(s.content, jksMagic):
		return s.decodeJKS(withKey, cmp.Or(keyPassword, s.password))
	case strings.Contains(s.content, "-----BEGIN"):
		return s.decodePEM(withKey, keyPassword)
	case strings.HasPrefix(s.content, asn1Sequence):
		return s.decodePKCS12(withKey)
	}
	return c, errors.New("the format is not PEM, JKS or PKCS12")
}

// pemBlock matches a PEM block, even if the block has no line breaks. encoding/pem cannot read such a
// block. It occurs when PEM text is a value in a properties file, because the properties parser joins
// the lines.
var pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END`)

func (s unparsedStore) decodePEM(withKey bool, keyPassword string) (c storeContent, err error) {
	blocks := pemBlock.FindAllStringSubmatch(s.content, -1)
	if len(blocks) != strings.Count(s.content, "-----BEGIN") {
		return c, errors.New("a PEM block has no end; the file may be incomplete")
	}
	for _, block := range blocks {
		label := block[1]
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(block[2]), ""))
		switch {
		case strings.Contains(block[2], "Proc-Type:"):
			err = errors.New("the key has OpenSSL's old encryption; convert it with: openssl pkcs8 -topk8 -v2 aes256")
		case err != nil:
		case label == "CERTIFICATE":
			c.addCertificate(der)
		case !withKey || c.key != nil:
		case label == "PRIVATE KEY":
			c.key, err = x509.ParsePKCS8PrivateKey(der)
		case label == "RSA PRIVATE KEY":
			c.key, err = x509.ParsePKCS1PrivateKey(der)
		case label == "EC PRIVATE KEY":
			c.key, err = x509.ParseECPrivateKey(der)
		case label == "ENCRYPTED PRIVATE KEY":
			if c.key, err = pkcs8.ParsePKCS8PrivateKey(der, []byte(keyPassword)); err != nil {
				err = errors.New("ssl.key.password is wrong, or the encryption is not PBES2 (convert with: openssl pkcs8 -topk8 -v2 aes256)")
			}
		}
		if err != nil {
			return c, fmt.Errorf("PEM block %s: %w", label, err)
		}
	}
	return c, nil
}

// encodeJKSPassword encodes a password as Latin-1, because the JKS library takes one byte per character.
func encodeJKSPassword(password string) (latin1 []byte) {
	for _, r := range password {
		latin1 = append(latin1, byte(r))
	}
	return latin1
}

// withEmptyJKSPassword replaces the digest at the end of a JKS file with the digest for an empty password. Java does
// not check the digest of a truststore that is opened without a password, but our library always does.
func withEmptyJKSPassword(content string) string {
	const salt = "Mighty Aphrodite" // A constant of the format.
	content = content[:max(len(content)-sha1.Size, 0)]
	digest := sha1.Sum([]byte(salt + content))
	return content + string(digest[:])
}

func (s unparsedStore) decodeJKS(withKey bool, keyPassword string) (c storeContent, err error) {
	ks := jks.New(jks.WithOrderedAliases(), jks.WithCaseExactAliases())
	content := s.content
	if !withKey && s.password == "" {
		content = withEmptyJKSPassword(content)
	}
	if err := ks.Load(strings.NewReader(content), encodeJKSPassword(s.password)); err != nil {
		return c, fmt.Errorf("the password is wrong, or the JKS file is corrupt: %w", err)
	}
	var found []jks.Certificate
	for _, alias := range ks.Aliases() {
		switch {
		case !withKey:
			if entry, err := ks.GetTrustedCertificateEntry(alias); err == nil {
				found = append(found, entry.Certificate)
			} else if chain, err := ks.GetPrivateKeyEntryCertificateChain(alias); err == nil && len(chain) > 0 {
				found = append(found, chain[0]) // Java trusts the certificate of a key, but not its issuers.
			}
		case c.key == nil && ks.IsPrivateKeyEntry(alias):
			entry, err := ks.GetPrivateKeyEntry(alias, encodeJKSPassword(keyPassword))
			if err != nil {
				return c, fmt.Errorf("ssl.key.password is wrong for the key %s: %w", alias, err)
			}
			if c.key, err = x509.ParsePKCS8PrivateKey(entry.PrivateKey); err != nil {
				return c, fmt.Errorf("key %s: %w", alias, err)
			}
			found = entry.CertificateChain
		}
	}
	for _, entry := range found {
		c.addCertificate(entry.Content)
	}
	return c, nil
}

func (s unparsedStore) decodePKCS12(withKey bool) (c storeContent, err error) {
	if !withKey {
		if c.certs, err = pkcs12.DecodeTrustStore([]byte(s.content), s.password); err == nil {
			return c, nil
		}
		if strings.HasPrefix(err.Error(), "x509: ") { // The password and the MAC are right, but a certificate is odd.
			return s.decodeOddPKCS12(err)
		}
	}
	// Decode the file as a keystore. This is also the fallback for a truststore, because users may
	// configure a keystore file as their truststore.
	key, first, others, chainErr := pkcs12.DecodeChain([]byte(s.content), s.password)
	if chainErr != nil {
		return c, cmp.Or(err, chainErr)
	}
	c.key, c.certs = key, append([]*x509.Certificate{first}, others...)
	if !withKey {
		c.certs = removeIssuersOfLeafCert(c.certs)
	}
	return c, nil
}

func (s unparsedStore) decodeOddPKCS12(odd error) (c storeContent, err error) {
	certs, err := readTrustedBags([]byte(s.content), s.password)
	if err != nil {
		return c, fmt.Errorf("%w, and this certificate cannot be skipped, because %w; write the file again with keytool -importkeystore of Java 17 or newer", odd, err)
	}
	for _, der := range certs {
		c.addCertificate(der)
	}
	return c, nil
}

// removeIssuersOfLeafCert removes the issuer chain of certs[0] from certs. certs[0] is the certificate
// of the private key. The reason is that Java does not trust this chain when it uses a PKCS12
// keystore as a truststore. Java does trust an issuer that the file contains a second time, as a
// separate entry. So the function removes only one copy of each issuer.
func removeIssuersOfLeafCert(certs []*x509.Certificate) []*x509.Certificate {
	for c := certs[0]; !bytes.Equal(c.RawIssuer, c.RawSubject); {
		i := slices.IndexFunc(certs, func(issuer *x509.Certificate) bool { return bytes.Equal(issuer.RawSubject, c.RawIssuer) })
		if i < 0 {
			break
		}
		c = certs[i]
		certs = slices.Delete(certs, i, i+1)
	}
	return certs
}
