package scram

import (
	"encoding/base64"
	"encoding/hex"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// TestCredential checks the keys that are derived from a password. The salt is that of the example in
// RFC 7677, and Python's hashlib computed the expected keys.
func TestCredential(t *testing.T) {
	decode := func(text string) []byte {
		b, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	salt := decode("W22ZaJ0SNY7soEsUEjb6gQ==")
	for name, tc := range map[string]struct {
		mechanism                      int8
		password, storedKey, serverKey string
	}{
		"the example of RFC 7677": {1, "pencil", "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=", "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="},
		"SASLprep is not applied": {1, "I\u00adX", "DI5BFo5bXk4IyPUqvVPXBn1OcchsTzYiAjXYuxhI+vE=", "b0VrAgFdEWIrmg+ub7txv/e57quJcGKipDl8g7UsE0w="},
		"the example with SHA-512": {
			2, "pencil",
			"6AAub3065EYRmyFpM2RNwqK+eGnrkYuEWbXn19LsEmBqzu8QaCXNc1FwpnX9NhH2hK/60dzj9DoO5DvVkOHbvg==",
			"jZHbYjC1aHh0/hKbxyBuGFjDrgjgKTT1esA7awWiKcRZ0o/0b1yWEebBeSVkkCFewf91nLDfKF24mvD5nmE6rA==",
		},
	} {
		got, err := Mechanism(tc.mechanism).CredentialFromPassword("user", tc.password, salt, 4096)
		want := &metadata.UserScramCredentialRecord{
			Name: "user", Mechanism: tc.mechanism, Salt: salt, Iterations: 4096, StoredKey: decode(tc.storedKey), ServerKey: decode(tc.serverKey),
		}
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Errorf("%s: error %v (-want +got)\n%s", name, err, diff)
		}
	}
}

// TestTokenHMAC checks DelegationTokenHMAC with test case 2 of RFC 4231.
func TestTokenHMAC(t *testing.T) {
	const want = "164b7a7bfcf819e2e395fbe73b56e0a387bd64222e831fd610270cd7ea2505549758bf75c05a994a6d034f65f8f0e6fdcaeab1a34d4a6b4b636e070a38bce737"
	if got := hex.EncodeToString(DelegationTokenHMAC("Jefe", "what do ya want for nothing?")); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestParseMechanism(t *testing.T) {
	for name, want := range map[string]Mechanism{
		"SCRAM-SHA-256": 1, "SCRAM-SHA-512": 2, "SCRAM-SHA-1": 0, "SCRAM-SHA-256-PLUS": 0, "scram-sha-256": 0, "UNKNOWN": 0,
	} {
		if got, ok := ParseMechanism(name); got != want || ok != (want != 0) || ok != got.IsValid() {
			t.Errorf("%s: got %d, %v, want %d", name, got, ok, want)
		}
	}
}
