package client

import (
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

func TestParseSettingValues(t *testing.T) {
	for setting, cases := range map[string]map[string]string{
		"retention.ms": {
			"7d": "604800000", "1w": "604800000", "1h30m": "5400000", "1.5 h": "5400000", "2 min 1ms": "120001", "-1": "-1",
			"1M": "", "1h 30": "", "0.5ms": "", "d": "", "-1d": "", "1.2.3s": "", "999999999999999d": "", "1 GiB": "",
		},
		"retention.bytes": {"1 GiB": "1073741824", "1gb": "1000000000", "0.5 KiB": "512", "1G": "", "1b": "", "7d": ""},
		"cleanup.policy":  {"7d": "7d"},
	} {
		for typed, want := range cases {
			if got, err := ParseSettingValue(setting, typed); got != want || (err != nil) != (want == "") {
				t.Errorf("%s=%s: got %q, %v; want %q", setting, typed, got, err, want)
			}
		}
	}
}

func TestAnUnchangedFormChangesNoSetting(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		setting := rapid.SampledFrom([]string{"retention.ms", "retention.bytes"}).Draw(t, "setting")
		value := strconv.FormatInt(rapid.Int64().Draw(t, "value")<<rapid.IntRange(0, 40).Draw(t, "shift"), 10)
		_, editable := FormatSettingValue(setting, value)
		if got, err := ParseSettingValue(setting, editable); got != value {
			t.Fatalf("%s is shown as %q, and read as %s, %v", value, editable, got, err)
		}
	})
}
