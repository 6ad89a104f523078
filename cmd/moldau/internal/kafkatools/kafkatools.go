// Package kafkatools implements Kafka's command-line tools without a JVM. For example, if the moldau
// binary is started under the name kafka-topics, it has the same flags, output and exit codes as
// Kafka's kafka-topics.
//
// There is one file per tool. A tool parses its flags, queries the cluster through package client,
// and prints the result. Flag parsing imitates the Java libraries joptsimple (options.go) and
// argparse4j (subcommands.go). Where Kafka's tool prints a Java stack trace, this package prints only
// the first line of the trace (failure.go). Start reading at topics.go.
//
// The tests in the integration module run both Kafka's tools and these tools against the same brokers
// and compare the output. docs/reference/kafka-tools.md lists the missing features.
//
// Moldau's own commands are in package cli.
package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Env is the environment of a tool: its standard streams and a function that runs a broker.
type Env struct {
	In       io.Reader
	Out, Err io.Writer
	// Login has the client settings of a profile. The settings of the command line override them. It may be nil.
	Login map[string]string
	// Serve runs a broker until ctx is done. configFile is the path of a server.properties file. The
	// overrides take precedence over the settings in that file.
	Serve func(ctx context.Context, configFile string, overrides map[string]string) error

	// viaZooKeeper is true if the value of --bootstrap-server was given as the address of ZooKeeper.
	viaZooKeeper bool
}

// toolMainFunc runs one of Kafka's tools. Run turns its error into the exit code.
type toolMainFunc func(ctx context.Context, e *Env, args []string) error

// tools holds all tools by their names in Kafka's distribution.
var tools = map[string]toolMainFunc{
	"cub":                       runConfluentCubTool,
	"curl":                      runCurl,
	"dub":                       runConfluentUbTool,
	"kafka-acls":                runKafkaACLs,
	"kafka-broker-api-versions": runKafkaBrokerAPIVersions,
	"kafka-client-metrics":      runKafkaClientMetrics,
	"kafka-cluster":             runKafkaCluster,
	"kafka-configs":             runKafkaConfigs,
	"kafka-console-consumer":    runKafkaConsoleConsumer,
	"kafka-console-producer":    runKafkaConsoleProducer,
	"kafka-consumer-groups":     runKafkaConsumerGroups,
	"kafka-delegation-tokens":   runKafkaDelegationTokens,
	"kafka-delete-records":      runKafkaDeleteRecords,
	"kafka-leader-election":     runKafkaLeaderElection,
	"kafka-metadata-quorum":     runKafkaMetadataQuorum,
	"kafka-features":            runKafkaFeatures,
	"kafka-get-offsets":         runKafkaGetOffsets,
	"kafka-reassign-partitions": runKafkaReassignPartitions,
	"kafka-server-start":        runKafkaServerStart,
	"kafka-server-stop":         runKafkaServerStop,
	"kafka-storage":             runKafkaStorage,
	"kafka-topics":              runKafkaTopics,
	"kafka-transactions":        runKafkaTransactions,
	"nc":                        runNetcat,
	"ub":                        runConfluentUbTool,
	"zookeeper-server-start":    runZooKeeperStartStub,
	"zookeeper-server-stop":     runZooKeeperStopStub,

	"kafka-console-share-consumer": runKafkaConsoleShareConsumer,
	"kafka-groups":                 runKafkaGroups,
	"kafka-share-groups":           runKafkaShareGroups,
}

// ToolNames returns the names of all tools, sorted.
func ToolNames() []string { return slices.Sorted(maps.Keys(tools)) }

// ToolNameFromPath returns the name of the Kafka tool that a program path refers to, or "" if there
// is none. For example, kafka-topics, kafka-topics.sh and /opt/kafka/bin/kafka-topics.sh all refer
// to the same tool.
func ToolNameFromPath(program string) string {
	name := strings.TrimSuffix(strings.TrimSuffix(filepath.Base(program), ".exe"), ".sh")
	if _, ok := tools[name]; ok {
		return name
	}
	return ""
}

// Run runs a tool and returns its exit code.
func Run(ctx context.Context, e *Env, name string, args []string) int {
	run, ok := tools[name]
	if !ok {
		fmt.Fprintf(e.Err, "moldau: no tool is called %q\n", name)
		return 1
	}
	err := run(ctx, e, e.replaceZooKeeperOption(name, args))
	if err == nil {
		return 0
	}
	if x, ok := errors.AsType[*exitError](err); ok {
		return x.code
	}
	if _, ok := errors.AsType[*unsupportedOptionError](err); ok {
		fmt.Fprintln(e.Err, err)
		return 1
	}
	// Imitate the JVM, which prints an uncaught exception and exits with code 1.
	fmt.Fprintln(e.Err, `Exception in thread "main"`, toJavaException(err).String())
	return 1
}

// exitError ends a tool with an exit code. The tool has already printed the reason.
type exitError struct{ code int }

func (x *exitError) Error() string { return fmt.Sprintf("exit code %d", x.code) }

// isReported reports whether nothing remains to be printed about err.
func isReported(err error) bool {
	_, ok := errors.AsType[*exitError](err)
	return ok || err == nil
}

// exitWithMessage prints a message and makes the tool exit with code 1.
func exitWithMessage(e *Env, format string, args ...any) error {
	fmt.Fprintf(e.Err, format+"\n", args...)
	return &exitError{1}
}

// exitWithOutput is exitWithMessage for the messages that Kafka's tools print to standard output.
func (e *Env) exitWithOutput(format string, args ...any) error {
	fmt.Fprintf(e.Out, format+"\n", args...)
	return &exitError{1}
}

// exitWithExceptionMessage is exitWithMessage for an error that may be nil or already reported.
func (e *Env) exitWithExceptionMessage(err error) error {
	if isReported(err) {
		return err
	}
	return exitWithMessage(e, "%s", toJavaException(err).message)
}

// printLogLine writes a line to standard error in the log layout of Kafka's tools.
func (e *Env) printLogLine(level, class, message string) {
	fmt.Fprintf(e.Err, "[%s] %s %s (%s)\n", time.Now().Format("2006-01-02 15:04:05,000"), level, message, class)
}
