package cli

import (
	"encoding/hex"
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
		if got := decodeMetadataRecord(nil, metadata.EncodeRecord(tc.record, 0)); !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s lacks %s", name, got, tc.want)
		}
	}
}

// TestDumpLogDecodesShareStates checks that dump-log decodes the records of __share_group_state.
// Apache Kafka 4.4.0 wrote the record values in this test.
func TestDumpLogDecodesShareStates(t *testing.T) {
	const (
		name     = "state of share group g for AAAAAAAAAAAAAAAAAAAAAA:0"
		snapshot = "00000000000000000000000000000000000000000000000001a2acaab797000001a2acaab7970101000400000000"
		update   = "000000000000000000000000000000000000030000000000000001000000000000000204000100000000000000000400000000000000080200010001000400000007"
	)
	decode := decoderForLogFile("__share_group_state-3/0.log")
	for _, tc := range []struct {
		recordType  byte
		value, want string
	}{
		{0, snapshot, name + ": snapshot 0, state epoch 0, leader epoch 0, start offset 0, created 1798193198999, written 1798193198999, 0 finished"},
		{1, update, name + ": update of snapshot 0, leader epoch 0, start offset 0, " +
			"1 to 2 archived (delivery count 1), 4 to 8 acknowledged (delivery count 1), 7 finished"},
		{0, "", name + " deleted"},
		{1, update[:60], ""},
		{2, update, ""},
	} {
		value, err := hex.AppendDecode(nil, []byte(tc.value))
		if err != nil {
			t.Fatal(err)
		}
		key := append([]byte{0, tc.recordType, 0, 1, 'g'}, make([]byte, 20)...)
		if got := decode(key, value); got != tc.want {
			t.Errorf("got %q, want %q", got, tc.want)
		}
	}
}
