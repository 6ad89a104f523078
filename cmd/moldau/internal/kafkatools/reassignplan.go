package kafkatools

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator/placement"
)

// assignment has the replicas of partitions.
type assignment map[client.TopicPartition][]int32

func (a assignment) partitions() []client.TopicPartition {
	return slices.SortedFunc(maps.Keys(a), client.TopicPartition.Compare)
}

func (a assignment) topics() []string {
	return slices.Sorted(maps.Keys(client.GroupByTopic(a.partitions())))
}

func (a assignment) brokers() []int32 {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(a))...))))
}

// names returns the sorted names of the partitions, with commas between them.
func (a assignment) names() string {
	var names []string
	for _, p := range a.partitions() {
		names = append(names, p.String())
	}
	return strings.Join(names, ",")
}

// reassignFile is the format of the files that kafka-reassign-partitions reads and prints.
type reassignFile struct {
	Version    int                 `json:"version"`
	Partitions []reassignFileEntry `json:"partitions"`
	Topics     []reassignFileEntry `json:"topics,omitempty"`
}

type reassignFileEntry struct {
	Topic     string   `json:"topic"`
	Partition *int32   `json:"partition"`
	Replicas  []int32  `json:"replicas"`
	LogDirs   []string `json:"log_dirs"`
}

const anyDir = "any"

func newAdminCommandException(format string, args ...any) error {
	return &javaException{"org.apache.kafka.server.common.AdminCommandFailedException", fmt.Sprintf(format, args...)}
}

func newAdminOperationException(format string, args ...any) error {
	return &javaException{"org.apache.kafka.server.common.AdminOperationException", fmt.Sprintf(format, args...)}
}

func readReassignFile(path string) (reassignFile, error) {
	file := reassignFile{Version: 1}
	content, err := readJSONPlan(path)
	if err != nil {
		return file, err
	}
	if err := json.Unmarshal(content, &file); err != nil {
		return file, newAdminOperationException("The input string is not a valid JSON: %v", err)
	}
	if file.Version != 1 {
		return file, newAdminOperationException("Not supported version field value %d", file.Version)
	}
	return file, nil
}

// reassignPlan is the content of --reassignment-json-file.
type reassignPlan struct {
	targets assignment
	dirs    []replicaDir // Only for the replicas that name a directory. Sorted by broker and partition.
	twice   assignment   // The partitions that the file has more than once.
}

func readReassignPlan(path string) (*reassignPlan, error) {
	file, err := readReassignFile(path)
	if err != nil {
		return nil, err
	}
	plan := &reassignPlan{targets: assignment{}, twice: assignment{}}
	for _, entry := range file.Partitions {
		if entry.Topic == "" || entry.Partition == nil || entry.Replicas == nil {
			return nil, newAdminOperationException(`%s: each entry needs "topic", "partition" and "replicas"`, path)
		}
		p := client.TopicPartition{Topic: entry.Topic, Partition: *entry.Partition}
		if entry.LogDirs != nil && len(entry.LogDirs) != len(entry.Replicas) {
			return nil, newAdminCommandException("Size of replicas list [%s] is different from size of log dirs list [%s] for partition %s",
				strings.ReplaceAll(joinIDsWithCommas(entry.Replicas), ",", ", "), strings.Join(entry.LogDirs, ", "), p)
		}
		if plan.targets[p] != nil {
			plan.twice[p] = nil
		}
		plan.targets[p] = entry.Replicas
		for i, dir := range entry.LogDirs {
			if dir != anyDir {
				plan.dirs = append(plan.dirs, replicaDir{p, entry.Replicas[i], dir})
			}
		}
	}
	client.SortBy(plan.dirs, func(d replicaDir) string { return fmt.Sprintf("%10d%s %10d", d.broker, d.Topic, d.Partition) })
	return plan, nil
}

// check returns an error if the plan cannot be executed.
func (plan *reassignPlan) check() error {
	var repeats []string
	for _, p := range plan.targets.partitions() {
		if len(plan.targets[p]) == 0 {
			return newAdminCommandException("Partition replica list cannot be empty")
		}
		if ids := findDuplicates(plan.targets[p]); len(ids) > 0 {
			repeats = append(repeats, fmt.Sprintf("%s contains multiple entries for %s", p, joinIDsWithCommas(ids)))
		}
	}
	switch {
	case len(plan.targets) == 0:
		return newAdminCommandException("Partition reassignment list cannot be empty")
	case len(plan.twice) > 0:
		return newAdminCommandException("Partition reassignment contains duplicate topic partitions: %s", plan.twice.names())
	case len(repeats) > 0:
		return newAdminCommandException("Partition replica lists may not contain duplicate entries: %s", strings.Join(repeats, ". "))
	}
	return nil
}

func findDuplicates[T comparable](items []T) (duplicates []T) {
	seen := map[T]int{}
	for _, item := range items {
		if seen[item]++; seen[item] == 2 {
			duplicates = append(duplicates, item)
		}
	}
	return duplicates
}

// formatReassignFile writes a file for --reassignment-json-file. A replica that is not on the disks gets any directory.
func formatReassignFile(a assignment, disks map[int32]client.Disks) []byte {
	file := reassignFile{Version: 1, Partitions: []reassignFileEntry{}}
	for _, p := range a.partitions() {
		entry := reassignFileEntry{Topic: p.Topic, Partition: &p.Partition, Replicas: a[p]}
		for _, id := range a[p] {
			entry.LogDirs = append(entry.LogDirs, cmp.Or(disks[id].Replicas[p].Dir, anyDir))
		}
		file.Partitions = append(file.Partitions, entry)
	}
	text, _ := json.Marshal(file) // Numbers and strings cannot fail.
	return text
}

func (t *reassignTool) formatWithDirs(ctx context.Context, a assignment) []byte {
	disks, _ := t.cl.DescribeDisks(ctx, a.brokers(), a.partitions()) // A broker that is down has no known directories.
	return formatReassignFile(a, disks)
}

// generate proposes an assignment. Kafka's tool places all replicas anew at random. This one moves as few as it can.
func (t *reassignTool) generate(ctx context.Context) error {
	chosen, topics, err := t.readGenerateArgs()
	if err != nil {
		return err
	}
	live, now, err := t.readAssignment(ctx, topics)
	if err != nil {
		return err
	}
	if err := checkTopicsExist(now, topics); err != nil {
		return err
	}
	var cluster placement.Cluster
	goal, usable, withRack := placement.Goal{Balance: true, IgnoreRacks: true}, 0, 0
	for _, id := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(chosen, now.brokers())))) {
		rack, isLive := live[id]
		b := placement.Broker{ID: id, Up: isLive && slices.Contains(chosen, id)}
		if b.Up {
			usable++
		} else {
			goal.Leave = append(goal.Leave, id)
		}
		if b.Up && rack != nil && !t.o.has("disable-rack-aware") {
			b.Rack, withRack = *rack, withRack+1
		}
		cluster.Brokers = append(cluster.Brokers, b)
	}
	if withRack != 0 && withRack != usable {
		return newAdminOperationException("Not all brokers have rack information. Add --disable-rack-aware in command line to make replica assignment without rack information.")
	}
	for _, p := range now.partitions() {
		if len(now[p]) > usable {
			return &javaException{errorsPackage + "InvalidReplicationFactorException", fmt.Sprintf("The target replication factor of %d cannot be reached "+
				"because only %d broker(s) are registered or some brokers have all their log directories cordoned.", len(now[p]), usable)}
		}
		cluster.Partitions = append(cluster.Partitions, placement.Partition{Topic: p.Topic, Number: p.Partition, Replicas: now[p], ISR: now[p]})
	}
	proposed := maps.Clone(now)
	moves, _ := placement.Plan(cluster, goal) // With enough brokers and no disks, it refuses nothing.
	for _, m := range moves {
		proposed[client.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = m.To
	}
	fmt.Fprintf(t.Out, "Current partition replica assignment\n%s\n\nProposed partition reassignment configuration\n%s\n",
		t.formatWithDirs(ctx, now), formatReassignFile(proposed, nil))
	return nil
}

func (t *reassignTool) readGenerateArgs() (brokers []int32, topics []string, _ error) {
	file, err := readReassignFile(t.o.stringValue("topics-to-move-json-file"))
	if err != nil {
		return nil, nil, err
	}
	for text := range strings.SplitSeq(t.o.stringValue("broker-list"), ",") {
		id, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return nil, nil, &javaException{"java.lang.NumberFormatException", fmt.Sprintf("For input string: %q", text)}
		}
		brokers = append(brokers, int32(id))
	}
	if twice := findDuplicates(brokers); len(twice) > 0 {
		return nil, nil, newAdminCommandException("Broker list contains duplicate entries: [%s]", strings.ReplaceAll(joinIDsWithCommas(twice), ",", ", "))
	}
	for _, entry := range file.Topics {
		topics = append(topics, entry.Topic)
	}
	if twice := findDuplicates(topics); len(twice) > 0 {
		return nil, nil, newAdminCommandException("List of topics to reassign contains duplicate entries: [%s]", strings.Join(twice, ", "))
	}
	return brokers, topics, nil
}
