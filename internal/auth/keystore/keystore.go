// Package keystore turns Kafka's ssl.* settings into configurations for crypto/tls. It reads
// keystores and truststores in the formats PEM, JKS and PKCS12, from files or from the settings.
// The format is detected from the content, because keytool writes PKCS12 even to a file named .jks.
//
// Begin with ReadUnparsedStores. verify.go checks the certificates of peers as Java does.
// Errors name the setting and the file, but never a password or key.
package keystore

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/internal/textfile"
)

// SettingLookup returns the value of a setting such as ssl.keystore.location, or "" if it is not set.
type SettingLookup func(name string) string

// UnparsedStores holds a keystore and a truststore before they are parsed. It is comparable, so that
// a caller can detect changes without the cost of parsing.
type UnparsedStores struct {
	keys, trusted unparsedStore
	keyPassword   string
}

// unparsedStore is the content of a keystore or truststore.
type unparsedStore struct {
	origin            string // The setting and file, for errors. Empty if the store is not configured.
	content, password string
}

// KeyAndTrustStores holds a parsed keystore and truststore. A field is nil if its store is not configured.
type KeyAndTrustStores struct {
	Certificate *tls.Certificate
	Trusted     *x509.CertPool
	// Skipped says which certificates of the stores are not used, because Go cannot read them.
	Skipped []error

	authorities []*x509.Certificate // The certificates in Trusted.
}

// ReadUnparsedStores loads the keystore and the truststore that the ssl.* settings specify, without parsing them.
func ReadUnparsedStores(get SettingLookup) (s UnparsedStores, err error) {
	inline := get("ssl.keystore.key") + get("ssl.keystore.certificate.chain")
	if s.keys, err = readKeystoreOrTruststore(get, "ssl.keystore", "ssl.keystore.key", inline); err != nil {
		return s, err
	}
	s.keyPassword = get("ssl.key.password")
	s.trusted, err = readKeystoreOrTruststore(get, "ssl.truststore", "ssl.truststore.certificates", get("ssl.truststore.certificates"))
	return s, err
}

func readKeystoreOrTruststore(get SettingLookup, prefix, inlineSetting, inline string) (unparsedStore, error) {
	path := get(prefix + ".location")
	switch {
	case path != "" && inline != "":
		return unparsedStore{}, fmt.Errorf("%s.location and %s are both set; remove one of them", prefix, inlineSetting)
	case inline != "":
		return unparsedStore{origin: inlineSetting, content: inline}, nil
	case path == "":
		return unparsedStore{}, nil
	}
	read := readSmallFile
	if info, err := os.Stat(path); err == nil && info.IsDir() && prefix == "ssl.keystore" {
		read = readKubernetesTLSSecret
	}
	content, err := read(path)
	if err != nil {
		return unparsedStore{}, fmt.Errorf("%s.location: %w", prefix, err)
	}
	return unparsedStore{origin: prefix + ".location " + path, content: string(content), password: get(prefix + ".password")}, nil
}

// readKubernetesTLSSecret returns the files tls.key and tls.crt of a directory as one PEM keystore.
func readKubernetesTLSSecret(dir string) ([]byte, error) {
	key, keyErr := readSmallFile(filepath.Join(dir, "tls.key"))
	chain, chainErr := readSmallFile(filepath.Join(dir, "tls.crt"))
	return slices.Concat(key, []byte("\n"), chain), cmp.Or(keyErr, chainErr)
}

// readSmallFile returns a binary store as it is, and the text of any other. It rejects devices, pipes and large files,
// because a remote administrator can set the path.
func readSmallFile(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > textfile.MaxBytes {
		return nil, fmt.Errorf("%s is not a regular file of at most %d MiB", path, textfile.MaxBytes>>20)
	}
	if info.Size() == 0 { // Some files of /proc look like this, and a read waits for ever.
		return nil, nil
	}
	content, err := textfile.ReadBinary(path, textfile.MaxBytes)
	if err != nil || bytes.HasPrefix(content, []byte(jksMagic)) || bytes.HasPrefix(content, []byte(asn1Sequence)) {
		return content, err
	}
	text, err := textfile.Decode(content, path)
	if err != nil {
		return nil, fmt.Errorf("the format is not JKS or PKCS12, and not PEM either: %w", err)
	}
	return text, nil
}

// Parse decrypts and parses the stores.
func (s UnparsedStores) Parse() (out KeyAndTrustStores, err error) {
	if s.keys.origin != "" {
		c, err := s.keys.decode(true, s.keyPassword)
		if err == nil {
			out.Certificate, err = c.ownCertificate()
		}
		if err != nil {
			return KeyAndTrustStores{}, fmt.Errorf("%s: %w", s.keys.origin, err)
		}
		out.noteSkipped(s.keys.origin, c)
	}
	if s.trusted.origin != "" {
		c, err := s.trusted.decode(false, "")
		if err == nil && len(c.certs) == 0 {
			err = c.lacks("there is no certificate")
		}
		if err != nil {
			return KeyAndTrustStores{}, fmt.Errorf("%s: %w", s.trusted.origin, err)
		}
		out.noteSkipped(s.trusted.origin, c)
		out.Trusted, out.authorities = x509.NewCertPool(), c.certs
		for _, cert := range c.certs {
			out.Trusted.AddCert(cert)
		}
	}
	return out, nil
}

func (s *KeyAndTrustStores) noteSkipped(origin string, c storeContent) {
	for _, err := range c.skipped {
		s.Skipped = append(s.Skipped, fmt.Errorf("%s: %w", origin, err))
	}
}

// Load reads and parses the stores that the settings name.
func Load(get SettingLookup) (KeyAndTrustStores, error) {
	source, err := ReadUnparsedStores(get)
	if err != nil {
		return KeyAndTrustStores{}, err
	}
	return source.Parse()
}
