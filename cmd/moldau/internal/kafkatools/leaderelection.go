package kafkatools

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
)

var electionOptions = []optionSpec{
	bootstrapServer,
	{name: "election-type", arity: argument, help: "Required: preferred makes the first replica the leader; unclean gives an offline partition a leader that may lack records."},
	{name: "all-topic-partitions", help: "Elect leaders for all partitions that need it."},
	{name: "topic", arity: argument, help: "Elect a leader for one partition of this topic."},
	{name: "partition", arity: argument, kind: integer, help: "The partition of --topic."},
	{name: "path-to-json-file", arity: argument, help: `Elect leaders for the partitions in this file: {"partitions": [{"topic": "t", "partition": 0}]}.`},
	{name: "admin.config", arity: argument, help: "The old name of --command-config."},
	adminConfig,
}

var electionTypes = map[string]kadm.ElectLeadersHow{"PREFERRED": kadm.ElectPreferredReplica, "UNCLEAN": kadm.ElectLiveReplica}

// runKafkaLeaderElection implements kafka-leader-election.
func runKafkaLeaderElection(ctx context.Context, e *Env, args []string) error {
	return e.exitWithExceptionMessage(parseArgsAndElectLeaders(ctx, e, args))
}

func parseArgsAndElectLeaders(ctx context.Context, e *Env, args []string) error {
	o, err := parseElectionArgs(e, args)
	if err != nil {
		return err
	}
	kind := strings.ToUpper(o.stringValue("election-type"))
	how, ok := electionTypes[kind]
	if !ok {
		return exitWithMessage(e, "Cannot parse argument '%s' of option election-type", o.stringValue("election-type"))
	}
	var partitions kadm.TopicsSet // Nil means all partitions.
	if o.has("topic") {
		partitions.Add(o.stringValue("topic"), int32(o.intValue("partition", 0)))
	} else if o.has("path-to-json-file") {
		if partitions, err = readElectionJSONFile(e, o.stringValue("path-to-json-file")); err != nil || len(partitions) == 0 {
			return err
		}
	}
	file := o.stringValue("command-config")
	if o.has("admin.config") {
		fmt.Fprintln(e.Out, "Option --admin.config has been deprecated and will be removed in a future version. Use --command-config instead.")
		file = o.stringValue("admin.config")
	}
	connection, err := e.adminConnection(ctx, o.stringValue("bootstrap-server"), file)
	if err != nil {
		return err
	}
	cl, err := e.connect(ctx, connection.forCall("electLeaders"))
	if err != nil {
		return err
	}
	defer cl.Close()
	results, err := cl.ElectLeaders(ctx, how, partitions)
	if err != nil {
		return err
	}
	return printElectionResults(e, kind, results)
}

// parseElectionArgs parses the command line and checks which options may be combined.
func parseElectionArgs(e *Env, args []string) (*parsedOptions, error) {
	o, err := e.parseArgs(electionOptions, args, "This tool attempts to elect a new leader for a set of topic partitions. "+
		"The type of elections supported are preferred replicas and unclean replicas.")
	if err != nil {
		return nil, err
	}
	switch missing := slices.DeleteFunc([]string{"bootstrap-server", "election-type"}, o.has); {
	case len(missing) > 0:
		return nil, exitWithMessage(e, "Missing required option(s): %s", strings.Join(missing, ", "))
	case o.countGivenOptions("topic", "all-topic-partitions", "path-to-json-file") != 1:
		return nil, exitWithMessage(e, "One and only one of the following options is required: topic, all-topic-partitions, path-to-json-file")
	case o.has("topic") && !o.has("partition"):
		return nil, exitWithMessage(e, "Missing required option(s): partition")
	case o.has("partition") && !o.has("topic"):
		return nil, exitWithMessage(e, "Option partition is only allowed if topic is used")
	}
	if err := e.checkExclusiveOptions(o, "admin.config", "command-config"); err != nil {
		return nil, err
	}
	return o, o.validateValues("election-type", "path-to-json-file", "topic", "partition", "admin.config", "command-config", "bootstrap-server")
}

// readElectionJSONFile reads the partitions that need a leader election from the file given with
// --path-to-json-file.
func readElectionJSONFile(e *Env, file string) (kadm.TopicsSet, error) {
	content, err := readJSONPlan(file)
	if exception, ok := errors.AsType[*javaException](err); ok {
		return nil, exitWithMessage(e, "%s", exception.String())
	} else if err != nil {
		return nil, exitWithMessage(e, "%v", err)
	}
	var plan struct {
		Partitions []struct {
			Topic     string `json:"topic"`
			Partition *int32 `json:"partition"`
		} `json:"partitions"`
	}
	if len(bytes.TrimSpace(content)) == 0 {
		return nil, exitWithMessage(e, "Replica election data is empty")
	}
	if err := json.Unmarshal(content, &plan); err != nil {
		return nil, exitWithMessage(e, "%s is not a valid JSON: %v", file, err)
	}
	if plan.Partitions == nil {
		return nil, exitWithMessage(e, `Replica election data is missing "partitions" field`)
	}
	var set kadm.TopicsSet
	for _, p := range plan.Partitions {
		if p.Topic == "" || p.Partition == nil {
			return nil, exitWithMessage(e, `%s: each entry needs "topic" and "partition"`, file)
		}
		if set.Lookup(p.Topic, *p.Partition) {
			return nil, exitWithMessage(e, "Replica election data contains duplicate partitions: [%s-%d]", p.Topic, *p.Partition)
		}
		set.Add(p.Topic, *p.Partition)
	}
	return set, nil
}

func printElectionResults(e *Env, kind string, results kadm.ElectLeadersResults) error {
	var elected, unchanged, failed []string
	for _, topic := range slices.Sorted(maps.Keys(results)) {
		for _, n := range slices.Sorted(maps.Keys(results[topic])) {
			r, name := results[topic][n], client.TopicPartition{Topic: topic, Partition: n}.String()
			switch known, refused := errors.AsType[*kerr.Error](r.Err); {
			case !refused:
				elected = append(elected, name)
			case known.Code == kerr.ElectionNotNeeded.Code:
				unchanged = append(unchanged, name)
			default:
				failed = append(failed, name+": "+exceptionForErrorCode(known, r.ErrMessage).String())
			}
		}
	}
	if len(elected) > 0 {
		fmt.Fprintf(e.Out, "Successfully completed leader election (%s) for partitions %s\n", kind, strings.Join(elected, ", "))
	}
	if len(unchanged) > 0 {
		fmt.Fprintf(e.Out, "Valid replica already elected for partitions %s\n", strings.Join(unchanged, ", "))
	}
	for _, line := range failed {
		fmt.Fprintf(e.Out, "Error completing leader election (%s) for partition: %s\n", kind, line)
	}
	if len(failed) > 0 {
		return exitWithMessage(e, "%d replica(s) could not be elected", len(failed))
	}
	return nil
}
