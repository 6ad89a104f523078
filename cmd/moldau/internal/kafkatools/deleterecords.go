package kafkatools

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/client"
)

var deleteRecordsOptions = []optionSpec{
	bootstrapServer,
	{name: "offset-json-file", arity: argument, help: "Required: delete the records before these offsets: {\"partitions\": [{\"topic\": \"t\", \"partition\": 0, \"offset\": 1}], \"version\": 1}."},
	adminConfig,
}

// offsetJSONFileContent is the content of --offset-json-file.
type offsetJSONFileContent struct {
	Version    *int `json:"version"`
	Partitions *[]struct {
		Topic     *string `json:"topic"`
		Partition *int32  `json:"partition"`
		Offset    *int64  `json:"offset"`
	} `json:"partitions"`
}

// runKafkaDeleteRecords implements kafka-delete-records.
func runKafkaDeleteRecords(ctx context.Context, e *Env, args []string) error {
	return e.exitWithExceptionMessage(parseArgsAndDeleteRecords(ctx, e, args))
}

func parseArgsAndDeleteRecords(ctx context.Context, e *Env, args []string) error {
	o, err := e.parseArgs(deleteRecordsOptions, args, "This tool helps to delete records of the given partitions down to the specified offset.")
	if err != nil {
		return err
	}
	if err := e.checkRequiredOptions(o, "bootstrap-server", "offset-json-file"); err != nil {
		return err
	}
	if err := o.validateValues("command-config", "bootstrap-server", "offset-json-file"); err != nil {
		return err
	}
	connection, err := e.adminConnection(ctx, o.stringValue("bootstrap-server"), o.stringValue("command-config"))
	if err != nil {
		return err
	}
	offsets, err := readOffsetJSONFile(o.stringValue("offset-json-file"))
	if err != nil {
		return err
	}
	fmt.Fprintln(e.Out, "Executing records delete operation")
	fmt.Fprintln(e.Out, "Records delete operation completed:")
	cl, err := e.connect(ctx, connection.forCall("deleteRecords"))
	if err != nil {
		return err
	}
	defer cl.Close()
	cl.AnnounceRecordDeletion(ctx, e.Err, offsets)
	resps, err := cl.DeleteRecords(ctx, offsets)
	if err != nil {
		return err
	}
	for _, r := range resps.Sorted() {
		p := client.TopicPartition{Topic: r.Topic, Partition: r.Partition}
		if r.Err != nil {
			fmt.Fprintf(e.Out, "partition: %s\terror: %s\n", p, toJavaException(r.Err).String())
		} else {
			fmt.Fprintf(e.Out, "partition: %s\tlow_watermark: %d\n", p, r.LowWatermark)
		}
	}
	return nil
}

// readOffsetJSONFile reads the file given with --offset-json-file. For each partition, it returns
// the offset before which records should be deleted.
func readOffsetJSONFile(file string) (kadm.Offsets, error) {
	content, err := readJSONPlan(file)
	if err != nil {
		return nil, err
	}
	var plan offsetJSONFileContent
	if err := json.Unmarshal(content, &plan); err != nil {
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			return nil, newAdminOperationException("%s: the field %q cannot be a JSON %s", file, wrong.Field, wrong.Value)
		}
		return nil, newAdminOperationException("The input string is not a valid JSON")
	}
	if plan.Version != nil && *plan.Version != 1 {
		return nil, newAdminOperationException("Not supported version field value %d", *plan.Version)
	}
	if plan.Partitions == nil {
		return nil, newAdminOperationException("Missing partitions field")
	}
	offsets := kadm.Offsets{}
	var twice []string
	for _, p := range *plan.Partitions {
		// With a default of 0, a misspelled "partition" would delete the records of partition 0.
		if p.Topic == nil || p.Partition == nil || p.Offset == nil {
			return nil, newAdminOperationException(`Each entry of "partitions" needs "topic", "partition" and "offset"`)
		}
		if _, ok := offsets.Lookup(*p.Topic, *p.Partition); ok {
			twice = append(twice, fmt.Sprintf("%s-%d", *p.Topic, *p.Partition))
		}
		offsets.AddOffset(*p.Topic, *p.Partition, *p.Offset, -1)
	}
	if len(twice) > 0 {
		slices.Sort(twice)
		return nil, newAdminCommandException("Offset json file contains duplicate topic partitions: %s", strings.Join(slices.Compact(twice), ","))
	}
	return offsets, nil
}
