package cli

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

func TestFrozenFormats(t *testing.T) {
	formattest.CheckFrozen(t, "profile-keys", 1, []byte(strings.Join(profileFlags, " ")), func(sample []byte) error {
		for key := range strings.FieldsSeq(string(sample)) {
			if !slices.Contains(profileFlags, key) {
				return errors.New("a profile can no longer have the key " + key)
			}
		}
		return nil
	})
}
