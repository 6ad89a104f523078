package cli

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

func TestDumpLogHidesSecrets(t *testing.T) {
	secret := []byte("secret")
	for name, tc := range map[string]struct {
		record metadata.Record
		want   string
	}{
		"a credential has no keys": {
			&metadata.UserScramCredentialRecord{Name: "alice", Salt: secret, StoredKey: secret, ServerKey: secret},
			`"Salt":null,"StoredKey":null,"ServerKey":null`,
		},
		"a listener's key is hidden":    {&metadata.ConfigRecord{Name: "listener.name.a.ssl.keystore.key", Value: new("x")}, `"Value":"[hidden]"`},
		"an unknown password is hidden": {&metadata.ConfigRecord{Name: "plugin.password", Value: new("x")}, `"Value":"[hidden]"`},
		"a deletion is shown":           {&metadata.ConfigRecord{Name: "ssl.key.password"}, `"Value":null`},
		"another setting is shown":      {&metadata.ConfigRecord{Name: "retention.ms", Value: new("5")}, `"Value":"5"`},
	} {
		if got := decodeMetadataRecord(nil, metadata.Encode(tc.record, 0)); !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s lacks %s", name, got, tc.want)
		}
	}
}
