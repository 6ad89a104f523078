package config

import (
	"maps"
	"slices"
	"strings"
)

var brokerDefs = fillMissingBrokerSettingDocs(newSettingsTable(slices.Concat(
	networkSettings(), logSettings(), coordinatorSettings(), shareGroupSettings(), streamsGroupSettings(),
	clusterSettings(), securitySettings(), miscBrokerSettings(), moldauOnlySettings(), registrySettings(), mirrorBrokerSettings(), tablesSettings(),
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

// What the broker does instead, for families of settings.
const (
	noTieringPlugin = "tiered storage is built in and has no plugins; moldau.remote.url names its bucket"
	newTickets      = "a node gets a new Kerberos ticket with its keytab, at the first authentication after 80% of the old one's lifetime"
	noAssertions    = "a node requests its bearer tokens with a client id and secret, or reads them from a file"
	noReporters     = "metrics are served only at /metrics of " + AdminListener
	noWarmup        = "tasks move at once, without warm-up tasks"
	onlySticky      = "every streams group uses the assignor sticky"
	uncompressed    = "the coordinator writes its records without compression"
	goTLS           = "TLS uses the cryptography of Go's standard library"
	ownLogin        = "a node authenticates with the credentials of its JAAS settings or with a token from sasl.oauthbearer.token.endpoint.url"
	tokenRequest    = "a request for a bearer token has 8 s, and is repeated at most once a second"
	tokenRenewal    = "a bearer token is renewed by the first authentication after 80% of its lifetime"
	jwksFetch       = "the broker fetches keys when an authentication needs them, at most once a second"
)

// securityClasses returns the full names of classes in Kafka's package for security.
func securityClasses(names ...string) []string {
	for i := range names {
		names[i] = "org.apache.kafka.common.security." + names[i]
	}
	return names
}

// IsSecuritySetting reports whether a broker setting is about TLS or SASL.
func IsSecuritySetting(name string) bool {
	base := stripListenerPrefix(name)
	return strings.HasPrefix(base, "ssl.") || strings.HasPrefix(base, "sasl.")
}

// IsKeystoreSetting reports whether a broker setting is about a keystore or a truststore. These can change
// while their listener is open (KIP-226).
func IsKeystoreSetting(name string) bool {
	base := stripListenerPrefix(name)
	return strings.HasPrefix(base, "ssl.keystore.") || strings.HasPrefix(base, "ssl.truststore.") || base == "ssl.key.password"
}

// ListenerOfSecuritySetting returns the listener, in upper case, that a name such as
// listener.name.out.ssl.client.auth secures. ok is false for a name without the prefix, and for a setting
// that is not about TLS or SASL.
func ListenerOfSecuritySetting(name string) (listener string, ok bool) {
	rest, prefixed := strings.CutPrefix(name, "listener.name.")
	listener, _, _ = strings.Cut(rest, ".")
	d, known := LookupBrokerSetting(name)
	if !prefixed || !known || !IsSecuritySetting(name) && d.Name != "connections.max.reauth.ms" {
		return "", false
	}
	return strings.ToUpper(listener), isPerListenerSetting(d.Name)
}

// UpdateModeOf returns how this setting may change under the given name. As in Kafka, a listener that is
// added at run time can have all its security settings, also those that are read-only without the prefix.
func (d *SettingDefinition) UpdateModeOf(name string) UpdateMode {
	if _, ok := ListenerOfSecuritySetting(name); ok && d.Update == ReadOnly {
		return PerBroker
	}
	return d.Update
}

// Names of Moldau's own broker settings.
const (
	AdvertisedListeners = "moldau.advertised.listeners"
	ProduceValidation   = "moldau.produce.validation"
	AdminListener       = "moldau.admin.listener"
	FirstUsers          = "moldau.users"
	GenerateTLS         = "moldau.tls"
	JAASFile            = "moldau.jaas.file"
	KerberosFile        = "moldau.krb5.file"
	UnsignedTokens      = "moldau.oauthbearer.unsafe"
	AllowedOAuthURLs    = "moldau.oauthbearer.allowed.urls"
	AdminHosts          = "moldau.admin.hosts"
	AdminMetrics        = "moldau.admin.metrics"
	BackupUnencrypted   = "moldau.backup.allow.unencrypted"
	ConsoleMode         = "moldau.console"
	AuditBytes          = "moldau.audit.bytes"
	ConsoleRecords      = "moldau.console.records"
	ConsolePassword     = "moldau.console.password"
	ConsoleRemote       = "moldau.console.remote"
	ConsoleListener     = "moldau.console.listener"
	ConsoleRegistry     = "moldau.console.registry"
	ZooKeeperDiscovery  = "moldau.zookeeper.discovery"
	AcceptUnsupported   = "moldau.accept.unsupported"
	LogSync             = "moldau.log.sync"
	DirHangTimeout      = "moldau.log.dir.hang.timeout.ms"
	DirReserveBytes     = "internal.moldau.log.dir.reserve.bytes"
	ScrubInterval       = "moldau.scrub.interval.ms"
	CompactionHold      = "moldau.compaction.hold.ms"
	ScrubRate           = "moldau.scrub.bytes.per.second"
	StopDelay           = "moldau.shutdown.delay.ms"
	MaxReplicas         = "moldau.max.replicas"
	QuarantineBytes     = "moldau.quarantine.bytes"
	QuarantineRetention = "moldau.quarantine.retention.ms"
)

// Names of the settings of the balancer.
const (
	Balancer             = "moldau.balancer"
	BalancerReplaceAfter = "moldau.balancer.replace.after.ms"
	BalancerThrottle     = "moldau.balancer.throttle"
)

// RemoteURL is the name of the setting that says where the object store is.
const RemoteURL = "moldau.remote.url"

// Names of the settings of the backup.
const (
	BackupEnable          = "moldau.backup.enable"
	BackupInterval        = "moldau.backup.interval.ms"
	BackupRetention       = "moldau.backup.retention.ms"
	BackupDailyRetention  = "moldau.backup.daily.retention.ms"
	BackupWeeklyRetention = "moldau.backup.weekly.retention.ms"
	BackupExclude         = "moldau.backup.exclude.topics"
)

// moldauOnlySettings lists the settings that only Moldau has.
func moldauOnlySettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: AcceptUnsupported, Type: List, Class: Works,
			Doc: "Settings, environment variables and JVM options to ignore, although they would normally prevent startup. The " +
				"broker logs a warning for each.",
		},
		{
			Name: AdvertisedListeners, Type: List, Class: Works, FileOnly: true, Update: PerBroker,
			Doc: "The advertised addresses of listeners that are added while the broker is running, in the format of " +
				"advertised.listeners, which it overrides. At run time, an entry can change only when its client listener is " +
				"added or removed.",
		},
		{
			Name: ProduceValidation, Type: String, Default: "full", Class: Works,
			Doc: "How the broker validates produced batches. With full, it checks every record, as Kafka does. With header, it " +
				"checks only the batch header and the checksum, and trusts the client for the records.",
			check: enumValidator("full", "header"),
		},
		{
			Name: LogSync, Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether this node syncs records to disk before they are committed. With false it has Apache Kafka's guarantees: " +
				"a power cut of all replicas loses the newest acknowledged records.",
		},
		{
			Name: DirHangTimeout, Type: Long, Default: "30000", Class: Works, check: minValidator(0),
			Doc: "How long a log directory may be unresponsive before it is taken offline. A node with no other directory then " +
				"shuts down. 0 disables the check.",
		},
		{
			Name: DirReserveBytes, Type: Long, Default: "-1", Class: Works, Internal: true, check: minValidator(-1),
			Doc: "The free space of each data directory that producers cannot use. -1 means 5 % of its volume, at most 256 MiB; 0 means none.",
		},
		{
			Name: CompactionHold, Type: Long, Default: "604800000", Class: Works, check: minValidator(0),
			Doc: "The longest time that compaction and retention wait for a lagging Iceberg table. Compaction also " +
				"keeps tombstones and transaction markers this long beyond delete.retention.ms while a " +
				"replica is out of sync.",
		},
		{
			Name: MaxReplicas, Type: Long, Default: "-1", Class: Works, check: minValidator(-1),
			Doc: "The maximum number of replicas on this broker. The controller rejects new partitions and reassignments that " +
				"exceed it. -1 derives the limit from the broker's memory and inodes, and 0 means no limit.",
		},
		{
			Name: ScrubInterval, Type: Long, Default: "604800000", Class: Works, check: minValidator(0),
			Doc: "How often a broker scrubs its disks, which means reading all records to check them for corruption. 0 disables " +
				"the background scrub.",
		},
		{
			Name: ScrubRate, Type: Long, Default: "16777216", Class: Works, check: minValidator(0),
			Doc: "The read rate of the background scrub for each log directory, in bytes per second. The default covers 10 TB in a " +
				"week, and 0 means no limit.",
		},
		{
			Name: QuarantineBytes, Type: Long, Default: "10737418240", Class: Works, check: minValidator(0),
			Doc: "The maximum size of the quarantine in each log directory. The quarantine keeps truncated records that may have " +
				"been committed. 0 disables it.",
		},
		{
			Name: QuarantineRetention, Type: Long, Default: "604800000", Class: Works, check: minValidator(1),
			Doc: "How long truncated records stay in quarantine.",
		},
		{
			Name: AdminListener, Type: String, Default: "", Class: Works,
			Doc: "The HOST:PORT of the admin listener, which serves metrics, health checks, profiles and the web console over " +
				"HTTP. Empty disables the listener.",
		},
		{
			Name: AdminHosts, Type: List, Default: "", Class: Works,
			Doc: "Extra host names that clients may use to reach the metrics, the web console, or a schema registry without TLS and " +
				"authentication. *.example.com allows a whole domain, and * allows any name.",
		},
		{
			Name: AdminMetrics, Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether the admin listener serves metrics, which need no authentication. The default is false if only MOLDAU_TLS " +
				"opens that listener.",
		},
		{
			Name: BackupUnencrypted, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether a backup may go to a bucket whose URL has neither key-file nor sse. The backup has all records, password " +
				"hashes and secret settings.",
		},
		{
			Name: BackupDailyRetention, Type: Long, Default: "0", Class: Works, check: minValidator(0),
			Doc: "How long the backup keeps one restore point per day. 0 keeps none beyond moldau.backup.retention.ms.",
		},
		{
			Name: BackupEnable, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether to back up records, consumer groups and metadata to moldau.remote.url. Use the same value on all " +
				"brokers.",
		},
		{
			Name: BackupExclude, Type: String, Default: "", Class: Works,
			Doc: "A regular expression for topics whose records are not backed up, such as logs-.*|cache. It must match the whole " +
				"name. A restore recreates these topics without records. Use the same value on all brokers.",
		},
		{
			Name: BackupInterval, Type: Long, Default: "10000", Class: Works, check: minValidator(100),
			Doc: "How often the backup creates a restore point. A disaster loses up to this interval plus the time of one upload.",
		},
		{
			Name: BackupRetention, Type: Long, Default: "86400000", Class: Works, check: minValidator(60_000),
			Doc: "How far back in time you can restore. Deleted records and topics stay in the backup for this long.",
		},
		{
			Name: BackupWeeklyRetention, Type: Long, Default: "0", Class: Works, check: minValidator(0),
			Doc: "How long the backup keeps one restore point per week. 0 keeps no extra weekly restore points.",
		},
		{
			Name: Balancer, Type: String, Default: "off", Class: Works,
			Doc: "Set to auto to move replicas to new brokers, and away from lost brokers, automatically. Use the same value on " +
				"all brokers.",
			check: enumValidator("off", "auto"),
		},
		{
			Name: BalancerReplaceAfter, Type: Long, Default: "1800000", Class: Works,
			Doc: "How long a broker must be down before the balancer replaces its replicas.", check: minValidator(0),
		},
		{
			Name: BalancerThrottle, Type: Long, Default: "52428800", Class: Works,
			Doc: "The replication rate limit per broker for the balancer's reassignments, in bytes per second. 0 means no limit.", check: minValidator(0),
		},
		{
			Name: RemoteURL, Type: String, Default: "", Class: Works,
			Doc: "The object store for tiered storage and backups: s3://BUCKET/PREFIX?endpoint=URL&region=NAME or file:///PATH. " +
				"Add key-file=PATH to encrypt the objects. Credentials come from the AWS_ variables, the AWS credentials file, or " +
				"the machine's role. Use the same value on all brokers.",
		},
		{
			Name: RemoteCacheBytes, Type: Long, Default: "67108864", Class: Works, Update: ClusterWide, check: minValidator(0),
			Doc: "The maximum size of a broker's cache for records read from tiered storage. The memory is allocated only when " +
				"needed.",
		},
		{
			Name: AuditBytes, Type: Long, Default: "33554432", Class: Works, check: minValidator(0),
			Doc: "The disk space of this node's audit log for each kind of entry: deletions, other changes and failures. " +
				"When a kind has used it up, the older half of its entries is removed. 0 turns the log off.",
		},
		{
			Name: ConsoleMode, Type: String, Default: "read-only", Class: Works,
			Doc:   "The mode of the web console, which the admin listener serves at /console: read-only, read-write or off.",
			check: enumValidator("read-only", "read-write", "off"),
		},
		{
			Name: ConsoleRecords, Type: Boolean, Default: "true", Class: Works,
			Doc: "Whether the web console shows and exports records.",
		},
		{
			Name: ConsolePassword, Type: Password, NoDefault: true, Class: Works,
			Doc: "The web console's password on a cluster without SASL. Setting a password allows access from other machines.",
		},
		{
			Name: ConsoleRemote, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether SASL users may log in to the web console from other machines.",
		},
		{
			Name: ConsoleRegistry, Type: Password, NoDefault: true, Class: Works,
			Doc: "The URL of the schema registry that the web console uses, with USER:PASSWORD@ if needed. The default is this " +
				"node's registry.",
		},
		{
			Name: ConsoleListener, Type: String, Default: "", Class: Works,
			Doc: "The name of the Kafka listener that the web console, schema registry and Iceberg catalog use to authenticate " +
				"users. The default is the most secure listener.",
		},
		{
			Name: StopDelay, Type: Int, Default: "0", Class: Works, check: rangeValidator(0, 60_000),
			Doc: "How long a broker keeps serving requests at shutdown after it has transferred leadership, so that its clients " +
				"learn the new leaders. Useful where connections to a stopped node time out, as on Kubernetes. The maximum is one " +
				"minute.",
		},
		{
			Name: FirstUsers, Type: Password, NoDefault: true, Class: Works,
			Doc: "The users to create, as a comma-separated list of NAME:PASSWORD. Changes to the list are applied at startup. On " +
				"a single node without SASL listeners, this setting also enables SASL.",
		},
		{
			Name: GenerateTLS, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether a single node generates a certificate for listeners that have no keystore. If no listener uses TLS yet, " +
				"this setting also enables TLS.",
		},
		{
			Name: JAASFile, Type: String, Default: "", Class: Works,
			Doc: "The path of a JAAS file with a KafkaServer section. It replaces Kafka's -Djava.security.auth.login.config.",
		},
		{
			Name: ZooKeeperDiscovery, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether brokers with the same zookeeper.connect find each other through ZooKeeper and form one cluster. With " +
				"--from-environment, the default is true.",
		},
		{
			Name: KerberosFile, Type: String, Default: "", Class: Works,
			Doc: "The path of the Kerberos configuration for GSSAPI, by default /etc/krb5.conf. It replaces Kafka's " +
				"-Djava.security.krb5.conf.",
		},
		{
			Name: AllowedOAuthURLs, Type: List, Default: "", Class: Works,
			Doc: "The URLs from which OAUTHBEARER may fetch keys and tokens. It replaces Kafka's " +
				"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls.",
		},
		{
			Name: UnsignedTokens, Type: Boolean, Default: "false", Class: Works,
			Doc: "Whether OAUTHBEARER accepts unsigned tokens when no JWKS URL is set. Any client can then authenticate as any " +
				"user, so use this only in tests.",
		},
	}
}

// settingsTable holds setting definitions, both in a map by name and in a sorted list.
type settingsTable struct {
	byName map[string]*SettingDefinition
	sorted []*SettingDefinition // Without the internal settings.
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

// AllSettings returns every definition, including the internal ones, by kind of resource: broker, topic,
// group or client-metrics. Each list is sorted by name.
func AllSettings() map[string][]*SettingDefinition {
	all := map[string][]*SettingDefinition{}
	for kind, t := range map[string]settingsTable{"broker": brokerDefs, "topic": topicDefs, "group": groupDefs, "client-metrics": clientMetricsDefs} {
		for _, name := range slices.Sorted(maps.Keys(t.byName)) {
			all[kind] = append(all[kind], t.byName[name])
		}
	}
	return all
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
