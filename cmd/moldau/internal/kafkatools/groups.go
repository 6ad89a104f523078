package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
)

var groupOptions = []optionSpec{
	bootstrapServer,
	{name: "group", arity: argument, help: "The group; may be repeated."},
	{name: "topic", arity: argument, help: "TOPIC or TOPIC:PARTITION[,...]; may be repeated."},
	{name: "all-topics", help: "With --reset-offsets: all topics with committed offsets."},
	{name: "list", help: "List groups."},
	{name: "describe", help: "Show groups and their lag."},
	{name: "all-groups", help: "All groups."},
	{name: "delete", help: "Delete groups without members."},
	{name: "timeout", arity: argument, kind: long, help: "The timeout of a request in ms."},
	adminConfig,
	{name: "reset-offsets", help: "Change the committed offsets of a group without members."},
	{name: "delete-offsets", help: "Delete the committed offsets of a group for topics."},
	{name: "dry-run", help: "With --reset-offsets: only show the new offsets, the default."},
	{name: "execute", help: "With --reset-offsets: commit the new offsets."},
	{name: "export", help: "With --reset-offsets: print the new offsets as CSV."},
	{name: "to-offset", arity: argument, kind: long, help: "Use this offset."},
	{name: "from-file", arity: argument, help: "Use the offsets in a CSV file: TOPIC,PARTITION,OFFSET, or for several groups GROUP,TOPIC,PARTITION,OFFSET."},
	{name: "to-datetime", arity: argument, help: "Use the offsets at a time, YYYY-MM-DDThh:mm:ss.sss."},
	{name: "by-duration", arity: argument, help: "Use the offsets at this time before now, PnDTnHnMnS."},
	{name: "to-earliest", help: "Use the first offsets."},
	{name: "to-latest", help: "Use the end offsets."},
	{name: "to-current", help: "Keep the committed offsets."},
	{name: "shift-by", arity: argument, kind: long, help: "Add this number to the committed offsets."},
	{name: "members", help: "With --describe: the members."},
	{name: "verbose", help: "With --describe: more columns."},
	{name: "offsets", help: "With --describe: the offsets, which is the default."},
	{name: "state", arity: optional, help: "With --describe or --list: show the state. With --list STATE[,...]: only groups in these states."},
	{name: "type", arity: optional, help: "With --list: show the type. TYPE[,...]: only groups of these types."},
	{name: "validate-regex", arity: argument, help: "Check a regular expression."},
}

var groupActions = []string{"list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"}

var resetScenarios = []string{
	"to-offset", "to-datetime", "by-duration", "to-earliest", "to-latest", "to-current", "shift-by", "from-file",
}

// consumerGroupTool holds the state of one run of kafka-consumer-groups.
type consumerGroupTool struct {
	e  *Env
	o  *parsedOptions
	cl *client.Client
}

// runKafkaConsumerGroups implements kafka-consumer-groups. Like Kafka's tool, it exits with code 0
// even if a request fails.
func runKafkaConsumerGroups(ctx context.Context, e *Env, args []string) error {
	o, err := parseOptions(groupOptions, args)
	if err != nil {
		return err
	}
	t := &consumerGroupTool{e: e, o: o}
	if err := t.validateOptions(args); err != nil {
		return err
	}
	if o.has("validate-regex") {
		t.validateRegex()
		return nil
	}
	return t.reportFailure("consumer", t.run(ctx))
}

// reportFailure prints err as Kafka's group tools do, and returns the error that the tool must
// return. After a failed request it returns nil, so the tool exits with code 0. groupType, such as
// "share", appears in the message.
func (t *consumerGroupTool) reportFailure(groupType string, err error) error {
	e := t.e
	if isReported(err) {
		return err
	}
	f := toJavaException(err)
	if f.class == "java.lang.IllegalArgumentException" {
		return e.exitWithUsage(t.o.known, "%s", f.message)
	}
	message, trace := f.message, f.String()
	if _, ok := errors.AsType[*brokerError](err); ok {
		message, trace = f.String(), "java.util.concurrent.ExecutionException: "+f.String()
	}
	fmt.Fprintf(e.Out, "\nError: Executing %s group command failed due to %s\n", groupType, message)
	fmt.Fprintln(e.Err, trace)
	if t.o.has("from-file") { // Kafka's tool exits with 0, so a script would take the offsets for restored.
		return &exitError{1}
	}
	return nil
}

func (t *consumerGroupTool) validateRegex() {
	expr := t.o.stringValue("validate-regex")
	if _, err := regexp.Compile(expr); err != nil {
		fmt.Fprintf(t.e.Out, "The regular expression `%s` is invalid: %v.\n", expr, err)
		return
	}
	fmt.Fprintf(t.e.Out, "The regular expression `%s` is valid.\n", expr)
}

// validateOptions rejects invalid combinations of options. The checks run in the same order as in
// Kafka's tool.
func (t *consumerGroupTool) validateOptions(args []string) error {
	e, o := t.e, t.o
	var unavailable []string
	for _, r := range []struct {
		name string
		with []string // The option requires one of these other options.
	}{
		{"members", []string{"describe"}},
		{"offsets", []string{"describe"}},
		{"state", []string{"describe", "list"}},
		{"verbose", []string{"describe"}},
		{"type", []string{"list"}},
	} {
		if o.has(r.name) && o.countGivenOptions(r.with...) == 0 {
			unavailable = append(unavailable, r.name)
		}
	}
	if len(unavailable) > 0 && !o.has("help") && !o.has("version") {
		return newOptionException("UnavailableOptionException", "Option(s) [%s] are unavailable given other options on the command line",
			strings.Join(unavailable, ", "))
	}
	if err := e.handleHelpOrVersion(o, args, "This tool helps to list, describe, delete and manage the offsets of consumer groups."); err != nil {
		return err
	}
	if !o.has("validate-regex") {
		if err := e.checkRequiredOptions(o, "bootstrap-server"); err != nil {
			return err
		}
	}
	grouped := o.has("group") || o.has("all-groups")
	switch {
	case o.has("describe") && !grouped:
		return e.exitWithUsage(groupOptions, "Option [describe] takes one of these options: [group], [all-groups]")
	case o.has("describe") && o.countGivenOptions("members", "offsets", "state") > 1:
		return e.exitWithUsage(groupOptions, "Option [describe] takes at most one of these options: [members], [offsets], [state]")
	case o.has("describe") && o.stringValue("state") != "":
		return e.exitWithUsage(groupOptions, "Option [describe] does not take a value for [state]")
	case o.has("delete") && !grouped:
		return e.exitWithUsage(groupOptions, "Option [delete] takes one of these options: [group], [all-groups]")
	case o.has("delete") && o.has("topic"):
		return e.exitWithUsage(groupOptions, "The consumer does not support topic-specific offset deletion from a consumer group.")
	case o.has("delete-offsets") && (!o.has("group") || !o.has("topic")):
		return e.exitWithUsage(groupOptions, "Option [delete-offsets] takes the following options: [group], [topic]")
	}
	if err := t.validateResetOptions(); err != nil {
		return err
	}
	if o.countGivenOptions(groupActions...) != 1 {
		return e.exitWithUsage(groupOptions, "Command must include exactly one action: --%s", strings.Join(groupActions, ", --"))
	}
	return nil
}

func (t *consumerGroupTool) validateResetOptions() error {
	e, o := t.e, t.o
	if o.has("reset-offsets") {
		if o.has("dry-run") && o.has("execute") {
			return e.exitWithUsage(groupOptions, "Option [reset-offsets] only accepts one of [execute] and [dry-run]")
		}
		if !o.has("dry-run") && !o.has("execute") {
			fmt.Fprintln(e.Err, "WARN: No action will be performed as the --execute option is missing. "+
				"In version 5.0, this command will require either --dry-run or --execute to be specified. "+
				"You should add the --dry-run option explicitly if you are scripting this command and want to keep the current default behavior without prompting.")
		}
		if !o.has("group") && !o.has("all-groups") {
			return e.exitWithUsage(groupOptions, "Option [reset-offsets] takes one of these options: [group], [all-groups]")
		}
		for _, s := range resetScenarios {
			if err := e.checkExclusiveOptions(o, s, slices.DeleteFunc(slices.Clone(resetScenarios), func(other string) bool { return other == s })...); err != nil {
				return err
			}
		}
	}
	for _, r := range [][]string{{"group", "all-groups"}, {"group", "list"}, {"topic", "list", "describe"}} {
		if err := e.checkExclusiveOptions(o, r[0], r[1:]...); err != nil {
			return err
		}
	}
	return nil
}

func (t *consumerGroupTool) readConnectionOptions(ctx context.Context) (connectionConfig, error) {
	o := t.o
	if err := o.validateValues("bootstrap-server", "command-config", "timeout", "to-offset", "shift-by", "to-datetime", "by-duration", "from-file", "state", "type"); err != nil {
		return connectionConfig{}, err
	}
	c, err := t.e.adminConnection(ctx, o.stringValue("bootstrap-server"), o.stringValue("command-config"))
	if err == nil && (o.has("timeout") || c.settings["default.api.timeout.ms"] == "") {
		c.settings["default.api.timeout.ms"] = strconv.FormatInt(o.intValue("timeout", 30000), 10)
	}
	return c.forCall("listGroups"), err
}

func (t *consumerGroupTool) run(ctx context.Context) error {
	o := t.o
	connection, err := t.readConnectionOptions(ctx)
	if err != nil {
		return err
	}
	types, states, err := t.parseListFilters()
	if err != nil {
		return err
	}
	t.cl, err = t.e.connect(ctx, connection)
	if err != nil {
		if o.has("list") || o.has("all-groups") {
			return newKafkaException("java.util.concurrent.ExecutionException: org.apache.kafka.common.KafkaException: Failed to find brokers to send ListGroups")
		}
		return wrapBrokerError(err)
	}
	defer t.cl.Close()
	switch {
	case o.has("list"):
		return t.list(ctx, types, states)
	case o.has("describe"):
		return t.describe(ctx)
	case o.has("delete"):
		return t.delete(ctx)
	case o.has("delete-offsets"):
		return t.deleteOffsets(ctx)
	}
	return t.resetOffsets(ctx)
}

// parseListFilters parses the values of --state and --type.
func (t *consumerGroupTool) parseListFilters() (types, states []string, err error) {
	state, kind := t.o.stringValue("state"), t.o.stringValue("type")
	states, ok := parseNameList(state, groupStates)
	if !ok {
		return nil, nil, newIllegalArgumentException(fmt.Sprintf("Invalid state list '%s'. Valid states are: %s", state, strings.Join(groupStates, ", ")))
	}
	if types, ok = parseNameList(kind, groupTypes); !ok {
		return nil, nil, newIllegalArgumentException(fmt.Sprintf("Invalid types list '%s'. Valid types are: %s", strings.ToLower(kind), strings.Join(groupTypes, ", ")))
	}
	return types, states, nil
}

// parseNameList returns the items of a list with commas, spelled as in known. It fails for any other item.
func parseNameList(list string, known []string) (names []string, ok bool) {
	for item := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(known, func(name string) bool { return strings.EqualFold(name, strings.TrimSpace(item)) })
		if i < 0 {
			return nil, list == ""
		}
		names = append(names, known[i])
	}
	return names, true
}

var (
	groupStates = []string{"PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"}
	groupTypes  = []string{"Classic", "Consumer"}
)

// fetchGroupList returns the consumer groups. It includes groups without a protocol type, because
// such a group may be used only to commit offsets.
func (t *consumerGroupTool) fetchGroupList(ctx context.Context, types, states []string) ([]kadm.ListedGroup, error) {
	all, err := t.cl.ListGroupsByType(ctx, types, states...)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all.Sorted(), func(g kadm.ListedGroup) bool {
		return g.ProtocolType != "consumer" && g.ProtocolType != "" || g.GroupType != "" && !slices.Contains(groupTypes, formatGroupType(g.GroupType))
	}), nil
}

// formatGroupType formats the type of a group as Kafka's tools do.
func formatGroupType(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + strings.ToLower(s[1:])
}

func (t *consumerGroupTool) list(ctx context.Context, types, states []string) error {
	groups, err := t.fetchGroupList(ctx, types, states)
	if err != nil {
		return err
	}
	width := 15
	for _, g := range groups {
		width = max(width, len(g.Group))
	}
	line := func(group, kind, state string) {
		if !t.o.has("type") && !t.o.has("state") {
			if kind != "TYPE" {
				fmt.Fprintln(t.e.Out, group)
			}
			return
		}
		fmt.Fprintf(t.e.Out, "%-*s", width+10, group)
		if t.o.has("type") {
			fmt.Fprintf(t.e.Out, " %-20s", kind)
		}
		if t.o.has("state") {
			fmt.Fprintf(t.e.Out, " %-20s", state)
		}
		fmt.Fprintln(t.e.Out)
	}
	line("GROUP", "TYPE", "STATE")
	for _, g := range groups {
		line(g.Group, formatGroupType(g.GroupType), g.State)
	}
	return nil
}

// selectedGroups returns the groups given with --group, or all groups if --all-groups is set.
func (t *consumerGroupTool) selectedGroups(ctx context.Context) ([]string, error) {
	if !t.o.has("all-groups") {
		return slices.Compact(slices.Sorted(slices.Values(t.o.allValues("group")))), nil
	}
	groups, err := t.fetchGroupList(ctx, nil, nil)
	var names []string
	for _, g := range groups {
		names = append(names, g.Group)
	}
	return names, err
}

// printError prints an error as kafka-consumer-groups does: on standard output, after an empty
// line.
func (t *consumerGroupTool) printError(format string, args ...any) {
	fmt.Fprintf(t.e.Out, "\nError: "+format+"\n", args...)
}

func (t *consumerGroupTool) delete(ctx context.Context) error {
	names, err := t.selectedGroups(ctx)
	if err != nil {
		return err
	}
	return t.deleteGroupsAndPrintResults(ctx, "consumer", names, map[string]error{})
}

// deleteGroupsAndPrintResults deletes the named groups and prints the results. The failed map holds
// the groups that the caller has already rejected. Their errors are printed too.
func (t *consumerGroupTool) deleteGroupsAndPrintResults(ctx context.Context, groupType string, names []string, failed map[string]error) error {
	var resps kadm.DeleteGroupResponses
	if err := t.cl.RetryUntilCoordinatorReady(ctx, func() (err error) {
		if resps, err = t.cl.DeleteGroups(ctx, names...); err == nil && len(names) == 1 {
			err = resps[names[0]].Err
		}
		return err
	}); err != nil && len(resps) == 0 {
		return err
	}
	var done []string
	for _, name := range names {
		if r := resps[name]; r.Err != nil {
			failed[name] = r.Err
		} else {
			done = append(done, "'"+name+"'")
		}
	}
	if len(failed) == 0 {
		fmt.Fprintf(t.e.Out, "Deletion of requested %s groups (%s) was successful.\n", groupType, strings.Join(done, ", "))
		return nil
	}
	t.printError("Deletion of some %s groups failed:", groupType)
	for _, name := range slices.Sorted(maps.Keys(failed)) {
		fmt.Fprintf(t.e.Out, "* Group '%s' could not be deleted due to: %s\n", name, toJavaException(failed[name]).String())
	}
	if len(done) > 0 {
		fmt.Fprintf(t.e.Out, "\nThese %s groups were deleted successfully: %s\n", groupType, strings.Join(done, ", "))
	}
	return nil
}

// deleteOffsets deletes committed offsets of a group.
func (t *consumerGroupTool) deleteOffsets(ctx context.Context) error {
	if err := t.o.validateValues("group"); err != nil {
		return err
	}
	group := t.o.stringValue("group")
	outcome := map[client.TopicPartition]error{}
	partitions, err := t.resolvePartitionArgs(ctx, t.o.allValues("topic"), func(topic string, err error) error {
		outcome[client.TopicPartition{Topic: topic, Partition: -1}] = err
		return nil
	})
	if err != nil {
		return err
	}
	set := kadm.TopicsSet{}
	for _, p := range partitions {
		set.Add(p.Topic, p.Partition)
	}
	var resps kadm.DeleteOffsetsResponses
	top := t.cl.RetryUntilCoordinatorReady(ctx, func() (err error) {
		resps, err = t.cl.DeleteOffsets(ctx, group, set)
		return err
	})
	for _, p := range partitions {
		err := top
		if top == nil {
			err, _ = resps.Lookup(p.Topic, p.Partition)
		}
		outcome[p] = err
	}
	return t.printOffsetDeletionResults(group, outcome)
}

// printOffsetDeletionResults prints, for each partition, whether the group's committed offset was deleted.
func (t *consumerGroupTool) printOffsetDeletionResults(group string, outcome map[client.TopicPartition]error) error {
	var first error
	width := 15
	parts := slices.SortedFunc(maps.Keys(outcome), func(a, b client.TopicPartition) int {
		return strings.Compare(fmt.Sprint(a.Topic, a.Partition), fmt.Sprint(b.Topic, b.Partition))
	})
	for _, p := range parts {
		width = max(width, len(p.Topic))
		if p.Partition >= 0 && first == nil {
			first = outcome[p]
		}
	}
	switch {
	case first == nil:
		fmt.Fprintf(t.e.Out, "Request succeeded for deleting offsets from group %s.\n", group)
	case errors.Is(first, kerr.GroupIDNotFound), errors.Is(first, kerr.InvalidGroupID), errors.Is(first, kerr.NonEmptyGroup), errors.Is(first, kerr.GroupAuthorizationFailed):
		t.printError("%s", toJavaException(first).message)
	case errors.Is(first, kerr.GroupSubscribedToTopic), errors.Is(first, kerr.TopicAuthorizationFailed), errors.Is(first, kerr.UnknownTopicOrPartition):
		t.printError("Encountered some partition-level error, see the follow-up details.")
	default:
		t.printError("Encountered some unknown error: %v", first)
	}
	row := func(topic, partition, status string) {
		fmt.Fprintf(t.e.Out, "\n%-*s %-10s %-15s", width, topic, partition, status)
	}
	row("TOPIC", "PARTITION", "STATUS")
	for _, p := range parts {
		status, number := "Successful", "-"
		if err := outcome[p]; err != nil {
			status = "Error: " + toJavaException(err).String()
		}
		if p.Partition >= 0 {
			number = strconv.Itoa(int(p.Partition))
		}
		row(p.Topic, number, status)
	}
	fmt.Fprintln(t.e.Out)
	return nil
}
