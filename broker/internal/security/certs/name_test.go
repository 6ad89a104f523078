package certs

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"testing"
)

// TestDistinguishedName checks that subjects are formatted as RFC 2253 specifies. As in Java, each =
// and # in a value is also escaped.
func TestDistinguishedName(t *testing.T) {
	attribute := func(value any, oid ...int) pkix.RelativeDistinguishedNameSET {
		return pkix.RelativeDistinguishedNameSET{{Type: oid, Value: value}}
	}
	cn := func(value any) pkix.RelativeDistinguishedNameSET { return attribute(value, 2, 5, 4, 3) }
	unit := attribute("u", 2, 5, 4, 11)
	email := attribute(asn1.RawValue{Tag: asn1.TagIA5String, Bytes: []byte("a@b")}, 1, 2, 840, 113549, 1, 9, 1)
	for name, tc := range map[string]struct {
		subject pkix.RDNSequence
		want    string
	}{
		"the order is reversed":      {pkix.RDNSequence{cn("a"), unit, cn("b")}, "CN=b,OU=u,CN=a"},
		"a part has two attributes":  {pkix.RDNSequence{slices.Concat(cn("a"), unit)}, "CN=a+OU=u"},
		"a domain has a keyword":     {pkix.RDNSequence{attribute("net", 0, 9, 2342, 19200300, 100, 1, 25)}, "DC=net"},
		"an email has no keyword":    {pkix.RDNSequence{email}, "1.2.840.113549.1.9.1=#1603614062"},
		"a value imitates two parts": {pkix.RDNSequence{cn("admin,OU=u")}, `CN=admin\,OU\=u`},
		"special characters":         {pkix.RDNSequence{cn(`#+<>;"\`)}, `CN=\#\+\<\>\;\"\\`},
		"spaces at the ends":         {pkix.RDNSequence{cn("  č č ")}, `CN=\ \ č č\ `},
		"a zero byte":                {pkix.RDNSequence{cn("admin\x00x")}, `CN=admin\00x`},
		"a value is not a string":    {pkix.RDNSequence{cn(5)}, "CN=#020105"},
	} {
		der := must(asn1.Marshal(tc.subject))
		if got, err := DistinguishedName(der); got != tc.want || err != nil {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, tc.want)
		}
		if got, err := DistinguishedName(der[:len(der)-1]); err == nil {
			t.Errorf("%s: the incomplete subject is %q", name, got)
		}
	}
}
