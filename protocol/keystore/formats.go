package keystore

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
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

func (s unparsedStore) parseKeystore(keyPassword string) (*tls.Certificate, error) {
	key, certs, err := s.decodeKeyAndCerts(true, keyPassword)
	if err != nil {
		return nil, err
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("there is no private key of the type RSA, ECDSA or Ed25519")
	}
	leaf := slices.IndexFunc(certs, func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(signer.Public())
	})
	if leaf < 0 {
		return nil, errors.New("no certificate belongs to the private key")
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

func (s unparsedStore) parseTruststore() (*x509.CertPool, error) {
	_, certs, err := s.decodeKeyAndCerts(false, "")
	if err != nil {
		return nil, err
	}
	if len(certs) == 0 {
		return nil, errors.New("there is no certificate")
	}
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool, nil
}

// decodeKeyAndCerts returns the certificates of a store and, if withKey is set, its first private key.
func (s unparsedStore) decodeKeyAndCerts(withKey bool, keyPassword string) (key any, certs []*x509.Certificate, err error) {
	defer func() {
		if recover() != nil { // Package pkcs8 panics if the encrypted data has a wrong length.
			err = errors.New("the content is damaged")
		}
	}()
	const jksMagic, asn1Sequence = "\xfe\xed\xfe\xed", "\x30"
	switch {
	case strings.HasPrefix(s.content, jksMagic):
		return s.decodeJKS(withKey, cmp.Or(keyPassword, s.password))
	case strings.Contains(s.content, "-----BEGIN"):
		return s.decodePEM(withKey, keyPassword)
	case strings.HasPrefix(s.content, asn1Sequence):
		return s.decodePKCS12(withKey)
	}
	return nil, nil, errors.New("the format is not PEM, JKS or PKCS12")
}

// pemBlock matches a PEM block, even if the block has no line breaks. encoding/pem cannot read such a
// block. It occurs when PEM text is a value in a properties file, because the properties parser joins
// the lines.
var pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END`)

func (s unparsedStore) decodePEM(withKey bool, keyPassword string) (key any, certs []*x509.Certificate, err error) {
	blocks := pemBlock.FindAllStringSubmatch(s.content, -1)
	if len(blocks) != strings.Count(s.content, "-----BEGIN") {
		return nil, nil, errors.New("a PEM block has no end; the file may be incomplete")
	}
	for _, block := range blocks {
		label := block[1]
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(block[2]), ""))
		switch {
		case strings.Contains(block[2], "Proc-Type:"):
			err = errors.New("the key has OpenSSL's old encryption; convert it with: openssl pkcs8 -topk8 -v2 aes256")
		case err != nil:
		case label == "CERTIFICATE":
			certs, err = appendCertificate(certs, der)
		case !withKey || key != nil:
		case label == "PRIVATE KEY":
			key, err = x509.ParsePKCS8PrivateKey(der)
		case label == "RSA PRIVATE KEY":
			key, err = x509.ParsePKCS1PrivateKey(der)
		case label == "EC PRIVATE KEY":
			key, err = x509.ParseECPrivateKey(der)
		case label == "ENCRYPTED PRIVATE KEY":
			if key, err = pkcs8.ParsePKCS8PrivateKey(der, []byte(keyPassword)); err != nil {
				err = errors.New("ssl.key.password is wrong, or the encryption is not PBES2 (convert with: openssl pkcs8 -topk8 -v2 aes256)")
			}
		}
		if err != nil {
			return nil, nil, fmt.Errorf("PEM block %s: %w", label, err)
		}
	}
	return key, certs, nil
}

func appendCertificate(certs []*x509.Certificate, der []byte) ([]*x509.Certificate, error) {
	c, err := x509.ParseCertificate(der)
	return append(certs, c), err
}

// encodeJKSPassword encodes a password as Latin-1, because the JKS library takes one byte per character.
func encodeJKSPassword(password string) (latin1 []byte) {
	for _, r := range password {
		latin1 = append(latin1, byte(r))
	}
	return latin1
}

func (s unparsedStore) decodeJKS(withKey bool, keyPassword string) (key any, certs []*x509.Certificate, err error) {
	ks := jks.New(jks.WithOrderedAliases(), jks.WithCaseExactAliases())
	// If a truststore has no password, ignore an invalid digest (the file's integrity check), because
	// Java does not check the digest in that case.
	if err := ks.Load(strings.NewReader(s.content), encodeJKSPassword(s.password)); err != nil &&
		(withKey || s.password != "" || !strings.Contains(err.Error(), "invalid digest")) {
		return nil, nil, fmt.Errorf("the password is wrong, or the JKS file is damaged: %w", err)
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
		case key == nil && ks.IsPrivateKeyEntry(alias):
			entry, err := ks.GetPrivateKeyEntry(alias, encodeJKSPassword(keyPassword))
			if err != nil {
				return nil, nil, fmt.Errorf("ssl.key.password is wrong for the key %s: %w", alias, err)
			}
			if key, err = x509.ParsePKCS8PrivateKey(entry.PrivateKey); err != nil {
				return nil, nil, fmt.Errorf("key %s: %w", alias, err)
			}
			found = entry.CertificateChain
		}
	}
	for _, c := range found {
		if certs, err = appendCertificate(certs, c.Content); err != nil {
			return nil, nil, err
		}
	}
	return key, certs, nil
}

func (s unparsedStore) decodePKCS12(withKey bool) (key any, certs []*x509.Certificate, err error) {
	if !withKey {
		if certs, err = pkcs12.DecodeTrustStore([]byte(s.content), s.password); err == nil {
			return nil, certs, nil
		}
	}
	// Decode the file as a keystore. This is also the fallback for a truststore, because users may
	// configure a keystore file as their truststore.
	key, first, others, chainErr := pkcs12.DecodeChain([]byte(s.content), s.password)
	if chainErr != nil {
		return nil, nil, cmp.Or(err, chainErr)
	}
	certs = append([]*x509.Certificate{first}, others...)
	if !withKey {
		certs = removeIssuersOfLeafCert(certs)
	}
	return key, certs, nil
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
