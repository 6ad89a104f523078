// Package redpanda lets Moldau's image take the place of Redpanda's in a compose file. It reads the command line of
// `redpanda start`, and has the commands of rpk and the pages of the admin API that health checks and set-up scripts use.
//
// Begin with ParseStart, which turns flags into broker settings. files.go turns Redpanda's files into flags. companions.go opens the
// further ports of a node, and rpk.go and topics.go have the commands. Redpanda's logins, TLS and HTTP proxy are not here.
package redpanda

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Node is what a command line of `redpanda start` asks for.
type Node struct {
	Settings map[string]string // With Kafka's names.
	LogLevel string            // A level of log/slog.
	Warnings []string

	kafkaAddress  string   // Where a program in this container reaches the first listener.
	registryPorts []string // The broker serves the first one, and the others lead there.
	seeds         int
}

// Redpanda's defaults.
const (
	dataDir      = "/var/lib/redpanda/data"
	kafkaPort    = "9092"
	registryPort = "8081"
	rpcPort      = "33145"
	adminPort    = "9644"
)

// flagVariables maps flags to the variables that give their defaults.
var flagVariables = map[string]string{
	"seeds": "REDPANDA_SEEDS", "kafka-addr": "REDPANDA_KAFKA_ADDRESS", "advertise-kafka-addr": "REDPANDA_ADVERTISE_KAFKA_ADDRESS",
	"rpc-addr": "REDPANDA_RPC_ADDRESS", "advertise-rpc-addr": "REDPANDA_ADVERTISE_RPC_ADDRESS",
	"schema-registry-addr": "REDPANDA_SCHEMA_REGISTRY_ADDRESS",
}

// tuningFlags tune Redpanda's use of the machine, or choose what Moldau does anyway.
var tuningFlags = []string{
	"check", "cpuset", "hugepages", "install-dir", "io-properties", "io-properties-file", "kernel-page-cache", "lock-memory",
	"max-io-requests", "mbind", "memory", "mode", "num-io-queues", "overprovisioned", "reactor-backend", "reserve-memory", "smp",
	"thread-affinity", "timeout", "tune", "unsafe-bypass-fsync", "well-known-io", "advertise-pandaproxy-addr",
}

// properties maps Redpanda's properties to Kafka's settings. One without a setting asks for what Moldau does anyway.
var properties = map[string]string{
	"auto_create_topics_enabled":         "auto.create.topics.enable",
	"data_directory":                     "log.dirs",
	"default_topic_partitions":           "num.partitions",
	"default_topic_replications":         "default.replication.factor",
	"delete_retention_ms":                "log.retention.ms",
	"group_initial_rebalance_delay":      "group.initial.rebalance.delay.ms",
	"group_max_session_timeout_ms":       "group.max.session.timeout.ms",
	"group_min_session_timeout_ms":       "group.min.session.timeout.ms",
	"group_topic_partitions":             "offsets.topic.num.partitions",
	"kafka_batch_max_bytes":              "message.max.bytes",
	"kafka_request_max_bytes":            "socket.request.max.bytes",
	"log_cleanup_policy":                 "log.cleanup.policy",
	"log_retention_ms":                   "log.retention.ms",
	"log_segment_size":                   "log.segment.bytes",
	"rack":                               "broker.rack",
	"retention_bytes":                    "log.retention.bytes",
	"transaction_coordinator_partitions": "transaction.state.log.num.partitions",

	"developer_mode": "", "empty_seed_starts_cluster": "", "enable_idempotence": "", "enable_transactions": "", "topic_partitions_per_shard": "",
}

// protectingProperty matches the properties that can keep clients out.
var protectingProperty = regexp.MustCompile(`sasl|tls|auth|kafka_api`)

const noProtection = "Redpanda's authentication and TLS settings are not supported; remove this, and use MOLDAU_USERS or MOLDAU_TLS in a file for Kafka's image"

// ParseStart reads the arguments that follow `redpanda start`. They override the variables, which override the files.
func ParseStart(args []string, getenv func(name string) string, readFile func(path string) ([]byte, error)) (*Node, error) {
	given := splitFlags(args)
	flags, err := readConfigFiles(given.takeLast("config"), readFile)
	if err != nil {
		return nil, err
	}
	for flag, variable := range flagVariables {
		if value := getenv(variable); value != "" {
			flags[flag] = []string{value}
		}
	}
	given["set"] = append(flags["set"], given["set"]...)
	maps.Copy(flags, given)
	n := &Node{Settings: environment.QuickStartDefaults(), LogLevel: "info"}
	n.Settings["log.dirs"] = dataDir
	if err := cmp.Or(n.setListeners(flags), n.setCluster(flags), n.setRegistry(flags), n.setLogLevel(flags)); err != nil {
		return nil, err
	}
	var findings []config.Finding
	for _, pair := range flags.take("set") {
		findings = append(findings, n.setProperty(pair)...)
	}
	for _, flag := range slices.Sorted(maps.Keys(flags)) {
		switch {
		case flag == "pandaproxy-addr":
			findings = append(findings, config.Finding{Name: "--" + flag, Instead: "there is no HTTP proxy"})
		case flag == "":
			findings = append(findings, config.Finding{Name: strings.Join(flags[flag], " "), Instead: "it belongs to no flag"})
		case !slices.Contains(tuningFlags, flag):
			findings = append(findings, config.Finding{Name: "--" + flag, Instead: "there is no such flag"})
		}
	}
	for _, f := range findings {
		n.Warnings = append(n.Warnings, f.String())
	}
	return n, config.RefuseUnsafe(findings, getenv("MOLDAU_ACCEPT_UNSUPPORTED"))
}

// flagValues has the values of each flag, by its name without dashes. Words without a flag have the name "".
type flagValues map[string][]string

// splitFlags splits each argument at white space, as the entry point of Redpanda's image does. Compose files rely on that.
func splitFlags(args []string) flagValues {
	flags, words := flagValues{}, strings.Fields(strings.Join(args, " "))
	for i := 0; i < len(words); i++ {
		if !strings.HasPrefix(words[i], "-") {
			flags[""] = append(flags[""], words[i])
			continue
		}
		name, value, isJoined := strings.Cut(strings.TrimLeft(words[i], "-"), "=")
		if !isJoined && i+1 < len(words) && !strings.HasPrefix(words[i+1], "-") {
			i++
			value = words[i]
		}
		if name == "s" {
			name = "seeds"
		}
		if name != "" {
			flags[name] = append(flags[name], strings.Trim(value, `"'`))
		}
	}
	return flags
}

// take returns the values of a flag, and removes it. So the flags that remain at the end have no effect.
func (f flagValues) take(name string) []string {
	values := f[name]
	delete(f, name)
	return values
}

func (f flagValues) takeLast(name string) string {
	if values := f.take(name); len(values) > 0 {
		return values[len(values)-1]
	}
	return ""
}

// address is one item of a flag such as --kafka-addr: [NAME://]HOST[:PORT].
type address struct{ name, host, port string }

func (a address) hostPort() string { return net.JoinHostPort(a.host, a.port) }
func (a address) String() string   { return a.name + "://" + a.hostPort() }

func (f flagValues) takeAddresses(flag, defaultPort string) (list []address, _ error) {
	for _, item := range config.SplitList(strings.Join(f.take(flag), ",")) {
		item, login, _ := strings.Cut(item, "|")
		if login != "" && login != "none" {
			return nil, fmt.Errorf("--%s asks for %s, but %s", flag, login, noProtection)
		}
		name, rest, isNamed := strings.Cut(item, "://")
		if !isNamed {
			name, rest = "PLAINTEXT", item
		}
		host, port, err := net.SplitHostPort(rest)
		if err != nil {
			host, port = strings.Trim(rest, "[]"), defaultPort
		}
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			return nil, fmt.Errorf("--%s: %s is not NAME://HOST:PORT", flag, item)
		}
		list = append(list, address{strings.ToUpper(name), host, port})
	}
	return list, nil
}

func (n *Node) addListener(bound address, advertised ...address) {
	add := func(setting, item string) {
		n.Settings[setting] = strings.TrimPrefix(n.Settings[setting]+","+item, ",")
	}
	add("listeners", bound.String())
	add("listener.security.protocol.map", bound.name+":PLAINTEXT")
	for _, a := range advertised {
		if a.name == bound.name && !isWildcard(a.host) {
			add("advertised.listeners", a.String())
		}
	}
}

func isWildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

func (n *Node) setListeners(flags flagValues) error {
	bound, boundErr := flags.takeAddresses("kafka-addr", kafkaPort)
	advertised, err := flags.takeAddresses("advertise-kafka-addr", kafkaPort)
	if err = cmp.Or(boundErr, err); err != nil {
		return err
	}
	if len(bound) == 0 {
		bound = []address{{"PLAINTEXT", "", kafkaPort}}
	}
	if len(bound) == 1 && len(advertised) == 1 { // Files often name only one of the two.
		advertised[0].name = bound[0].name
	}
	for _, a := range advertised {
		if !slices.ContainsFunc(bound, func(b address) bool { return b.name == a.name }) {
			return fmt.Errorf("--advertise-kafka-addr has the listener %s, which --kafka-addr lacks", a.name)
		}
	}
	for _, b := range bound {
		if isWildcard(b.host) {
			b.host = "" // Kafka would advertise 0.0.0.0.
		}
		n.addListener(b, advertised...)
		n.kafkaAddress = cmp.Or(n.kafkaAddress, net.JoinHostPort(cmp.Or(b.host, "localhost"), b.port))
	}
	n.Settings["inter.broker.listener.name"] = bound[0].name
	return nil
}

var lastNumber = regexp.MustCompile(`^[^.]*?(\d{1,9})(\.[a-zA-Z].*)?$`)

// setCluster makes the node a broker and controller in a quorum that can grow, if other nodes can find it. A node without
// seeds founds the cluster, as do the seeds together. Any other node joins them.
func (n *Node) setCluster(flags flagValues) error {
	seeds, seedsErr := flags.takeAddresses("seeds", rpcPort)
	bound, boundErr := flags.takeAddresses("rpc-addr", rpcPort)
	advertised, err := flags.takeAddresses("advertise-rpc-addr", rpcPort)
	if err = cmp.Or(seedsErr, boundErr, err); err != nil {
		return err
	}
	id := flags.takeLast("node-id")
	if len(advertised) == 0 && len(bound) > 0 && !isWildcard(bound[0].host) {
		advertised = bound
	}
	if len(advertised) == 0 || isWildcard(advertised[0].host) {
		if n.Settings["node.id"] = cmp.Or(id, "0"); len(seeds) > 0 {
			return errors.New("--seeds needs --advertise-rpc-addr, at which the other nodes reach this one")
		}
		return nil
	}
	own := advertised[0]
	if len(seeds) == 0 {
		seeds = advertised
	}
	var servers []string
	for _, s := range seeds {
		servers = append(servers, s.hostPort())
	}
	servers = slices.Compact(slices.Sorted(slices.Values(servers))) // The nodes may list them in different orders.
	if place := slices.Index(servers, own.hostPort()); place >= 0 {
		id = cmp.Or(id, strconv.Itoa(place))
	} else if number := lastNumber.FindStringSubmatch(own.host); number != nil {
		id = cmp.Or(id, number[1])
	} else if id == "" {
		return fmt.Errorf("%s is no seed, and its name does not end with a number; give it an id with --node-id", own.host)
	}
	port := own.port
	if len(bound) > 0 {
		port = bound[0].port
	}
	// Redpanda replicates over its RPC port, so the Kafka listeners need not be reachable for other nodes.
	n.addListener(address{"REPLICATION", "", nextPort(port)}, address{"REPLICATION", own.host, nextPort(own.port)})
	n.addListener(address{"CONTROLLER", "", port}, address{"CONTROLLER", own.host, own.port})
	n.seeds = len(servers)
	maps.Copy(n.Settings, map[string]string{
		"node.id": id, "process.roles": "broker,controller", "inter.broker.listener.name": "REPLICATION", "controller.listener.names": "CONTROLLER",
		"controller.quorum.bootstrap.servers": strings.Join(servers, ","), "controller.quorum.auto.join.enable": "true",
	})
	return nil
}

func nextPort(port string) string {
	number, _ := strconv.Atoi(port) // takeAddresses has checked it.
	return strconv.Itoa(number + 1)
}

func (n *Node) setRegistry(flags flagValues) error {
	addresses, err := flags.takeAddresses("schema-registry-addr", registryPort)
	if len(addresses) == 0 {
		addresses = []address{{port: registryPort}}
	}
	for _, a := range addresses {
		if !slices.Contains(n.registryPorts, a.port) {
			n.registryPorts = append(n.registryPorts, a.port)
		}
	}
	n.Settings[config.RegistryListener] = ":" + n.registryPorts[0]
	return err
}

func (n *Node) setLogLevel(flags flagValues) error {
	switch level := flags.takeLast("default-log-level"); level {
	case "":
	case "trace":
		n.LogLevel = "debug"
	case "debug", "info", "warn", "error":
		n.LogLevel = level
	default:
		return fmt.Errorf("--default-log-level %s: use trace, debug, info, warn or error", level)
	}
	return nil
}

// setProperty applies the value of one --set. It returns a finding if that has no effect.
func (n *Node) setProperty(pair string) []config.Finding {
	name, value, _ := strings.Cut(pair, "=")
	value = strings.Trim(value, `"'`)
	switch setting, known := properties[strings.TrimPrefix(name, "redpanda.")]; {
	case setting != "":
		n.Settings[setting] = value
	case known:
	case !protectingProperty.MatchString(name) || strings.Contains(name, "cloud_storage") || strings.Contains(name, "_client."):
		return []config.Finding{{Name: name, Instead: "there is no such property"}}
	case value != "false" && value != "[]":
		return []config.Finding{{Name: name, Severity: config.Unsafe, Instead: noProtection}}
	}
	return nil
}
