package config_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/protocol/config"
)

func TestNormalize(t *testing.T) {
	for name, tc := range map[string]struct {
		setting, value string
		want, wantErr  string
	}{
		"number with spaces":      {"retention.ms", " 5 ", "5", ""},
		"number with a plus sign": {"retention.ms", "+5", "5", ""},
		"at the bound":            {"retention.ms", "-1", "-1", ""},
		"below the bound": {
			"retention.ms", "-2", "",
			"Invalid value -2 for configuration retention.ms: Value must be at least -1",
		},
		"not a number": {
			"retention.ms", "soon", "",
			"Invalid value soon for configuration retention.ms: Not a number of type LONG",
		},
		"too large for an int": {
			"segment.bytes", "4294967296", "",
			"Invalid value 4294967296 for configuration segment.bytes: Not a number of type INT",
		},
		"boolean in capitals": {"preallocate", "TRUE", "true", ""},
		"not a boolean": {
			"preallocate", "yes", "",
			"Invalid value yes for configuration preallocate: Expected value to be either true or false",
		},
		"word not listed": {
			"message.timestamp.type", "createtime", "",
			"Invalid value createtime for configuration message.timestamp.type: " +
				"String must be one of: CreateTime, LogAppendTime",
		},
		"list with spaces":     {"cleanup.policy", "compact , delete", "compact,delete", ""},
		"empty list":           {"cleanup.policy", "", "", ""},
		"list with a stranger": {"cleanup.policy", "compact,keep", "", "Invalid value keep for configuration cleanup.policy: String must be one of: compact, delete"},
		"list with a double":   {"cleanup.policy", "compact,delete,compact", "compact,delete", ""},
		"list with a gap":      {"cleanup.policy", "compact,,delete", "", "Configuration 'cleanup.policy' values must not be empty."},
		"largest long":         {config.TableRetention, "9223372036854775807", "9223372036854775807", ""},
		"gzip level between":   {"compression.gzip.level", "0", "", "Invalid value 0 for configuration compression.gzip.level: Value must be between 1 and 9 or equal to -1"},
		"ratio":                {"min.cleanable.dirty.ratio", "0.25", "0.25", ""},
		"ratio above one":      {"min.cleanable.dirty.ratio", "1.5", "", "Invalid value 1.5 for configuration min.cleanable.dirty.ratio: Value must be no more than 1"},
	} {
		t.Run(name, func(t *testing.T) {
			d, ok := config.LookupTopicSetting(tc.setting)
			if !ok {
				t.Fatalf("no setting %s", tc.setting)
			}
			got, err := d.NormalizeValue(tc.value)
			if tc.wantErr == "" && err != nil || tc.wantErr != "" && (err == nil || err.Error() != tc.wantErr) {
				t.Fatalf("error %v, want %q", err, tc.wantErr)
			}
			if got != tc.want {
				t.Errorf("%q, want %q", got, tc.want)
			}
		})
	}
}

// TestDefaultsAreValid checks that every setting has documentation, and that its default is a valid
// value in normalized form.
func TestDefaultsAreValid(t *testing.T) {
	for _, defs := range [][]*config.SettingDefinition{config.TopicSettings(), config.BrokerSettings(), config.GroupSettings()} {
		for _, d := range defs {
			if d.Doc == "" {
				t.Errorf("%s has no documentation", d.Name)
			}
			if d.Class == config.Works && strings.Contains(d.Doc, "not served yet") {
				t.Errorf("%s works, but its documentation says: %s", d.Name, d.Doc)
			}
			if d.NoDefault {
				continue
			}
			got, err := d.NormalizeValue(d.Default)
			if err != nil {
				t.Errorf("default of %s: %v", d.Name, err)
			} else if got != d.Default {
				t.Errorf("default of %s is %q, shown as %q", d.Name, d.Default, got)
			}
		}
	}
}

func TestCheckTopic(t *testing.T) {
	defaults := config.LayeredSettings{}.TopicSettingGetter()
	if _, err := config.ValidateTopicSettings(map[string]string{"foo.bar.baz": "1"}, defaults); !errors.As(err, new(*config.UnknownTopicSettingError)) {
		t.Errorf("unknown name: %v", err)
	}
	_, err := config.ValidateTopicSettings(map[string]string{"min.compaction.lag.ms": "9", "max.compaction.lag.ms": "8"}, defaults)
	if err == nil || err.Error() != "conflict topic config setting min.compaction.lag.ms (9) > max.compaction.lag.ms (8)" {
		t.Errorf("lag conflict: %v", err)
	}
	got, err := config.ValidateTopicSettings(map[string]string{"cleanup.policy": "compact, delete"}, defaults)
	if diff := cmp.Diff(map[string]string{"cleanup.policy": "compact,delete"}, got); diff != "" || err != nil {
		t.Errorf("%v %s", err, diff)
	}
}

// TestTopicValue checks that the layer with the highest priority decides a topic's value. Broker
// settings in hours or minutes must be converted to milliseconds (KAFKA-17584, case O11 in
// docs/evidence/cases.md).
func TestTopicValue(t *testing.T) {
	d, _ := config.LookupTopicSetting("retention.ms")
	l := config.LayeredSettings{Static: map[string]string{"log.retention.hours": "1"}}
	steps := []struct {
		name   string
		change func()
		want   string
		source config.ValueSource
	}{
		// If the value comes from a setting in another unit, Kafka's ConfigHelper reports its source
		// as the default.
		{"file in hours", func() {}, "3600000", config.SourceDefault},
		{"minutes beat hours", func() { l.Static["log.retention.minutes"] = "2" }, "120000", config.SourceDefault},
		{"dynamic for all brokers", func() { l.ClusterDefault = map[string]string{"log.retention.ms": "5000"} }, "5000", config.SourceClusterDefault},
		{"dynamic for the broker", func() { l.Broker = map[string]string{"log.retention.ms": "-1"} }, "-1", config.SourceBroker},
		{"the topic's own", func() { l.Topic = map[string]string{"retention.ms": "7"} }, "7", config.SourceTopic},
		{"all taken back", func() {
			l.Topic, l.Broker, l.ClusterDefault = nil, nil, nil
			delete(l.Static, "log.retention.minutes")
		}, "3600000", config.SourceDefault},
		{"nothing set", func() { l.Static = nil }, "604800000", config.SourceDefault},
	}
	for _, s := range steps {
		s.change()
		if got := l.EffectiveTopicValue(d); got != s.want {
			t.Errorf("%s: %s, want %s", s.name, got, s.want)
		}
		source := config.SourceDefault
		if syn := l.TopicSynonyms(d); len(syn) > 0 {
			source = syn[0].Source
		}
		if source != s.source {
			t.Errorf("%s: from %d, want %d", s.name, source, s.source)
		}
	}
}

func TestParseProperties(t *testing.T) {
	got, _, err := config.ParseProperties("server.properties", []byte(
		"# comment\n! another\nlisteners=PLAINTEXT://:9092\nlog.dirs : /tmp/a\\\n   ,/tmp/b\nempty=\n"+
			"a.b=${java.home}\nname=caf\\u00e9\nnum.partitions=1\nnum.partitions=3\n"))
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"listeners": "PLAINTEXT://:9092", "log.dirs": "/tmp/a,/tmp/b", "empty": "", "a.b": "${java.home}",
		"name": "café", "num.partitions": "3",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestFormatProperties(t *testing.T) {
	settings := map[string]string{
		"plain": "1@a:9092,b", "empty": "", "a key: odd=#!": " led by a space, and = : # ! inside ",
		"lines": "a\nb\r\tc\fd", "back\\slash": `C:\data\u0041`, "expanded": "${plain}",
		"space": " ", "beyond": "Moldau – Česká, é, 😀, \x7f\x01",
	}
	got, _, err := config.ParseProperties("x", config.FormatProperties(settings))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(settings, got); diff != "" {
		t.Error(diff)
	}
	if got, want := string(config.FormatProperties(map[string]string{"b": "x:=y", "a": "1"})), "a=1\nb=x:=y\n"; got != want {
		t.Errorf("wrote %q, want %q", got, want)
	}
}

// FuzzParseProperties checks that ParseProperties returns settings or an error for any bytes, and
// never panics.
func FuzzParseProperties(f *testing.F) {
	f.Add([]byte("a=b\\\n c\nd:e\n"))
	f.Add([]byte("k\\u00"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if m, _, err := config.ParseProperties("x", text); err == nil && m == nil {
			t.Fatal("neither settings nor an error")
		}
	})
}

// TestSecretsAreSensitive checks the settings whose values DescribeConfigs must hide.
func TestSecretsAreSensitive(t *testing.T) {
	for _, name := range []string{
		config.FirstUsers, "delegation.token.secret.key", "ssl.key.password", "ssl.keystore.password", "ssl.truststore.password",
		"listener.name.in.ssl.keystore.key", "listener.name.in.plain.sasl.jaas.config",
	} {
		if d, ok := config.LookupBrokerSetting(name); !ok || !d.IsSensitive() {
			t.Errorf("%s is unknown or not sensitive", name)
		}
	}
}

func TestListenerPrefix(t *testing.T) {
	for _, name := range []string{
		"listener.name.internal.ssl.keystore.location",
		"listener.name.sasl-in.scram-sha-256.sasl.jaas.config",
		"listener.name.in.oauthbearer.connections.max.reauth.ms",
		"super.users",
		"node.id",
	} {
		if _, ok := config.LookupBrokerSetting(name); !ok {
			t.Errorf("%s is not found", name)
		}
	}
	if _, ok := config.LookupBrokerSetting("listener.name.internal.nonsense"); ok {
		t.Error("nonsense is found")
	}
}
