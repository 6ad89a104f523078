package client

import (
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/protocol/config"
)

func TestFindDeletionRules(t *testing.T) {
	week, tiered := Setting{Value: "604800000"}, Setting{Value: "true", IsOwn: true}
	for name, tc := range map[string]struct {
		setting string
		now     Setting
		to      *string
		want    []deletionKind
	}{
		"the same retention":                     {config.RetentionMs, week, new(week.Value), nil},
		"one millisecond less":                   {config.RetentionMs, week, new("604799999"), []deletionKind{deletesByAge}},
		"the default, now by timestamps":         {config.RetentionMs, Setting{Value: week.Value, IsDefault: true}, new(week.Value), []deletionKind{deletesByAge}},
		"no limit in place of the default":       {config.RetentionMs, Setting{Value: week.Value, IsDefault: true}, new("-1"), nil},
		"a default that the user cannot read":    {config.RetentionMs, Setting{Value: "-1", IsOwn: true}, nil, []deletionKind{deletesAny}},
		"removing what the topic does not set":   {config.RetentionBytes, Setting{Value: "-1"}, nil, nil},
		"tiering is turned off":                  {config.RemoteStorageEnable, tiered, new("FALSE"), []deletionKind{deletesRemote}},
		"tiering stays on":                       {config.RemoteStorageEnable, tiered, new("TRUE"), nil},
		"an empty policy deletes nothing":        {config.CleanupPolicy, Setting{Value: "delete"}, new(""), nil},
		"a compacted topic also gets retention":  {config.CleanupPolicy, Setting{Value: "compact"}, new("compact, delete"), []deletionKind{deletesByAge}},
		"a lag has no effect without compaction": {config.MinCompactionLagMs, week, new("0"), nil},
	} {
		changes := SettingChanges{TopicResource("t"): {tc.setting: tc.to}}
		var got []deletionKind
		for _, c := range findDeletionRules("t", map[string]Setting{tc.setting: tc.now}, nil, changes) {
			got = append(got, c.kind)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
