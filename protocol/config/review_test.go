package config_test

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/config"
)

func TestEverySettingHasAClass(t *testing.T) {
	for kind, defs := range config.AllSettings() {
		for _, d := range defs {
			unsupported := d.Class == config.Ignored || d.Class == config.Rejected
			switch {
			case d.Class == 0:
				t.Errorf("%s setting %s has no class", kind, d.Name)
			case unsupported && d.Instead == "":
				t.Errorf("%s setting %s does not say what happens instead", kind, d.Name)
			case d.Class == config.Inert && d.Instead != "", d.Tolerated && d.Class != config.Ignored, d.FileOnly && d.Update == config.ReadOnly:
				t.Errorf("%s setting %s has a field that its class does not use", kind, d.Name)
			}
		}
	}
}

// TestTopicSettingsHaveTheClassOfTheirDefaults fails if the table says that a broker setting has no
// effect although topics inherit it.
func TestTopicSettingsHaveTheClassOfTheirDefaults(t *testing.T) {
	for _, d := range config.TopicSettings() {
		for _, synonym := range d.Synonyms {
			if inherited, _ := config.LookupBrokerSetting(synonym.Name); inherited.Class != d.Class {
				t.Errorf("%s: %v, but %s: %v", d.Name, d.Class, inherited.Name, inherited.Class)
			}
		}
	}
}

// TestTopicsInheritOnlyValidValues checks that a broker setting refuses the small numbers that its topic
// setting refuses. For retention, every negative number means "no limit".
func TestTopicsInheritOnlyValidValues(t *testing.T) {
	for _, d := range config.TopicSettings() {
		for _, synonym := range d.Synonyms {
			inherited, _ := config.LookupBrokerSetting(synonym.Name)
			for _, value := range []string{"-5", "0"} {
				_, ofTopic := d.NormalizeValue(value)
				if _, err := inherited.NormalizeValue(value); err == nil && ofTopic != nil && d.Name != config.RetentionMs {
					t.Errorf("%s accepts %s, but: %v", inherited.Name, value, ofTopic)
				}
			}
		}
	}
}

// composedNames lists the settings whose names the code puts together, each with a string of that code.
var composedNames = []struct{ names, part string }{
	{`^(controller\.)?quota\.window\.`, "quota.window."},
	{`^ssl\.(key|trust)store\.location$`, ".location"},
	{`^ssl\.(key|trust)store\.password$`, ".password"},
	{`^sasl\.oauthbearer\.client\.credentials\.`, "sasl.oauthbearer.client.credentials.client."},
	// Every value works, because the format is detected.
	{`^ssl\.(key|trust)store\.type$`, ".location"},
	{`^(offsets\.topic|transaction\.state\.log|share\.coordinator\.state\.topic)\.(num\.partitions|replication\.factor|segment\.bytes)$`, "replication.factor"},
	// These are the bounds of group settings; see groupSettingBounds.
	{`^group\.(consumer|share|streams)\.(min|max)\..*\.`, ".min."},
}

// TestSettingsThatWorkAreRead checks that the broker's code names each setting of the class Works. It
// also checks that the code names no setting that the table calls a matter of the JVM.
func TestSettingsThatWorkAreRead(t *testing.T) {
	slow.Test(t)
	code := stringsOfBrokerCode(t)
	isRead := func(name string) bool {
		for _, c := range composedNames {
			if regexp.MustCompile(c.names).MatchString(name) && code[c.part] {
				return true
			}
		}
		// A group setting has its default in the broker setting with the prefix "group.". The coordinator of
		// streams groups adds the prefix "streams." itself.
		ofGroup := strings.TrimPrefix(name, "group.")
		return code[name] || code[ofGroup] || code[strings.TrimPrefix(ofGroup, "streams.")]
	}
	inherited := map[string]bool{}
	for _, d := range config.TopicSettings() {
		for _, synonym := range d.Synonyms {
			inherited[synonym.Name] = isRead(d.Name)
		}
	}
	for kind, defs := range config.AllSettings() {
		for _, d := range defs {
			if d.Class == config.Works && !isRead(d.Name) && !inherited[d.Name] || d.Class == config.Inert && code[d.Name] {
				t.Errorf("%s setting %s %v, but the code says otherwise", kind, d.Name, d.Class)
			}
		}
	}
}

// stringsOfBrokerCode returns the string literals of the broker's production code, and the values of the
// constants of this package that the code uses. It leaves out the tables of settings.
func stringsOfBrokerCode(t *testing.T) map[string]bool {
	var tables, code strings.Builder
	for _, dir := range []string{"broker", "coordinator", "protocol", "internal/auth", "internal/objectstore", "internal/tagged", "plugin"} {
		err := filepath.WalkDir(filepath.Join("..", "..", dir), func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() && (strings.Contains(e.Name(), "test") || e.Name() == "hostile") {
				return cmp.Or(err, fs.SkipDir)
			}
			if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return nil
			}
			text, err := os.ReadFile(path)
			if filepath.Base(filepath.Dir(path)) == "config" && e.Name() != "providers.go" && e.Name() != "group_values.go" {
				tables.Write(text)
			} else {
				code.Write(text)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	found := map[string]bool{}
	for _, m := range regexp.MustCompile(`"([a-z0-9.]+)"`).FindAllStringSubmatch(code.String(), -1) {
		found[m[1]] = true
	}
	for _, m := range regexp.MustCompile(`(\w+) += "([a-z0-9.]+)"`).FindAllStringSubmatch(tables.String(), -1) {
		found[m[2]] = found[m[2]] || strings.Contains(code.String(), "config."+m[1])
	}
	return found
}

func TestReviewBrokerSettings(t *testing.T) {
	const (
		silent = config.Severity(-1)
		kafka  = "org.apache.kafka.common.security."
	)
	file := map[string]string{
		"listeners": "IN://:1,OUT_SSL://:2", "controller.listener.names": "CTRL", "ssl.client.auth": "required", "ssl.cipher.suites": "a,b",
	}
	for line, want := range map[string]struct{ static, dynamic config.Severity }{
		"log.retention.ms=5":              {silent, silent},
		"log.retention.ms=${env:X}":       {silent, config.Harmless},
		"log.retention.hours=5":           {silent, config.Harmless},
		"num.io.threads=64":               {silent, silent},
		"metric.reporters=":               {silent, silent},
		"metric.reporters=a.B":            {config.Misleading, config.Misleading},
		"ssl.protocol=TLS":                {silent, silent},
		"log.local.retention.ms=1":        {silent, silent},
		"group.consumer.assignors=range":  {silent, config.Harmless},
		"group.consumer.assignors=a.B":    {config.Misleading, config.Misleading},
		"sasl.kerberos.kinit.cmd=k":       {config.Misleading, config.Misleading},
		"no.such.setting=1":               {config.Harmless, config.Harmless},
		"offsets.commit.required.acks=1":  {config.Harmless, config.Harmless},
		"offsets.commit.required.acks=-1": {silent, silent},

		"moldau.user=a:b":                     {config.Unsafe, config.Unsafe},
		"config.providers.f.param.allowed=/a": {config.Unsafe, config.Unsafe},
		"principal.builder.class=a.B":         {config.Unsafe, config.Unsafe},
		"ssl.engine.factory.class=a.B":        {config.Unsafe, config.Unsafe},
		"ssl.trustmanager.algorithm=Spiffe":   {config.Unsafe, config.Unsafe},

		"principal.builder.class=" + kafka + "authenticator.DefaultKafkaPrincipalBuilder":                                   {silent, silent},
		"listener.name.in.plain.sasl.server.callback.handler.class=" + kafka + "plain.internals.PlainServerCallbackHandler": {silent, config.Harmless},
		"listener.name.in.plain.sasl.server.callback.handler.class=a.B":                                                     {config.Unsafe, config.Unsafe},

		"listeners=OUT_SSL://:2, IN://:1":                 {silent, silent},
		"listeners=IN://:1":                               {silent, config.Unsafe},
		"sasl.enabled.mechanisms=GSSAPI":                  {silent, config.Unsafe},
		"listener.name.out_ssl.ssl.cipher.suites=a,b":     {silent, silent},
		"listener.name.out_ssl.ssl.client.auth=required":  {silent, config.Unsafe},
		"listener.name.out_ssl.ssl.keystore.location=/k":  {silent, silent},
		"listener.name.OUT_SSL.ssl.client.auth=required":  {config.Misleading, config.Misleading},
		"listener.name.other.ssl.client.auth=required":    {config.Harmless, config.Harmless},
		"listener.name.in.socket.request.max.bytes=5":     {config.Misleading, config.Misleading},
		"listener.name.in.max.connections=5":              {silent, silent},
		"listener.name.ctrl.max.connections=5":            {silent, config.Misleading},
		"listener.name.in.plain.sasl.jaas.config=x;":      {silent, config.Unsafe},
		"listener.name.in.scram-sha.sasl.jaas.config=x;":  {config.Harmless, config.Harmless},
		"listener.name.in.sasl.jaas.config=x;":            {config.Harmless, config.Harmless},
		"sasl.jaas.config=x;":                             {config.Harmless, config.Harmless},
		"leader.replication.throttled.rate=1000":          {silent, silent},
		"transaction.partition.verification.enable=FALSE": {silent, silent},
	} {
		name, value, _ := strings.Cut(line, "=")
		severity := func(f config.Finding, found bool) config.Severity {
			if !found {
				return silent
			}
			if f.Name != name || f.Instead == "" {
				t.Errorf("%s: finding %+v", line, f)
			}
			return f.Severity
		}
		if got := severity(config.ReviewStaticBrokerSetting(name, value, file)); got != want.static {
			t.Errorf("static %s: severity %d, want %d", line, got, want.static)
		}
		if got := severity(config.ReviewDynamicBrokerSetting(name, value, file)); got != want.dynamic {
			t.Errorf("dynamic %s: severity %d, want %d", line, got, want.dynamic)
		}
	}
}

func TestDefaultsAreSilent(t *testing.T) {
	for _, d := range config.AllSettings()["broker"] {
		if f, found := config.ReviewStaticBrokerSetting(d.Name, d.Default, map[string]string{"authorizer.class.name": "a"}); found && !d.NoDefault {
			t.Error(f)
		}
	}
}

// TestStoredValuesAreRead checks values that pass the validation, but are not stored in normal form.
func TestStoredValuesAreRead(t *testing.T) {
	l := config.LayeredSettings{
		Topic:          map[string]string{"segment.ms": " 5000", "preallocate": "TRUE", "min.cleanable.dirty.ratio": "0.25f", "compression.type": "lz4 "},
		ClusterDefault: map[string]string{"log.retention.hours": "1", "message.max.bytes": "${env:X}", "log.cleaner.backoff.ms": "7 "},
	}
	v := l.TopicSettingGetter()
	if v.Int("segment.ms") != 5000 || !v.Bool("preallocate") || v.Float("min.cleanable.dirty.ratio") != 0.25 || v("compression.type") != "lz4" ||
		l.BrokerSettingGetter().Int("log.cleaner.backoff.ms") != 7 {
		t.Error("a value was misread")
	}
	if v.Int("retention.ms") != 604800000 || v.Int("max.message.bytes") != 1048588 {
		t.Error("a dynamic value counts that Kafka skips")
	}
}
