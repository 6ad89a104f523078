package controller

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func (c *cluster) updateFeature(name string, level int16, kind int8, adjust ...func(*kmsg.UpdateFeaturesRequest)) codeAndMessage {
	c.t.Helper()
	req := updateFeatureRequest(name, level, kind)
	for _, f := range adjust {
		f(req)
	}
	resp := mustSend[*kmsg.UpdateFeaturesResponse](c, req)
	return codeAndMessage{resp.ErrorCode, stringOrNull(resp.ErrorMessage)}
}

// TestBootstrapLevels checks that the initial feature levels of a new cluster follow from its
// metadata.version, as they do with "kafka-storage format".
func TestBootstrapLevels(t *testing.T) {
	for level, want := range map[metadata.VersionLevel]string{
		21: "metadata.version=21",
		22: "metadata.version=22 group.version=1",
		24: "metadata.version=24 group.version=1 transaction.version=2",
		26: "metadata.version=26 eligible.leader.replicas.version=1 group.version=1 transaction.version=2",
		28: "metadata.version=28 eligible.leader.replicas.version=1 group.version=1 share.version=1 transaction.version=2",
		29: "metadata.version=29 eligible.leader.replicas.version=1 group.version=1 share.version=1 streams.version=1 transaction.version=2",
		31: "metadata.version=31 eligible.leader.replicas.version=1 group.version=1 share.version=2 streams.version=1 transaction.version=2",
	} {
		var got string
		for _, r := range BootstrapRecords(level) {
			f := r.(*metadata.FeatureLevelRecord)
			if got += f.Name + "=" + string(rune('0'+f.FeatureLevel)) + " "; f.Name == metadata.FeatureMetadataVersion {
				got = "metadata.version=" + string([]rune{rune('0' + f.FeatureLevel/10), rune('0' + f.FeatureLevel%10)}) + " "
			}
		}
		if got != want+" " {
			t.Errorf("level %d: %s, want %s", level, got, want)
		}
	}
}

// TestELRBegins checks that enabling eligible leader replicas (ELR) sets min.insync.replicas for the
// whole cluster and removes the values of single brokers.
func TestELRBegins(t *testing.T) {
	c := newCluster(t, 1, func(cfg *Config) {
		cfg.Bootstrap = slices.DeleteFunc(BootstrapRecords(metadata.Level42IV1), func(r metadata.Record) bool {
			return r.(*metadata.FeatureLevelRecord).Name == metadata.FeatureELR
		})
		cfg.MinInsyncReplicas = 2
	})
	if c.image().IsELREnabled() || c.image().ResourceConfig(KindBroker, "") != nil {
		t.Fatal("it began with ELR")
	}
	if got := c.alterConfigs(KindBroker, "1", configEdit{"min.insync.replicas", 0, "3"}, configEdit{"log.cleaner.threads", 0, "2"}); got.Code != 0 {
		t.Fatal(got)
	}
	if got := c.updateFeature(metadata.FeatureELR, 1, upgrade); got.Code != 0 {
		t.Fatal(got)
	}
	if !c.image().IsELREnabled() || c.image().FeatureLevels()[metadata.FeatureELR] != 1 {
		t.Error("it has not begun")
	}
	if got := c.image().ResourceConfig(KindBroker, ""); !cmp.Equal(got, map[string]string{"min.insync.replicas": "2"}) {
		t.Errorf("of all brokers: %v", got)
	}
	if got := c.image().ResourceConfig(KindBroker, "1"); !cmp.Equal(got, map[string]string{"log.cleaner.threads": "2"}) {
		t.Errorf("of broker 1: %v", got)
	}
}

// TestWithoutELR checks that the last member of an ISR stays in the ISR when it is fenced, if
// eligible leader replicas (ELR) are disabled. Only that replica may become the leader again.
func TestWithoutELR(t *testing.T) {
	c := newCluster(t, 2)
	if got := c.updateFeature(metadata.FeatureELR, 0, safeDowngrade); got.Code != 0 {
		t.Fatal(got)
	}
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
	fence := func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true }
	c.heartbeat(1, fence)
	if p := c.partition("t", 0); p.Leader != 2 || !cmp.Equal(p.ISR, []int32{2}) {
		t.Fatalf("%+v", p)
	}
	c.heartbeat(2, fence)
	if p := c.partition("t", 0); p.Leader != -1 || !cmp.Equal(p.ISR, []int32{2}) || p.ELR != nil || p.LastKnownELR != nil {
		t.Fatalf("%+v", p)
	}
	c.heartbeat(1)
	if p := c.partition("t", 0); p.Leader != -1 {
		t.Fatalf("a broker that may lack records leads: %+v", p)
	}
	c.heartbeat(2)
	if p := c.partition("t", 0); p.Leader != 2 || p.Recovering {
		t.Errorf("%+v", p)
	}
}

func TestFeaturesOfOtherNodes(t *testing.T) {
	const failed = "The update failed for all features since the following feature had an error: "
	t.Run("a broker's", func(t *testing.T) {
		c := newCluster(t, 1)
		c.updateFeature(metadata.FeatureGroup, 0, safeDowngrade)
		req := registrationRequest(2, 1)
		req.Features = slices.DeleteFunc(req.Features, func(f kmsg.BrokerRegistrationRequestFeature) bool { return f.Name == metadata.FeatureGroup })
		if resp := mustSend[*kmsg.BrokerRegistrationResponse](c, req); resp.ErrorCode != 0 {
			t.Fatal(resp)
		}
		want := codeAndMessage{95, failed + "Invalid update version 1 for feature group.version. Broker 2 does not support this feature."}
		if got := c.updateFeature(metadata.FeatureGroup, 1, upgrade); got != want {
			t.Errorf("got  %v\nwant %v", got, want)
		}
	})
	t.Run("a controller's that has not registered", func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Voters = func() []int32 { return []int32{1, 2} } })
		want := codeAndMessage{95, failed + "Invalid update version 1 for feature transaction.version. controller 2 has not registered, and may not support this feature"}
		if got := c.updateFeature(metadata.FeatureTransaction, 1, safeDowngrade); got != want {
			t.Errorf("got  %v\nwant %v", got, want)
		}
		req := kmsg.NewPtrControllerRegistrationRequest()
		req.ControllerID, req.IncarnationID = 2, kafkaid.ID{7}
		req.Listeners = []kmsg.ControllerRegistrationRequestListener{{Name: "CONTROLLER", Host: "c2.example", Port: 9093}}
		req.Features = []kmsg.ControllerRegistrationRequestFeature{{Name: metadata.FeatureTransaction, MaxSupportedVersion: 2}}
		if resp := mustSend[*kmsg.ControllerRegistrationResponse](c, req); resp.ErrorCode != 0 {
			t.Fatal(resp)
		}
		controllers := slices.Collect(c.image().Controllers())
		if len(controllers) != 1 {
			t.Errorf("%d controllers are registered, want 1", len(controllers))
		}
		for _, ctl := range controllers {
			if ctl.ID != 2 || ctl.Endpoints[0].Host != "c2.example" || ctl.Features[metadata.FeatureTransaction].Max != 2 {
				t.Errorf("%+v", ctl)
			}
		}
		if got := c.updateFeature(metadata.FeatureTransaction, 1, safeDowngrade); got.Code != 0 {
			t.Error(got)
		}
	})
}

// TestUpdateFeaturesIsAllOrNothing checks that a request writes no records if one of its features is
// invalid or if it has ValidateOnly set. Only the invalid request gets an error. The test also checks
// that a version 0 response has a result for each feature.
func TestUpdateFeaturesIsAllOrNothing(t *testing.T) {
	c := newCluster(t, 1)
	end := c.Log.LogEndOffset()
	got := c.updateFeature(metadata.FeatureTransaction, 1, safeDowngrade, func(r *kmsg.UpdateFeaturesRequest) {
		r.FeatureUpdates = append(r.FeatureUpdates, kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: "nosuch", MaxVersionLevel: 1, UpgradeType: upgrade})
	})
	want := codeAndMessage{95, "The update failed for all features since the following feature had an error: " +
		"Invalid update version 1 for feature nosuch. Local controller 1 does not support this feature."}
	if got != want {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	got = c.updateFeature(metadata.FeatureTransaction, 1, safeDowngrade, func(r *kmsg.UpdateFeaturesRequest) { r.ValidateOnly = true })
	if got.Code != 0 {
		t.Errorf("with ValidateOnly: %v", got)
	}
	if c.Log.LogEndOffset() != end {
		t.Error("records were written")
	}
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.Version = 0
	req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: metadata.FeatureTransaction, MaxVersionLevel: 1, AllowDowngrade: true}}
	if resp := mustSend[*kmsg.UpdateFeaturesResponse](c, req); resp.ErrorCode != 0 || len(resp.Results) != 1 || resp.Results[0].Feature != metadata.FeatureTransaction {
		t.Errorf("%+v", resp)
	}
}

// TestELRNeedsItsLevel checks that eligible leader replicas (ELR) cannot be enabled while
// metadata.version is below 23.
func TestELRNeedsItsLevel(t *testing.T) {
	c := newCluster(t, 1, func(cfg *Config) { cfg.Bootstrap = BootstrapRecords(22) })
	got := c.updateFeature(metadata.FeatureELR, 1, upgrade)
	want := codeAndMessage{95, "The update failed for all features since the following feature had an error: " +
		"Invalid update version 1 for feature eligible.leader.replicas.version. " +
		"eligible.leader.replicas.version could not be set to 1 because it depends on metadata.version level 23"}
	if got != want {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	if got := c.updateFeature(metadata.FeatureMetadataVersion, 29, upgrade); got.Code != 0 || c.image().MetadataVersion() != metadata.Level42IV1 {
		t.Errorf("%v, level %s", got, c.image().MetadataVersion())
	}
}
