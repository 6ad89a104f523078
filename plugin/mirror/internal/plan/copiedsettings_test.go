package plan

import (
	"maps"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/protocol/config"
)

func TestSettingThatCannotBeCopiedDeletesNothing(t *testing.T) {
	for name, tc := range map[string]struct {
		setting, value, want string
		isDropped            bool
	}{
		"Redpanda keeps the topic":        {config.CleanupPolicy, "none", "", false},
		"Redpanda keeps the tombstones":   {config.DeleteRetentionMs, "-1", forever, false},
		"an unknown policy":               {config.CleanupPolicy, "compact,archive", "", true},
		"an unknown retention":            {config.RetentionMs, "-2", "-1", true},
		"an unknown size":                 {config.RetentionBytes, "infinite", "-1", true},
		"an unknown life of tombstones":   {config.DeleteRetentionMs, "-2", forever, true},
		"an unknown wait for the cleaner": {config.MinCompactionLagMs, "-1", forever, true},
		"a valid value stays":             {config.RetentionMs, "5", "5", false},
	} {
		t.Run(name, func(t *testing.T) {
			source := map[string]string{config.CleanupPolicy: "compact,delete", config.RetentionMs: "4000", config.MaxCompactionLagMs: "5000"}
			source[tc.setting] = tc.value
			copied, dropped := CopiedSettings(source)
			if got, has := copied[tc.setting]; !has || got != tc.want || slices.Contains(dropped, tc.setting+"="+tc.value) != tc.isDropped {
				t.Errorf("copied %v, dropped %v", copied, dropped)
			}
			if _, err := config.ValidateTopicSettings(maps.Clone(copied), config.LayeredSettings{}.TopicSettingGetter()); err != nil {
				t.Error(err)
			}
		})
	}
	if copied, _ := CopiedSettings(map[string]string{config.CleanupPolicy: "delete"}); copied[config.RetentionMs] != "-1" {
		t.Errorf("a source that does not tell its retention gives %v", copied)
	}
}
