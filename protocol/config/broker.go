package config

import (
	"maps"
	"slices"
	"strings"
)

var brokerDefs = fillMissingBrokerSettingDocs(newSettingsTable(slices.Concat(
	networkSettings(), logSettings(), coordinatorSettings(), shareGroupSettings(), streamsGroupSettings(),
	clusterSettings(), securitySettings(), miscBrokerSettings(), moldauOnlySettings(),
)), topicDefs)

// LookupBrokerSetting returns the definition of a broker setting. It ignores a
// `listener.name.<listener>.` prefix.
func LookupBrokerSetting(name string) (*SettingDefinition, bool) {
	d, ok := brokerDefs.byName[stripListenerPrefix(name)]
	return d, ok
}

// BrokerSettings lists the broker settings, sorted by name.
func BrokerSettings() []*SettingDefinition { return brokerDefs.sorted }

// stripListenerPrefix strips the "listener.name.<listener>." prefix from a setting name, and any SASL
// mechanism prefix that follows it.
func stripListenerPrefix(name string) string {
	rest, ok := strings.CutPrefix(name, "listener.name.")
	if !ok {
		return name
	}
	_, base, ok := strings.Cut(rest, ".")
	if !ok {
		return name
	}
	for _, start := range []string{"sasl.", "connections.max.reauth.ms"} {
		if i := strings.Index(base, start); i > 0 {
			return base[i:]
		}
	}
	return base
}

// removed lists the broker settings that Kafka removed in 4.0. Old configuration files may still
// contain them, and Moldau then logs a warning, as Kafka 4 does for unknown settings.
var removed = map[string]bool{
	"advertised.host.name":                    true,
	"advertised.port":                         true,
	"broker.id.generation.enable":             true,
	"delegation.token.master.key":             true,
	"host.name":                               true,
	"inter.broker.protocol.version":           true,
	"jmx.port":                                true,
	"leader.imbalance.per.broker.percentage":  true,
	"log.message.downconversion.enable":       true,
	"log.message.format.version":              true,
	"log.message.timestamp.difference.max.ms": true,
	"offsets.commit.required.acks":            true,
	"port":                                    true,
	"reserved.broker.max.id":                  true,
}

// IsRemovedBrokerSetting reports whether Kafka removed a broker setting in 4.0.
func IsRemovedBrokerSetting(name string) bool {
	return removed[name] || strings.HasPrefix(name, "zookeeper.")
}

// plugins maps a prefix of setting names to the Kafka plugin that reads those settings. Kafka ships
// these plugins, but does not list their settings among the broker settings. Moldau does not have
// these plugins.
var plugins = []struct{ prefix, plugin string }{
	{"metrics.jmx.", "metrics by JMX"},
	{"remote.log.metadata.", "tiered storage"},
	{"rlmm.config.", "tiered storage"},
	{"rsm.config.", "tiered storage"},
}

// PluginForSetting returns the plugin that a setting belongs to, or an empty string.
func PluginForSetting(name string) string {
	for _, p := range plugins {
		if strings.HasPrefix(name, p.prefix) {
			return p.plugin
		}
	}
	return ""
}

// IsSecuritySetting reports whether a broker setting is about TLS or SASL.
func IsSecuritySetting(name string) bool {
	base := stripListenerPrefix(name)
	return strings.HasPrefix(base, "ssl.") || strings.HasPrefix(base, "sasl.")
}

// Names of Moldau's own broker settings.
const (
	ProduceValidation = "moldau.produce.validation"
	AdminListener     = "moldau.admin.listener"
	AutoCreateWait    = "moldau.auto.create.topics.wait"
	FirstUsers        = "moldau.users"
	GenerateTLS       = "moldau.tls"
	JAASFile          = "moldau.jaas.file"
	UnsignedTokens    = "moldau.oauthbearer.unsafe"
	ConsoleMode       = "moldau.console"
	ConsoleRecords    = "moldau.console.records"
	ConsolePassword   = "moldau.console.password"
	ConsoleRemote     = "moldau.console.remote"
	ConsoleListener   = "moldau.console.listener"
)

// moldauOnlySettings lists the settings that only Moldau has.
func moldauOnlySettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: ProduceValidation, Type: String, Default: "full", Class: Works,
			Doc: "How a produced batch is checked: full reads every record, as Kafka does; " +
				"header trusts the client beyond header and checksum.",
			check: enumValidator("full", "header"),
		},
		{
			Name: AdminListener, Type: String, Default: "", Class: Works,
			Doc: "HOST:PORT where metrics, health checks and profiles are served over HTTP; empty serves none.",
		},
		{
			Name: ConsoleMode, Type: String, Default: "read-only", Class: Works,
			Doc:   "What the web console at /console of the admin listener allows: read-only, read-write or off.",
			check: enumValidator("read-only", "read-write", "off"),
		},
		{
			Name: ConsoleRecords, Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether the web console shows and exports records.",
		},
		{
			Name: ConsolePassword, Type: Password, NoDefault: true, Class: Works,
			Doc: "The password of the web console on a cluster without SASL. If it is set, other machines may use the console.",
		},
		{
			Name: ConsoleRemote, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether SASL users may log in to the web console from other machines.",
		},
		{
			Name: ConsoleListener, Type: String, Default: "", Class: Works,
			Doc: "The name of the listener that the web console connects to; empty selects the best protected listener.",
		},
		{
			Name: AutoCreateWait, Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether a Metadata request that creates a topic waits and returns it. If not, the response has " +
				"UNKNOWN_TOPIC_OR_PARTITION and the client asks again, as with Kafka.",
		},
		{
			Name: FirstUsers, Type: Password, NoDefault: true, Class: Works,
			Doc: "NAME:PASSWORD,... of users to create if the cluster has none. On a single node without SASL listeners, it turns SASL on.",
		},
		{
			Name: GenerateTLS, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether a single node generates a certificate for listeners without a keystore. If no listener has TLS, it turns TLS on.",
		},
		{
			Name: JAASFile, Type: String, Default: "", Class: Works,
			Doc: "The JAAS file with the section KafkaServer, which Kafka gets from -Djava.security.auth.login.config.",
		},
		{
			Name: UnsignedTokens, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether OAUTHBEARER without a JWKS URL accepts unsigned tokens. Every client can then log in as any user.",
		},
	}
}

// settingsTable holds setting definitions, both in a map by name and in a sorted list.
type settingsTable struct {
	byName map[string]*SettingDefinition
	sorted []*SettingDefinition
}

func newSettingsTable(defs []*SettingDefinition) settingsTable {
	t := settingsTable{byName: make(map[string]*SettingDefinition, len(defs))}
	for _, d := range defs {
		if t.byName[d.Name] != nil {
			panic("BUG: two definitions of the setting " + d.Name)
		}
		t.byName[d.Name] = d
		if !d.Internal {
			t.sorted = append(t.sorted, d)
		}
	}
	slices.SortFunc(t.sorted, func(a, b *SettingDefinition) int { return strings.Compare(a.Name, b.Name) })
	return t
}

func sortedKeys(m map[string]string) []string { return slices.Sorted(maps.Keys(m)) }

// fillMissingBrokerSettingDocs copies the documentation of each topic setting to the broker settings that
// provide its default. It skips broker settings that are already documented.
func fillMissingBrokerSettingDocs(brokers, topics settingsTable) settingsTable {
	for _, t := range topics.byName {
		for _, syn := range t.Synonyms {
			d := brokers.byName[syn.Name]
			if d == nil {
				panic("BUG: the topic setting " + t.Name + " names the broker setting " + syn.Name + ", which is not defined")
			}
			if d.Doc == "" {
				d.Doc = "Default of the topic setting " + t.Name + ": " + strings.ToLower(t.Doc[:1]) + t.Doc[1:]
			}
		}
	}
	return brokers
}
