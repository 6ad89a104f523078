package kafkatools

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/pattern"
)

// resolvePartitionArgs converts arguments of the form TOPIC or TOPIC:PARTITION[,...] to a list of
// partitions. For the form TOPIC, it asks the broker for the topic's partitions. If the broker
// returns an error for a topic, it calls the missing callback.
func (t *consumerGroupTool) resolvePartitionArgs(ctx context.Context, args []string, missing func(topic string, err error) error) ([]client.TopicPartition, error) {
	var out []client.TopicPartition
	var whole []string
	for _, arg := range args {
		if !strings.Contains(arg, ":") {
			whole = append(whole, arg)
			continue
		}
		parts := strings.Split(arg, ":")
		if len(parts) != 2 {
			return nil, newIllegalArgumentException("Invalid topic arg '" + arg + "', expected topic name and partitions")
		}
		for number := range strings.SplitSeq(parts[1], ",") {
			p, err := strconv.ParseInt(number, 10, 32)
			if err != nil {
				return nil, newIllegalArgumentException("Invalid partition '" + number + "' specified in topic arg '" + arg + "''")
			}
			out = append(out, client.TopicPartition{Topic: parts[0], Partition: int32(p)})
		}
	}
	if len(whole) == 0 {
		return out, nil
	}
	topics, err := t.cl.ListTopicsWithInternal(ctx, whole...)
	if err != nil {
		return nil, err
	}
	for _, d := range topics.Sorted() {
		if d.Err != nil {
			if err := missing(d.Topic, d.Err); err != nil {
				return nil, err
			}
		}
		for _, p := range d.Partitions.Sorted() {
			out = append(out, client.TopicPartition{Topic: d.Topic, Partition: p.Partition})
		}
	}
	return out, nil
}

// offsetResetPlan holds the offsets to which a consumer group will be reset.
type offsetResetPlan struct {
	group string
	to    map[client.TopicPartition]int64
}

func (t *consumerGroupTool) resetOffsets(ctx context.Context) error {
	names, err := t.selectedGroups(ctx)
	if err != nil {
		return err
	}
	var moves []offsetResetPlan
	for _, name := range names {
		m := offsetResetPlan{group: name}
		switch state, err := t.fetchGroupState(ctx, name); {
		case err != nil:
			return err
		case state != "Empty" && state != "Dead":
			t.printError("Assignments can only be reset if the group '%s' is inactive, but the current state is %s.", name, state)
		default:
			if m.to, err = t.computeResetOffsets(ctx, name, t.cl.CommittedOffsets); err != nil {
				return err
			}
			if t.o.has("execute") && !t.o.has("dry-run") {
				if err := t.cl.AlterCommittedOffsets(ctx, name, m.to); err != nil {
					return err
				}
			}
		}
		moves = append(moves, m)
	}
	if t.o.has("export") {
		return t.exportOffsetsAsCSV(moves)
	}
	t.printNewOffsets(moves)
	return nil
}

// fetchGroupState returns the state of a group. A group that does not exist counts as dead.
func (t *consumerGroupTool) fetchGroupState(ctx context.Context, name string) (string, error) {
	groups, err := t.fetchGroupDescriptions(ctx, []string{name})
	if errors.Is(err, kerr.GroupIDNotFound) {
		return "Dead", nil
	} else if err != nil {
		return "", err
	}
	return groups[0].State, nil
}

// sortedPartitions returns the keys of m, sorted by topic and partition number. This differs from
// Kafka's tool, which prints partitions in hash map order.
func sortedPartitions(m map[client.TopicPartition]int64) []client.TopicPartition {
	return slices.SortedFunc(maps.Keys(m), client.TopicPartition.Compare)
}

func (t *consumerGroupTool) printNewOffsets(moves []offsetResetPlan) {
	if len(moves) == 0 {
		fmt.Fprintln(t.e.Out)
		return
	}
	var rows [][]any
	for _, m := range moves {
		for _, p := range sortedPartitions(m.to) {
			rows = append(rows, []any{m.group, p.Topic, p.Partition, m.to[p]})
		}
	}
	t.printTable(rows, "GROUP", "TOPIC", "PARTITION", "NEW-OFFSET")
}

// exportOffsetsAsCSV prints the offsets in the CSV format that the --from-file option reads.
func (t *consumerGroupTool) exportOffsetsAsCSV(moves []offsetResetPlan) error {
	w := csv.NewWriter(t.e.Out)
	for _, m := range moves {
		for _, p := range sortedPartitions(m.to) {
			record := []string{p.Topic, strconv.Itoa(int(p.Partition)), strconv.FormatInt(m.to[p], 10)}
			if len(t.o.allValues("group")) != 1 {
				record = append([]string{m.group}, record...)
			}
			if err := w.Write(record); err != nil {
				return err
			}
		}
	}
	w.Flush()
	fmt.Fprintln(t.e.Out)
	return w.Error()
}

// computeResetOffsets returns the offsets that a group should be reset to, and prints Kafka's warnings
// about targets outside the log.
func (t *consumerGroupTool) computeResetOffsets(ctx context.Context, group string,
	fetchCurrent func(ctx context.Context, group string) (map[client.TopicPartition]int64, error),
) (offsets map[client.TopicPartition]int64, err error) {
	var current map[client.TopicPartition]int64
	if t.o.countGivenOptions("all-topics", "shift-by", "to-current") > 0 {
		if current, err = fetchCurrent(ctx, group); err != nil {
			return nil, err
		}
	}
	partitions, err := t.selectedPartitions(ctx, current)
	if err != nil {
		return nil, err
	}
	if err := t.checkPartitionsExist(ctx, partitions); err != nil {
		return nil, err
	}
	targets, err := t.resetTargets(group, partitions, current)
	if err != nil {
		return nil, err
	}
	plan, err := t.cl.PlanOffsetReset(ctx, targets, current)
	warn := func(r client.PartitionOffsetReset, where string) {
		t.e.printLogLine("WARN", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", fmt.Sprintf(
			"New offset (%d) is %s offset for topic partition %s. Value will be set to %d.", targets[r.Partition].Value, where, r.Partition, r.To))
	}
	offsets = map[client.TopicPartition]int64{}
	for _, r := range plan {
		offsets[r.Partition] = r.To
		switch target := targets[r.Partition]; {
		case r.AfterLast:
			fmt.Fprintf(t.e.Out, "\nWarn: Partition %d from topic %s is empty. Falling back to latest known offset.\n", r.Partition.Partition, r.Partition.Topic)
		case target.Kind == client.ToOffset && target.Value > r.To:
			warn(r, "higher than latest")
		case target.Kind == client.ToOffset && target.Value < r.To:
			warn(r, "lower than earliest")
		}
	}
	return offsets, wrapBrokerError(err)
}

// resetTargets returns the target that the options give to each partition.
func (t *consumerGroupTool) resetTargets(group string, partitions []client.TopicPartition, current map[client.TopicPartition]int64,
) (map[client.TopicPartition]client.ResetTarget, error) {
	var target client.ResetTarget
	switch o := t.o; {
	case o.has("from-file"):
		return t.readOffsetsFile(group)
	case o.has("to-offset"), o.has("shift-by"):
		target = client.ResetTarget{Kind: client.ToOffset, Value: o.intValue("to-offset", 0)}
	case o.has("to-earliest"):
		target.Kind = client.ToStart
	case o.has("to-latest"):
		target.Kind = client.ToEnd
	case o.has("to-current"):
		target.Kind = client.ToCurrent
	case o.has("to-datetime"):
		at, err := parseDateTime(o.stringValue("to-datetime"))
		if err != nil {
			return nil, err
		}
		target = client.ResetTarget{Kind: client.ToTime, Value: at.UnixMilli()}
	case o.has("by-duration"):
		ago, err := parseDuration(o.stringValue("by-duration"))
		if err != nil {
			return nil, err
		}
		target = client.ResetTarget{Kind: client.ToTime, Value: time.Now().Add(-ago).UnixMilli()}
	default:
		return nil, t.e.exitWithUsage(groupOptions, "Option '[reset-offsets]' requires one of the following scenarios: [[%s]]", strings.Join(resetScenarios, "], ["))
	}
	targets := map[client.TopicPartition]client.ResetTarget{}
	for _, p := range partitions {
		if t.o.has("shift-by") { // Unlike client.ShiftBy, Kafka's tool never counts from the start of the log.
			from, ok := current[p]
			if !ok {
				return nil, newIllegalArgumentException(fmt.Sprintf("Cannot shift offset for partition %s since there is no current committed offset", p))
			}
			target.Value = from + t.o.intValue("shift-by", 0)
		}
		targets[p] = target
	}
	return targets, nil
}

// selectedPartitions returns the partitions that the options select.
func (t *consumerGroupTool) selectedPartitions(ctx context.Context, current map[client.TopicPartition]int64) ([]client.TopicPartition, error) {
	switch {
	case t.o.has("all-topics"):
		return sortedPartitions(current), nil
	case t.o.has("topic"):
		return t.resolvePartitionArgs(ctx, t.o.allValues("topic"), func(_ string, err error) error { return err })
	case t.o.has("from-file"):
		return nil, nil
	}
	return nil, t.e.exitWithUsage(groupOptions, "One of the reset scopes should be defined: --all-topics, --topic.")
}

// checkPartitionsExist returns an error if a partition does not exist.
func (t *consumerGroupTool) checkPartitionsExist(ctx context.Context, partitions []client.TopicPartition) error {
	if len(partitions) == 0 {
		return nil
	}
	topics, err := t.cl.ListTopicsWithInternal(ctx, slices.Collect(maps.Keys(client.GroupByTopic(partitions)))...)
	if err != nil {
		return err
	}
	var missing []string
	for _, p := range partitions {
		if _, ok := topics[p.Topic].Partitions[p.Partition]; !ok {
			missing = append(missing, p.String())
		}
	}
	if len(missing) > 0 {
		return exceptionForErrorCode(kerr.UnknownTopicOrPartition, `The partitions "`+strings.Join(missing, ",")+`" do not exist`)
	}
	return nil
}

// readOffsetsFile reads one group's target offsets from the CSV file given with --from-file.
func (t *consumerGroupTool) readOffsetsFile(group string) (map[client.TopicPartition]client.ResetTarget, error) {
	plan, err := readOffsetsPlan(t.o.stringValue("from-file"))
	if err != nil {
		return nil, err
	}
	out := map[client.TopicPartition]client.ResetTarget{}
	maps.Copy(out, plan[""])
	maps.Copy(out, plan[group])
	if len(out) == 0 {
		t.printError("No reset plan for group %s found.", group)
	}
	return out, nil
}

// parseDateTime parses a time in the formats of Kafka's tools. The default zone is UTC.
func parseDateTime(s string) (time.Time, error) {
	for _, layout := range []string{"2006-01-02T15:04:05.000", "2006-01-02T15:04:05.000Z07:00", "2006-01-02T15:04:05.000Z0700", "2006-01-02T15:04:05.000Z07"} {
		if at, err := time.Parse(layout, s); err == nil {
			return at, nil
		}
	}
	return time.Time{}, &javaException{"java.text.ParseException", fmt.Sprintf("Unparseable date: %q", s)}
}

var duration = pattern.CompileOnUse(`^([-+]?)P(?:([-+]?[0-9]+)D)?(?:T(?:([-+]?[0-9]+)H)?(?:([-+]?[0-9]+)M)?(?:([-+]?[0-9]+(?:\.[0-9]{0,9})?)S)?)?$`)

// parseDuration parses a duration in Java's format, for example P1DT2H3M4.5S.
func parseDuration(s string) (time.Duration, error) {
	m := duration().FindStringSubmatch(strings.ToUpper(s))
	if m == nil || m[2]+m[3]+m[4]+m[5] == "" {
		return 0, &javaException{"java.time.format.DateTimeParseException", "Text cannot be parsed to a Duration"}
	}
	var sum time.Duration
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		if m[i+2] == "" {
			continue
		}
		n, err := strconv.ParseFloat(m[i+2], 64)
		if err != nil {
			return 0, err
		}
		sum += time.Duration(n * float64(unit))
	}
	if m[1] == "-" {
		sum = -sum
	}
	return sum, nil
}
