package keystore

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"slices"
)

// tagged is the shape of most parts of a PKCS12 file (RFC 7292): a type, and a value of that type.
type tagged[T any] struct {
	Type  asn1.ObjectIdentifier
	Value T `asn1:"explicit,tag:0"`
}

type certificateBag struct {
	Type        asn1.ObjectIdentifier
	Certificate tagged[[]byte]                         `asn1:"explicit,tag:0"`
	Attributes  []struct{ Type asn1.ObjectIdentifier } `asn1:"set"`
}

var (
	oidPlainData  = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 1}
	oidPBES2      = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 13}
	oidHMACSHA256 = asn1.ObjectIdentifier{1, 2, 840, 113549, 2, 9}
	oidAES256CBC  = asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 1, 42}
	oidJavaTrusts = asn1.ObjectIdentifier{2, 16, 840, 1, 113894, 746875, 1, 1}
)

// readTrustedBags returns the unparsed certificates of a PKCS12 truststore. Package pkcs12 returns all certificates
// or none, so one odd certificate would hide the others. That package must have checked the file's MAC. This
// function knows only the encryption that keytool has used since 2021.
func readTrustedBags(file []byte, password string) (certs [][]byte, err error) {
	var pfx struct {
		Version int
		Safes   tagged[[]byte]
	}
	var safes []tagged[asn1.RawValue]
	if err := cmp.Or(unmarshal(file, &pfx), unmarshal(pfx.Safes.Value, &safes)); err != nil {
		return nil, err
	}
	for _, safe := range safes {
		var content []byte
		if safe.Type.Equal(oidPlainData) {
			err = unmarshal(safe.Value.Bytes, &content)
		} else {
			content, err = decryptSafe(safe.Value.Bytes, password)
		}
		var bags []certificateBag
		if err := cmp.Or(err, unmarshal(content, &bags)); err != nil {
			return nil, err
		}
		for _, bag := range bags {
			if slices.ContainsFunc(bag.Attributes, func(a struct{ Type asn1.ObjectIdentifier }) bool { return a.Type.Equal(oidJavaTrusts) }) {
				certs = append(certs, bag.Certificate.Value)
			}
		}
	}
	return certs, nil
}

func decryptSafe(der []byte, password string) ([]byte, error) {
	var safe struct {
		Version int
		Info    struct {
			Type   asn1.ObjectIdentifier
			Scheme struct {
				ID         asn1.ObjectIdentifier
				Parameters struct{ Derivation, Cipher pkix.AlgorithmIdentifier }
			}
			Content []byte `asn1:"tag:0"`
		}
	}
	var derivation struct {
		Salt       []byte
		Iterations int
		KeyBytes   int `asn1:"optional"`
		Hash       pkix.AlgorithmIdentifier
	}
	p := &safe.Info.Scheme.Parameters
	if unmarshal(der, &safe) != nil || unmarshal(p.Derivation.Parameters.FullBytes, &derivation) != nil ||
		!safe.Info.Scheme.ID.Equal(oidPBES2) || !derivation.Hash.Algorithm.Equal(oidHMACSHA256) || !p.Cipher.Algorithm.Equal(oidAES256CBC) {
		return nil, errors.New("the encryption is not AES-256")
	}
	key, err := pbkdf2.Key(sha256.New, password, derivation.Salt, derivation.Iterations, 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	content := safe.Info.Content
	cipher.NewCBCDecrypter(block, p.Cipher.Parameters.Bytes).CryptBlocks(content, content)
	return content, nil // The padding stays, because unmarshal ignores it.
}

// unmarshal decodes the first value in der, and ignores the bytes after it.
func unmarshal(der []byte, out any) error {
	_, err := asn1.Unmarshal(der, out)
	return err
}
