package controller

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

func newClusterAtLevel(t *testing.T, level metadata.VersionLevel) *cluster {
	t.Helper()
	return newCluster(t, 0, func(cfg *Config) { cfg.Bootstrap = BootstrapRecords(level) })
}

func TestAddressRangesNeedTheirLevel(t *testing.T) {
	valid, invalid, empty := allowTopicReadACL("a"), allowTopicReadACL("b"), allowTopicReadACL("c")
	valid.Host, invalid.Host, empty.Host = "10.0.0.0/8", "10.0.0.0/33", ""
	for level, want := range map[metadata.VersionLevel][]int16{
		metadata.Level44IV1 - 1: {kerr.UnsupportedVersion.Code, kerr.UnsupportedVersion.Code, kerr.InvalidRequest.Code},
		metadata.Level44IV1:     {0, kerr.InvalidRequest.Code, kerr.InvalidRequest.Code},
	} {
		if got := newClusterAtLevel(t, level).createACLs(valid, invalid, empty); !slices.Equal(got, want) {
			t.Errorf("%v: codes %v, want %v", level, got, want)
		}
	}
}

func TestUnregisterController(t *testing.T) {
	for level, want := range map[metadata.VersionLevel][]int16{
		metadata.Level44IV1: {kerr.InvalidRequest.Code, kerr.UnsupportedVersion.Code, kerr.UnsupportedVersion.Code},
		metadata.Level44IV2: {kerr.InvalidRequest.Code, 0, kerr.ControllerIDNotRegistered.Code},
	} {
		c := newClusterAtLevel(t, level)
		mustSend[*kmsg.ControllerRegistrationResponse](c, &kmsg.ControllerRegistrationRequest{ControllerID: 7})
		var got []int16
		for _, id := range []int32{c.image().ControllerID(), 7, 7} {
			got = append(got, mustSend[*kmsg.UnregisterControllerResponse](c, &kmsg.UnregisterControllerRequest{ControllerID: id}).ErrorCode)
			c.Failover()
		}
		if !slices.Equal(got, want) {
			t.Errorf("%v: codes %v, want %v", level, got, want)
		}
	}
}

func TestInvalidInitialFeatureLevels(t *testing.T) {
	for _, levels := range []map[string]int16{
		{"unknown.version": 0},
		{metadata.FeatureShare: 3},
		{metadata.FeatureMetadataVersion: 0},
		{metadata.FeatureMetadataVersion: int16(metadata.Level39IV0), metadata.FeatureELR: 1},
	} {
		if _, err := BootstrapRecordsForFeatures(levels); err == nil {
			t.Errorf("%v was accepted", levels)
		}
	}
}
