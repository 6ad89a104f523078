package security

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/controller/acl"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// imageWithACL returns metadata in which User:alice may write to the topic t.
func imageWithACL(t *testing.T) *controller.Image {
	t.Helper()
	b := controller.NewImageBuilder("cluster", nil)
	for i, r := range []metadata.Record{
		&metadata.FeatureLevelRecord{Name: metadata.FeatureMetadataVersion, FeatureLevel: int16(metadata.Level42IV1)},
		&acl.Binding{
			ResourceType: int8(kmsg.ACLResourceTypeTopic), ResourceName: "t", PatternType: int8(kmsg.ACLResourcePatternTypeLiteral),
			Principal: "User:alice", Host: "*", Operation: int8(kmsg.ACLOperationWrite), PermissionType: int8(kmsg.ACLPermissionTypeAllow),
		},
	} {
		value := metadata.EncodeRecord(r, metadata.Level42IV1.RecordVersion(r))
		if err := b.Replay(coordinator.RecordMetadata{Offset: int64(i)}, coordinator.Record{Value: value}); err != nil {
			t.Fatal(err)
		}
	}
	im, _ := b.Image(2, 1, 1)
	return im
}

func TestAuthorizer(t *testing.T) {
	loaded := imageWithACL(t)
	for name, tc := range map[string]struct {
		image                   *controller.Image
		principal, allowIfNoACL string
		want                    [3]bool // May the user write to the topic t, to a topic without ACLs, and to some topic?
	}{
		"a super user needs no metadata":    {nil, "User:CN=a,O=b", "false", [3]bool{true, true, true}},
		"missing metadata allows nothing":   {nil, "User:alice", "true", [3]bool{}},
		"a user has an ACL":                 {loaded, "User:alice", "false", [3]bool{true, false, true}},
		"a user has none":                   {loaded, "User:CN=a", "false", [3]bool{}},
		"another user's ACL closes a topic": {loaded, "User:bob", "true", [3]bool{false, true, true}},
	} {
		cfg := testConfig("PLAINTEXT", "authorizer.class.name="+standardAuthorizer,
			"super.users=User:root; User:CN=a,O=b;", "allow.everyone.if.no.acl.found="+tc.allowIfNoACL)
		cfg.Image = func() *controller.Image { return tc.image }
		a := must(New(cfg)).Authorizer
		action := acl.AccessRequest{Principal: tc.principal, Operation: kmsg.ACLOperationWrite, ResourceType: kmsg.ACLResourceTypeTopic}
		if got := [3]bool{a.Allows(action, "t"), a.Allows(action, "u"), a.AllowsAnyResource(action)}; got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
		if n := testing.AllocsPerRun(100, func() { a.Allows(action, "t") }); n != 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}
