package environment

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/fileurl"
	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/protocol/config"
)

// jvmVariables lists the variables whose options reach Kafka's JVM, in the order of its command line.
var jvmVariables = []string{
	"JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_GC_LOG_OPTS",
	"KAFKA_JMX_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "EXTRA_ARGS",
}

const (
	jaasProperty = "java.security.auth.login.config"
	optionsFile  = "-XX:VMOptionsFile"
)

// propertySettings maps the Java system properties that work to the broker settings that they set.
var propertySettings = map[string]string{
	jaasProperty:              config.JAASFile,
	"java.security.krb5.conf": config.KerberosFile,
	"org.apache.kafka.sasl.oauthbearer.allowed.urls": config.AllowedOAuthURLs,
}

// A jvmOption is one option of the JVM. The name of a system property has no -D.
type jvmOption struct{ variable, name, value string }

// jvmWord matches one option. White space in quotes does not end it.
var jvmWord = pattern.CompileOnUse(`(?:=(?:"[^"]*"|'[^']*')|\S)+`)

// parseJVMOptions returns the options in all variables. As in the JVM, a later option wins.
func parseJVMOptions(env map[string]string) (options []jvmOption) {
	for _, variable := range jvmVariables {
		for _, word := range jvmWord().FindAllString(env[variable], -1) {
			word = strings.NewReplacer(`"`, "", "'", "").Replace(word)
			name, value, _ := strings.Cut(word, "=")
			if strings.HasPrefix(name, "@") || name == optionsFile {
				options = append(options, jvmOption{variable: variable, name: name})
			} else if property, ok := strings.CutPrefix(name, "-D"); ok {
				options = append(options, jvmOption{variable, property, value})
			} else if strings.HasPrefix(name, "-") || name == jaasProperty { // Other words are arguments of options.
				name, _, _ = strings.Cut(name, ":")
				options = append(options, jvmOption{variable: variable, name: name})
			}
		}
	}
	return options
}

// settingsFromJVMOptions returns the broker settings that system properties set.
func settingsFromJVMOptions(env map[string]string) (map[string]string, error) {
	settings := map[string]string{}
	for _, o := range parseJVMOptions(env) {
		if o.name == jaasProperty { // Java also accepts "==" and a file URL.
			o.value = strings.TrimPrefix(o.value, "=")
			if path, ok := strings.CutPrefix(o.value, "file:"); ok {
				o.value = fileurl.Path(strings.TrimPrefix(path, "//"))
			}
		}
		if strings.HasSuffix(o.name, jaasProperty) && o.value == "" {
			return nil, fmt.Errorf("%s has an invalid option for the JAAS file; write -D%s=PATH", o.variable, jaasProperty)
		}
		if setting, ok := propertySettings[o.name]; ok {
			settings[setting] = o.value
		}
	}
	return settings, nil
}

const (
	noJMX        = "there is no JMX, and metrics are served at /metrics of " + config.AdminListener
	oneLogger    = "the log goes to standard output and has one level, which --log-level or KAFKA_LOG4J_ROOT_LOGLEVEL sets"
	onlySettings = "only the ssl.* settings restrict TLS, and certificates are not checked for revocation"
)

// jvmOptionClasses classifies the options that do not work, by the beginning of their names. The first
// match counts. An option without the text instead only tunes the JVM.
var jvmOptionClasses = []struct {
	prefixes []string
	instead  string
	severity config.Severity
	needsTLS bool // Without TLS, ignoring the option is harmless.
}{
	{prefixes: []string{"@", optionsFile}, instead: "the file is not read; put its options into the variable itself", severity: config.Unsafe},
	{prefixes: []string{
		"-name", "-loggc", // Kafka's start script has them in EXTRA_ARGS.
		"-X", "-server", "-verbose", "-ea", "-da", "--add-", "--enable-", "file.encoding", "java.awt.", "java.io.tmpdir", "java.net.prefer",
		"java.security.egd", "user.", "sun.", "networkaddress.", "jdk.nio.", "log4j2.formatMsgNoLookups", "zookeeper.",
		"com.sun.management.jmxremote.", "java.rmi.", // They only configure JMX, which has its own warning.
		"org.apache.kafka.sasl.oauthbearer.allowed.files", // It restricts the files of assertions, which Moldau never reads.
	}},
	{prefixes: []string{"com.sun.management.jmxremote"}, instead: noJMX},
	{prefixes: []string{"-javaagent", "-agent"}, instead: "no Java agent runs, and metrics are served at /metrics of " + config.AdminListener},
	{prefixes: []string{"log4j", "kafka.logs.dir"}, instead: oneLogger},
	{prefixes: []string{"java.security.krb5."}, instead: "only the krb5.conf of " + config.KerberosFile + " names realms and KDCs"},
	{
		prefixes: []string{"javax.net.ssl.", "jdk.tls.", "jdk.certpath.", "com.sun.net.ssl.", "com.sun.security.", "ocsp.", "java.security.properties"},
		instead:  onlySettings, severity: config.Unsafe, needsTLS: true,
	},
	{prefixes: []string{"java.security.manager", "java.security.policy"}, instead: "only the operating system restricts the process", severity: config.Unsafe},
	{prefixes: []string{"org.apache.kafka.automatic.config.providers"}, instead: "every provider in config.providers is used", severity: config.Unsafe},
	{
		prefixes: []string{"org.apache.kafka.allowed.login.modules", "org.apache.kafka.disallowed.login.modules"},
		instead:  "exactly the usual login modules for PLAIN, SCRAM, OAUTHBEARER and GSSAPI are allowed",
	},
}

// reviewJVMOptions returns a finding for each JVM option that would change Kafka's behaviour, but not Moldau's.
func reviewJVMOptions(env, settings map[string]string) (findings []config.Finding) {
	hasTLS := slices.ContainsFunc(slices.Collect(maps.Keys(settings)), func(name string) bool { return strings.Contains(name, "ssl.") })
	for _, o := range parseJVMOptions(env) {
		if _, works := propertySettings[o.name]; works {
			continue
		}
		if o.name == "java.security.manager" && (o.value == "allow" || o.value == "disallow") {
			continue // These values install no security manager.
		}
		f := config.Finding{Name: o.name, Instead: "there is no JVM that could read this option of " + o.variable}
		for _, c := range jvmOptionClasses {
			if slices.ContainsFunc(c.prefixes, func(prefix string) bool { return strings.HasPrefix(o.name, prefix) }) {
				if f.Instead = c.instead; hasTLS || !c.needsTLS {
					f.Severity = c.severity
				}
				break
			}
		}
		if f.Instead != "" && !slices.Contains(findings, f) {
			findings = append(findings, f)
		}
	}
	return findings
}
