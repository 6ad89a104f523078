package protocol

import (
	"encoding/hex"
	"math"
	"strings"
	"testing"
)

func TestPrincipal(t *testing.T) {
	// These are the bytes that Kafka's DefaultKafkaPrincipalBuilder.serialize writes for User:alice.
	const alice = "0000" + "0555736572" + "06616c696365" + "00" + "00"
	data := AppendPrincipal(nil, "User:alice", false)
	if got := hex.EncodeToString(data); got != alice {
		t.Errorf("%s, want %s", got, alice)
	}
	if got, _, err := ReadPrincipal(data); err != nil || got != "User:alice" {
		t.Errorf("%q, %v", got, err)
	}
	// A name may contain colons, for example if it comes from a certificate.
	if got, _, err := ReadPrincipal(AppendPrincipal(nil, "User:CN=a:b", false)); err != nil || got != "User:CN=a:b" {
		t.Errorf("%q, %v", got, err)
	}
	if got, _, err := ReadPrincipal(AppendPrincipal(nil, "User:", false)); err != nil || got != "User:" {
		t.Errorf("without a name: %q, %v", got, err)
	}
	long := "User:" + strings.Repeat("x", math.MaxInt16+1) // kbin does not encode a string of this length.
	if got, _, err := ReadPrincipal(AppendPrincipal(nil, long, false)); err != nil || got != long {
		t.Errorf("with a long name: %.40q, %v", got, err)
	}
	for _, bad := range []string{"", "0001" + alice[4:], alice[:12], "0000" + "01" + "01" + "00" + "00"} {
		b, _ := hex.DecodeString(bad)
		if got, _, err := ReadPrincipal(b); err == nil {
			t.Errorf("%s is read as %q", bad, got)
		}
	}
}
