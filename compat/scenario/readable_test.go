package scenario

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFormatMessageHidesSecrets(t *testing.T) {
	secret := []byte("hunter2")
	for _, message := range []any{
		&kmsg.SASLAuthenticateRequest{SASLAuthBytes: secret},
		&kmsg.CreateDelegationTokenResponse{HMAC: secret},
		&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{SaltedPassword: secret}}},
	} {
		if text := FormatMessage(message); strings.Contains(text, hex.EncodeToString(secret)) || !strings.Contains(text, "<7 secret bytes>") {
			t.Errorf("the secret is not hidden in %s", text)
		}
	}
}
