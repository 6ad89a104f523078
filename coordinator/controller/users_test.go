package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/metadata"
	"github.com/moldau-broker/moldau/protocol/scram"
)

func withFirstUser(cfg *Config) {
	cfg.FirstUsers = append(cfg.FirstUsers, scram.SHA256.CredentialFromSaltedPassword("old", []byte("password"), []byte("salt"), 4096))
}

// listCredentials returns NAME/MECHANISM/ITERATIONS of each credential.
func listCredentials(im *Image) string {
	var found []string
	for c := range im.SCRAMCredentials() {
		found = append(found, fmt.Sprintf("%s/%d/%d", c.Name, c.Mechanism, c.Iterations))
	}
	return strings.Join(found, " ")
}

type (
	scramDeletions  = []kmsg.AlterUserSCRAMCredentialsRequestDeletion
	scramUpsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion
)

func upsertUser(name string, mechanism int8, iterations int32) scramUpsertions {
	return scramUpsertions{{Name: name, Mechanism: mechanism, Iterations: iterations, Salt: []byte("salt"), SaltedPassword: []byte("salted")}}
}

func TestAlterSCRAMCredentials(t *testing.T) {
	const unchanged = "old/1/4096"
	deleteOld, unacceptable := scramDeletions{{Name: "old", Mechanism: 1}}, []int16{kerr.UnacceptableCredential.Code}
	for name, tc := range map[string]struct {
		deletions  scramDeletions
		upsertions scramUpsertions
		codes      []int16
		want       string
	}{
		"a second mechanism":          {nil, upsertUser("old", 2, 4096), []int16{0}, "old/1/4096 old/2/4096"},
		"the most iterations":         {nil, upsertUser("old", 1, 16384), []int16{0}, "old/1/16384"},
		"one user replaces another":   {deleteOld, upsertUser("new", 1, 4096), []int16{0, 0}, "new/1/4096"},
		"too few iterations":          {nil, upsertUser("new", 1, 4095), unacceptable, unchanged},
		"too many iterations":         {nil, upsertUser("new", 1, 16385), unacceptable, unchanged},
		"no name":                     {nil, upsertUser("", 1, 4096), unacceptable, unchanged},
		"an unknown mechanism":        {nil, upsertUser("new", 3, 4096), []int16{kerr.UnsupportedSaslMechanism.Code}, unchanged},
		"two changes of a user":       {deleteOld, upsertUser("old", 2, 4096), []int16{kerr.DuplicateResource.Code}, unchanged},
		"a user's first error counts": {nil, slices.Concat(upsertUser("new", 1, 1), upsertUser("new", 2, 4096)), unacceptable, unchanged},
		"an error affects only one user": {
			scramDeletions{{Name: "old", Mechanism: 2}},
			upsertUser("new", 2, 4096),
			[]int16{kerr.ResourceNotFound.Code, 0},
			"old/1/4096 new/2/4096",
		},
	} {
		c := newCluster(t, 0, withFirstUser)
		req := &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: tc.deletions, Upsertions: tc.upsertions}
		var codes []int16
		for _, r := range mustSend[*kmsg.AlterUserSCRAMCredentialsResponse](c, req).Results {
			codes = append(codes, r.ErrorCode)
		}
		c.Failover() // The new controller must not restore the first user.
		if got := listCredentials(c.image()); got != tc.want || !slices.Equal(codes, tc.codes) {
			t.Errorf("%s: codes %v and users %q, want %v and %q", name, codes, got, tc.codes, tc.want)
		}
	}
}

func TestSCRAMNeedsItsMetadataVersion(t *testing.T) {
	c := newCluster(t, 0, withFirstUser, func(cfg *Config) { cfg.Bootstrap = BootstrapRecords(metadata.Level35IV1) })
	resp := mustSend[*kmsg.AlterUserSCRAMCredentialsResponse](c, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: upsertUser("new", 1, 4096)})
	if got := listCredentials(c.image()); got != "" || resp.Results[0].ErrorCode != kerr.UnsupportedVersion.Code {
		t.Errorf("code %d and users %q, want UNSUPPORTED_VERSION and none", resp.Results[0].ErrorCode, got)
	}
}
