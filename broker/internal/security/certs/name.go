package certs

import (
	"cmp"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// rdnAttributeSET is one relative distinguished name. The type name must end in "SET", so that
// encoding/asn1 decodes the value as an ASN.1 SET.
type rdnAttributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// keywords maps the OIDs of attribute types to their short names in RFC 2253.
var keywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC",
}

// DistinguishedName formats the subject of a certificate as Java's X500Principal.getName does.
// pkix.Name would reorder the attributes and escape them differently, so existing ACLs would not match.
func DistinguishedName(rawSubject []byte) (string, error) {
	var sets []rdnAttributeSET
	if _, err := asn1.Unmarshal(rawSubject, &sets); err != nil {
		return "", fmt.Errorf("the certificate's subject: %w", err)
	}
	var parts []string
	for _, set := range slices.Backward(sets) {
		var attributes []string
		for _, a := range set {
			keyword := keywords[a.Type.String()]
			var text string
			if _, err := asn1.Unmarshal(a.Value.FullBytes, &text); err == nil && keyword != "" && a.Value.Tag != asn1.TagNumericString {
				text = escapeAttributeValue(text)
			} else {
				text = "#" + hex.EncodeToString(a.Value.FullBytes)
			}
			attributes = append(attributes, cmp.Or(keyword, a.Type.String())+"="+text)
		}
		parts = append(parts, strings.Join(attributes, "+"))
	}
	return strings.Join(parts, ","), nil
}

func escapeAttributeValue(value string) string {
	start, end := len(value)-len(strings.TrimLeft(value, " \r")), len(strings.TrimRight(value, " \r"))
	var out strings.Builder
	for i, r := range value {
		switch {
		case r == 0:
			out.WriteString(`\00`)
			continue
		case i < start || i >= end || strings.ContainsRune(`,=+<>#;"\`, r):
			out.WriteByte('\\')
		}
		out.WriteRune(r)
	}
	return out.String()
}
