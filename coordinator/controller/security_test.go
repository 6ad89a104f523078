package controller

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// TestSecurityRecords checks that replaying ACL, SCRAM, delegation token and quota records gives the
// right image, and that a snapshot preserves them.
func TestSecurityRecords(t *testing.T) {
	acl := &metadata.AccessControlEntryRecord{ID: kafkaid.ID{1}, Principal: "User:a"}
	scram := &metadata.UserScramCredentialRecord{Name: "a", Mechanism: 1, Iterations: 4096}
	token := &metadata.DelegationTokenRecord{TokenID: "t", Owner: "User:a"}
	quota := func(value float64, parts ...metadata.QuotaEntity) *metadata.ClientQuotaRecord {
		return &metadata.ClientQuotaRecord{Entity: parts, Name: "producer_byte_rate", Value: value}
	}
	user, client := metadata.QuotaEntity{Type: "user", Name: new("a")}, metadata.QuotaEntity{Type: "client-id"}
	recs := []metadata.Record{
		&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: 29},
		acl, &metadata.AccessControlEntryRecord{ID: kafkaid.ID{2}}, &metadata.RemoveAccessControlEntryRecord{ID: kafkaid.ID{2}},
		scram, &metadata.UserScramCredentialRecord{Name: "a", Mechanism: 2}, &metadata.RemoveUserScramCredentialRecord{Name: "a", Mechanism: 2},
		token, &metadata.DelegationTokenRecord{TokenID: "u"}, &metadata.RemoveDelegationTokenRecord{TokenID: "u"},
		quota(1, user, client), quota(2, client, user), // Both name the same entity, because the order of its parts does not matter.
		quota(3, user), &metadata.ClientQuotaRecord{Entity: []metadata.QuotaEntity{user}, Name: "producer_byte_rate", Remove: true},
	}
	r := NewImageBuilder(testCluster, nil)
	replayAll := func(r *ImageBuilder, recs []metadata.Record) *Image {
		for i, rec := range recs {
			value := metadata.EncodeRecord(rec, metadata.Level42IV1.RecordVersion(rec))
			if err := r.Replay(coordinator.RecordMetadata{Offset: int64(i)}, coordinator.Record{Value: value}); err != nil {
				t.Fatalf("record %d: %v", i, err)
			}
		}
		im, _ := r.Image(int64(len(recs)), 1, 1)
		return im
	}
	im := replayAll(r, recs)
	var kept []metadata.Record
	for a := range im.ACLs() {
		kept = append(kept, a)
	}
	for s := range im.SCRAMCredentials() {
		kept = append(kept, s)
	}
	for k := range im.DelegationTokens() {
		kept = append(kept, k)
	}
	for q := range im.Quotas() {
		kept = append(kept, q)
	}
	if diff := cmp.Diff([]metadata.Record{acl, scram, token, quota(2, client, user)}, kept); diff != "" {
		t.Errorf("(-want +kept)\n%s", diff)
	}
	again := NewImageBuilder(testCluster, nil)
	for rec := range SnapshotRecords(im) {
		if err := again.Replay(coordinator.RecordMetadata{}, rec); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff(dumpState(&im.state), dumpState(&again.journal.clusterState)); diff != "" {
		t.Errorf("a snapshot loses something\n%s", diff)
	}
	next := replayAll(r, []metadata.Record{&metadata.RemoveAccessControlEntryRecord{ID: kafkaid.ID{1}}})
	if d := next.DeltaFromPreviousImage(); !d.Security || d.Quotas || d.Features {
		t.Errorf("delta %+v", d)
	}
}

// FuzzReplay replays arbitrary bytes as records. A corrupt record must cause an error, not a panic.
// If all records are accepted, a snapshot of the state must load back to the same state.
func FuzzReplay(f *testing.F) {
	_, golden := readKafkaGoldenLog(f)
	for _, rec := range golden[:40] {
		f.Add(golden[1].Value, golden[2].Value, rec.Value)
	}
	f.Fuzz(func(t *testing.T, a, b, c []byte) {
		r := NewImageBuilder(testCluster, nil)
		for i, value := range [][]byte{golden[1].Value, a, b, c, a, b, c} {
			if err := r.Replay(coordinator.RecordMetadata{Offset: int64(i)}, coordinator.Record{Value: value}); err != nil {
				return
			}
		}
		im, ok := r.Image(7, 1, 1)
		if !ok {
			return
		}
		again := NewImageBuilder(testCluster, nil)
		for rec := range SnapshotRecords(im) {
			if err := again.Replay(coordinator.RecordMetadata{}, rec); err != nil {
				t.Fatalf("loading the snapshot: %v", err)
			}
		}
		if diff := cmp.Diff(dumpState(&im.state), dumpState(&again.journal.clusterState)); diff != "" {
			t.Fatalf("loading the snapshot gives another state\n%s", diff)
		}
	})
}
