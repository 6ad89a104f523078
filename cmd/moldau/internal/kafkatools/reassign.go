package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/config"
)

var reassignOptions = []optionSpec{
	{name: "verify", help: "Tell whether the moves of --reassignment-json-file have ended. If no move is left in the cluster, remove the throttles."},
	{name: "generate", help: "Propose an assignment of --topics-to-move-json-file to --broker-list."},
	{name: "execute", help: "Start the moves of --reassignment-json-file."},
	{name: "cancel", help: "Cancel the moves of --reassignment-json-file, and remove the throttles."},
	{name: "list", help: "List the moves in progress."},
	{name: "bootstrap-server", arity: optional, help: bootstrapServer.help},
	adminConfig,
	{name: "reassignment-json-file", arity: argument, help: `{"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [1,2], "log_dirs": ["any","any"]}]}; log_dirs is optional.`},
	{name: "topics-to-move-json-file", arity: argument, help: `{"version": 1, "topics": [{"topic": "t"}]}`},
	{name: "broker-list", arity: argument, help: "The brokers that get the replicas, such as 1,2,3."},
	{name: "bootstrap-controller", arity: argument, refused: "use --bootstrap-server"},
	{name: "disable-rack-aware", help: "With --generate: ignore racks."},
	{name: "throttle", arity: argument, kind: long, help: "With --execute: the bytes per second between brokers. Only --verify and --cancel remove it."},
	{name: "replica-alter-log-dirs-throttle", arity: argument, kind: long, help: "With --execute: the bytes per second between the directories of a broker."},
	{name: "timeout", arity: argument, kind: long, help: "How many milliseconds to wait until moves between directories start. Default 10000."},
	{name: "additional", help: "With --execute: start although other moves are in progress. This can also change their throttle."},
	{name: "preserve-throttles", help: "With --verify or --cancel: leave the throttles alone."},
	{name: "disallow-replication-factor-change", help: "With --execute: refuse a move that changes the number of replicas."},
}

// reassignActions has the options that each action needs, and the others that it accepts.
var reassignActions = []struct {
	name               string
	required, optional []string
	run                func(*reassignTool, context.Context) error
}{
	{"generate", []string{"topics-to-move-json-file", "broker-list"}, []string{"disable-rack-aware"}, (*reassignTool).generate},
	{
		"execute",
		[]string{"reassignment-json-file"},
		[]string{"additional", "throttle", "replica-alter-log-dirs-throttle", "timeout", "disallow-replication-factor-change"},
		(*reassignTool).execute,
	},
	{"verify", []string{"reassignment-json-file"}, []string{"preserve-throttles"}, (*reassignTool).verify},
	{"cancel", []string{"reassignment-json-file"}, []string{"preserve-throttles", "timeout"}, (*reassignTool).cancel},
	{"list", nil, nil, (*reassignTool).list},
}

const dirThrottleRate = "replica.alter.log.dirs.io.max.bytes.per.second"

// reassignTool is one run of kafka-reassign-partitions.
type reassignTool struct {
	*Env

	o  *parsedOptions
	cl *client.Client
}

// runKafkaReassignPartitions implements kafka-reassign-partitions. Like Kafka's tool, it prints errors to
// standard output.
func runKafkaReassignPartitions(ctx context.Context, e *Env, args []string) error {
	t := &reassignTool{Env: e}
	action, err := t.parseArgs(args)
	if err != nil {
		return err
	}
	if err = t.o.validateValues(t.o.given...); err == nil {
		if t.cl, err = e.connectAdmin(ctx, t.o, "listPartitionReassignments"); err == nil {
			defer t.cl.Close()
			err = action(t, ctx)
		}
	}
	if isReported(err) {
		return err
	}
	return t.exitWithOutput("Error: %s\n%s\n", toJavaException(err).message, toJavaException(err).String())
}

func (t *reassignTool) parseArgs(args []string) (run func(*reassignTool, context.Context) error, err error) {
	if t.o, err = t.Env.parseArgs(reassignOptions, args, "This tool helps to move topic partitions between replicas."); err != nil {
		return nil, err
	}
	switch {
	case t.o.countGivenOptions("generate", "execute", "verify", "cancel", "list") != 1:
		return nil, t.exitWithUsage(reassignOptions, "Command must include exactly one action: --generate, --execute, --verify, --cancel, --list")
	case !t.o.has("bootstrap-server"):
		return nil, t.exitWithUsage(reassignOptions, "Please specify either --bootstrap-server or --bootstrap-controller")
	}
	for _, a := range reassignActions {
		if !t.o.has(a.name) {
			continue
		}
		if err := t.checkRequiredOptions(t.o, a.required...); err != nil {
			return nil, err
		}
		accepted := slices.Concat(a.required, a.optional, []string{a.name, "bootstrap-server", "command-config"})
		if i := slices.IndexFunc(t.o.given, func(name string) bool { return !slices.Contains(accepted, name) }); i >= 0 {
			return nil, t.exitWithUsage(reassignOptions, `Option "[%s]" can't be used with action "[%s]"`, t.o.given[i], a.name)
		}
		run = a.run
	}
	return run, nil
}

func (t *reassignTool) list(ctx context.Context) error {
	moves, err := t.cl.ListReassignments(ctx)
	if err != nil {
		return wrapInExecutionException(err)
	}
	if len(moves) == 0 {
		fmt.Fprintln(t.Out, "No partition reassignments found.")
		return nil
	}
	fmt.Fprintln(t.Out, "Current partition reassignments:")
	for _, m := range moves {
		line := fmt.Sprintf("%s: replicas: %s.", m.TopicPartition(), joinIDsWithCommas(m.Replicas))
		if len(m.Adding) > 0 {
			line += " adding: " + joinIDsWithCommas(m.Adding) + "."
		}
		if len(m.Removing) > 0 {
			line += " removing: " + joinIDsWithCommas(m.Removing) + "."
		}
		fmt.Fprintln(t.Out, line)
	}
	return nil
}

// readPlanAndMoves reads --reassignment-json-file, and the moves that are in progress in the whole cluster.
func (t *reassignTool) readPlanAndMoves(ctx context.Context) (plan *reassignPlan, running map[client.TopicPartition]client.Reassignment, err error) {
	if plan, err = readReassignPlan(t.o.stringValue("reassignment-json-file")); err != nil {
		return nil, nil, err
	}
	moves, err := t.cl.ListReassignments(ctx)
	if err != nil {
		return nil, nil, wrapInExecutionException(err)
	}
	running = map[client.TopicPartition]client.Reassignment{}
	for _, m := range moves {
		running[m.TopicPartition()] = m
	}
	return plan, running, nil
}

// readAssignment returns the live brokers, and the replicas of the topics that exist.
func (t *reassignTool) readAssignment(ctx context.Context, topics []string) (live map[int32]*string, now assignment, err error) {
	m, err := t.cl.ReadMetadata(ctx, client.AnyBroker, append([]string{}, topics...))
	if err != nil {
		return nil, nil, wrapInExecutionException(err)
	}
	live, now = map[int32]*string{}, assignment{}
	for _, b := range m.Brokers {
		live[b.NodeID] = b.Rack
	}
	for _, topic := range m.Topics {
		if topic.ErrorCode != 0 && topic.ErrorCode != kerr.UnknownTopicOrPartition.Code {
			return nil, nil, wrapInExecutionException(client.ErrorFromCode(topic.ErrorCode, nil))
		}
		for _, p := range topic.Partitions {
			now[client.TopicPartition{Topic: *topic.Topic, Partition: p.Partition}] = p.Replicas
		}
	}
	return live, now, nil
}

func newUnknownPartitionException(format string, args ...any) error {
	return wrapInExecutionException(exceptionForErrorCode(kerr.UnknownTopicOrPartition, fmt.Sprintf(format, args...)))
}

func checkTopicsExist(now assignment, topics []string) error {
	for _, topic := range topics {
		if now[client.TopicPartition{Topic: topic}] == nil {
			return newUnknownPartitionException("Topic %s not found.", topic)
		}
	}
	return nil
}

func (t *reassignTool) execute(ctx context.Context) error {
	plan, running, err := t.readPlanAndMoves(ctx)
	if err != nil {
		return err
	}
	if err := plan.check(); err != nil {
		return err
	}
	if len(running) > 0 && !t.o.has("additional") {
		return t.exitWithOutput("Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new " +
			"partition assignment in addition to the existing one. The --additional flag can also be used to change the throttle by resubmitting the current reassignment.")
	}
	before, err := t.readReplicasToChange(ctx, plan)
	if err != nil {
		return err
	}
	fmt.Fprintf(t.Out, "Current partition replica assignment\n\n%s\n\nSave this to use as the --reassignment-json-file option during rollback\n", t.formatWithDirs(ctx, before))
	if err := t.setThrottles(ctx, plan, before, running); err != nil {
		return wrapInExecutionException(err)
	}
	mayResize := !t.o.has("disallow-replication-factor-change")
	if !mayResize {
		if err := t.checkResizeCanBeRefused(ctx); err != nil {
			return err
		}
	}
	if refused, err := t.cl.Reassign(ctx, plan.targets, mayResize); err != nil || len(refused) > 0 {
		return t.failForPartitions("Error reassigning partition(s):", plan.targets, refused, err)
	}
	fmt.Fprintf(t.Out, "Successfully started partition reassignment%s for %s\n", plural(len(plan.targets)), plan.targets.names())
	return t.moveToDirs(ctx, plan.dirs)
}

// checkResizeCanBeRefused returns an error if the brokers would ignore --disallow-replication-factor-change.
func (t *reassignTool) checkResizeCanBeRefused(ctx context.Context) error {
	versions, err := t.cl.ApiVersions(ctx)
	for _, v := range versions {
		if highest, ok := v.KeyMaxVersion(int16(kmsg.AlterPartitionAssignments)); ok && highest < 1 {
			return exceptionForErrorCode(kerr.UnsupportedVersion, "The broker does not support --disallow-replication-factor-change.")
		}
	}
	return err
}

// readReplicasToChange returns the replicas that the partitions of a plan have now. It checks that the partitions
// and the brokers of the plan exist.
func (t *reassignTool) readReplicasToChange(ctx context.Context, plan *reassignPlan) (assignment, error) {
	live, now, err := t.readAssignment(ctx, plan.targets.topics())
	if err != nil {
		return nil, err
	}
	for _, id := range plan.targets.brokers() {
		if _, ok := live[id]; !ok {
			return nil, newAdminCommandException("Unknown broker id %d", id)
		}
	}
	if err := checkTopicsExist(now, plan.targets.topics()); err != nil {
		return nil, err
	}
	before, missing := assignment{}, assignment{}
	for p := range plan.targets {
		if before[p] = now[p]; now[p] == nil {
			missing[p] = nil
		}
	}
	if len(missing) > 0 {
		return nil, newUnknownPartitionException("Unable to find partition: %s", strings.ReplaceAll(missing.names(), ",", ", "))
	}
	return before, nil
}

// failForPartitions prints the errors of some partitions. An error of the whole request counts for each of them.
func (t *reassignTool) failForPartitions(heading string, asked assignment, refused map[client.TopicPartition]error, err error) error {
	lines := []string{heading}
	for _, p := range asked.partitions() {
		if err := cmp.Or(refused[p], err); err != nil {
			lines = append(lines, fmt.Sprintf("%s: %s", p, toJavaException(err).message))
		}
	}
	return t.exitWithOutput("%s", strings.Join(lines, "\n"))
}

// setThrottles throttles the moves of a plan, and those that are in progress.
func (t *reassignTool) setThrottles(ctx context.Context, plan *reassignPlan, before assignment, running map[client.TopicPartition]client.Reassignment) error {
	rate, dirRate := t.o.intValue("throttle", -1), t.o.intValue("replica-alter-log-dirs-throttle", -1)
	if rate >= 0 || dirRate >= 0 {
		fmt.Fprintln(t.Out, "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.")
	}
	if rate >= 0 {
		sources, targets := maps.Clone(before), maps.Clone(plan.targets)
		for p, m := range running {
			if sources[p] = m.From(); targets[p] == nil {
				targets[p] = m.Adding
			}
		}
		if err := t.cl.ChangeSettings(ctx, throttleSettings(sources, targets, rate)); err != nil {
			return err
		}
		fmt.Fprintf(t.Out, "The inter-broker throttle limit was set to %d B/s\n", rate)
	}
	if dirRate >= 0 {
		changes := client.SettingChanges{}
		for _, d := range plan.dirs {
			changes.Add(client.BrokerResource(d.broker), dirThrottleRate, new(strconv.FormatInt(dirRate, 10)))
		}
		if err := t.cl.ChangeSettings(ctx, changes); err != nil {
			return err
		}
		fmt.Fprintf(t.Out, "The replica-alter-dir throttle limit was set to %d B/s\n", dirRate)
	}
	return nil
}

// throttleSettings throttles the sources of each partition as leaders, and its new targets as followers.
func throttleSettings(sources, targets assignment, rate int64) client.SettingChanges {
	changes, lists := client.SettingChanges{}, map[string][2][]string{}
	for p := range sources {
		list := lists[p.Topic]
		for _, id := range slices.Concat(sources[p], targets[p]) {
			side := 0
			if !slices.Contains(sources[p], id) {
				side = 1
			}
			list[side] = append(list[side], fmt.Sprintf("%d:%d", p.Partition, id))
			for _, name := range config.ThrottleRates {
				changes.Add(client.BrokerResource(id), name, new(strconv.FormatInt(rate, 10)))
			}
		}
		lists[p.Topic] = list
	}
	for topic, list := range lists {
		for side, name := range config.ThrottleLists {
			changes.Add(client.TopicResource(topic), name, new(strings.Join(slices.Compact(slices.Sorted(slices.Values(list[side]))), ",")))
		}
	}
	return changes
}

func (t *reassignTool) verify(ctx context.Context) error {
	plan, running, err := t.readPlanAndMoves(ctx)
	if err != nil {
		return err
	}
	_, now, err := t.readAssignment(ctx, plan.targets.topics())
	if err != nil {
		return err
	}
	fmt.Fprintln(t.Out, "Status of partition reassignment:")
	for _, p := range plan.targets.partitions() {
		switch _, moves := running[p]; {
		case moves:
			fmt.Fprintf(t.Out, "Reassignment of partition %s is still in progress.\n", p)
		case slices.Equal(now[p], plan.targets[p]):
			fmt.Fprintf(t.Out, "Reassignment of partition %s is completed.\n", p)
		default:
			fmt.Fprintf(t.Out, "There is no active reassignment of partition %s, but replica set is %s rather than %s.\n",
				p, joinIDsWithCommas(now[p]), joinIDsWithCommas(plan.targets[p]))
		}
	}
	dirsDone, err := t.verifyDirs(ctx, plan.dirs)
	if err != nil || !dirsDone || len(running) > 0 {
		return err
	}
	return t.clearThrottles(ctx, plan)
}

func (t *reassignTool) cancel(ctx context.Context) error {
	plan, running, err := t.readPlanAndMoves(ctx)
	if err != nil {
		return err
	}
	active := assignment{}
	for p := range plan.targets {
		if _, ok := running[p]; ok {
			active[p] = nil
		}
	}
	switch refused, err := t.cl.Reassign(ctx, active, true); {
	case err != nil || len(refused) > 0:
		return t.failForPartitions("Error cancelling partition reassignment"+plural(len(refused))+" for:", active, refused, err)
	case len(active) > 0:
		fmt.Fprintf(t.Out, "Successfully cancelled partition reassignment%s for: %s\n", plural(len(active)), active.names())
	default:
		fmt.Fprintln(t.Out, "None of the specified partition reassignments are active.")
	}
	if err := t.cancelDirs(ctx, plan.dirs); err != nil {
		return err
	}
	return t.clearThrottles(ctx, plan)
}

// clearThrottles deletes the rates of all brokers, because the plan does not name the sources of its moves.
func (t *reassignTool) clearThrottles(ctx context.Context, plan *reassignPlan) error {
	if t.o.has("preserve-throttles") {
		return nil
	}
	live, _, err := t.readAssignment(ctx, nil)
	if err != nil {
		return err
	}
	brokers := slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(plan.targets.brokers(), maps.Keys(live)))))
	rates, lists := client.SettingChanges{}, client.SettingChanges{}
	for _, id := range brokers {
		rates[client.BrokerResource(id)] = map[string]*string{config.ThrottleRates[0]: nil, config.ThrottleRates[1]: nil, dirThrottleRate: nil}
	}
	topics := sortLikeJavaHashMap(plan.targets.topics(), func(topic string) string { return topic })
	for _, topic := range topics {
		lists[client.TopicResource(topic)] = map[string]*string{config.ThrottleLists[0]: nil, config.ThrottleLists[1]: nil}
	}
	fmt.Fprintf(t.Out, "Clearing broker-level throttles on broker%s %s\n", plural(len(brokers)), joinIDsWithCommas(brokers))
	if err = t.cl.ChangeSettings(ctx, rates); err == nil {
		fmt.Fprintf(t.Out, "Clearing topic-level throttles on topic%s %s\n", plural(len(topics)), strings.Join(topics, ","))
		err = t.cl.ChangeSettings(ctx, lists)
	}
	return wrapInExecutionException(err)
}

func plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}
