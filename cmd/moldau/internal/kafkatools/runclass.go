package kafkatools

import (
	"context"
	"strings"
)

// toolClasses maps Java class names to tool names. The keys omit the Java package name, because Kafka
// has moved most of these classes between kafka.admin, kafka.tools and org.apache.kafka.tools.
var toolClasses = map[string]string{
	"AclCommand":                "kafka-acls",
	"BrokerApiVersionsCommand":  "kafka-broker-api-versions",
	"ClientMetricsCommand":      "kafka-client-metrics",
	"ClusterTool":               "kafka-cluster",
	"ConfigCommand":             "kafka-configs",
	"ConsoleConsumer":           "kafka-console-consumer",
	"ConsoleProducer":           "kafka-console-producer",
	"ConsoleShareConsumer":      "kafka-console-share-consumer",
	"ConsumerGroupCommand":      "kafka-consumer-groups",
	"DelegationTokenCommand":    "kafka-delegation-tokens",
	"DeleteRecordsCommand":      "kafka-delete-records",
	"FeatureCommand":            "kafka-features",
	"GetOffsetShell":            "kafka-get-offsets",
	"GroupsCommand":             "kafka-groups",
	"Kafka":                     "kafka-server-start",
	"LeaderElectionCommand":     "kafka-leader-election",
	"TransactionsCommand":       "kafka-transactions",
	"MetadataQuorumCommand":     "kafka-metadata-quorum",
	"ReassignPartitionsCommand": "kafka-reassign-partitions",
	"ShareGroupCommand":         "kafka-share-groups",
	"StorageTool":               "kafka-storage",
	"TopicCommand":              "kafka-topics",
}

// runKafkaRunClass reads the tools map, so it is registered in init to avoid an initialization cycle.
func init() { tools["kafka-run-class"] = runKafkaRunClass }

// runKafkaRunClass implements kafka-run-class. It runs the tool that corresponds to the given Java
// class name.
func runKafkaRunClass(ctx context.Context, e *Env, args []string) error {
	daemon, output := false, "kafka.out"
	for len(args) > 0 && strings.HasPrefix(args[0], "-") {
		switch {
		case args[0] == "-daemon":
			daemon = true
		case args[0] == "-name" && len(args) > 1:
			output, args = args[1]+".out", args[1:]
		case args[0] == "-loggc", strings.HasPrefix(args[0], "-D"), strings.HasPrefix(args[0], "-X"): // JVM options are ignored.
		default:
			return exitWithMessage(e, "kafka-run-class: %s is not supported by moldau's tools", args[0])
		}
		args = args[1:]
	}
	if len(args) == 0 {
		return e.exitWithOutput("USAGE: kafka-run-class [-daemon] [-name servicename] [-loggc] classname [opts]")
	}
	class := args[0]
	name, known := toolClasses[class[strings.LastIndex(class, ".")+1:]]
	if !known || !strings.HasPrefix(class, "kafka.") && !strings.HasPrefix(class, "org.apache.kafka.") {
		return exitWithMessage(e, "Error: Could not find or load main class %s\nmoldau has no Java classes; its kafka-run-class knows those of the tools that it has: moldau tool --help", class)
	}
	if daemon {
		return startDaemon(name, output, args[1:])
	}
	return tools[name](ctx, e, e.replaceZooKeeperOption(name, args[1:]))
}
