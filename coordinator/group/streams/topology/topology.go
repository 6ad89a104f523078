// Package topology checks the topology of a Kafka Streams application and derives its tasks and
// internal topics (KIP-1071). Its functions have no side effects.
//
// A topology consists of subtopologies. A subtopology reads source topics, which users create, and
// repartition topics, which other subtopologies write. A subtopology saves its state in changelog
// topics. It has one task for each partition of its largest input topic.
//
// Validate checks that a topology is well formed. BuildExecutionPlan (resolve.go) compares the
// topology with the existing topics.
package topology

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These limits on the size of a topology keep one heartbeat from blocking the coordinator for a long
// time. Apache Kafka has no such limits.
const (
	maxSubtopologies   = 1000
	maxTopicReferences = 20_000
	// MaxTasks is the largest number of active tasks in a group.
	MaxTasks = 100_000
)

type (
	// Topology is a topology as a client sends it.
	Topology = kmsg.StreamsGroupHeartbeatRequestTopology
	// Subtopology is a part of a topology. Subtopologies exchange data only through topics.
	Subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
	// CopartitionGroup lists the indexes of input topics that need the same number of partitions.
	CopartitionGroup = kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup
)

// Task is a unit of work of a subtopology. Task number N processes partition N of each input topic.
type Task struct {
	Subtopology string
	Partition   int32
}

// Compare orders tasks by subtopology, then by partition.
func (t Task) Compare(other Task) int {
	return cmp.Or(cmp.Compare(t.Subtopology, other.Subtopology), cmp.Compare(t.Partition, other.Partition))
}

// ValidationError reports that a topology is invalid and can never run. Its text is sent to the
// client.
type ValidationError string

// Error returns the message.
func (e ValidationError) Error() string { return string(e) }

func newValidationError(format string, args ...any) error {
	return ValidationError(fmt.Sprintf(format, args...))
}

// InputTopics returns the source and repartition topics that a subtopology reads.
func InputTopics(s Subtopology) []string {
	return slices.Concat(s.SourceTopics, TopicNames(s.RepartitionSourceTopics))
}

// TopicNames returns the names of the given topics.
func TopicNames(topics []kmsg.TopicInfo) (names []string) {
	for _, t := range topics {
		names = append(names, t.Topic)
	}
	return names
}

// RequiredTopics returns the sorted names of the topics that must exist before tasks are assigned.
func RequiredTopics(t *Topology) (names []string) {
	for _, s := range t.Subtopologies {
		names = append(append(names, InputTopics(s)...), TopicNames(s.StateChangelogTopics)...)
	}
	return sortAndDeduplicate(names)
}

func sortAndDeduplicate(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// Validate returns a ValidationError if a topology is malformed or too large.
func Validate(t *Topology) error {
	if t.Epoch < 0 {
		return newValidationError("Topology epoch must be non-negative.")
	}
	seen, references := make(map[string]bool), 0
	for _, s := range t.Subtopologies {
		if seen[s.SubtopologyID] {
			return newValidationError("Subtopology %s is defined twice.", s.SubtopologyID)
		}
		seen[s.SubtopologyID] = true
		references += len(s.SourceTopics) + len(s.RepartitionSourceTopics) + len(s.RepartitionSinkTopics) + len(s.StateChangelogTopics)
		for _, g := range s.CopartitionGroups {
			references += 1 + len(g.SourceTopics) + len(g.RepartitionSourceTopics)
		}
		if len(seen) > maxSubtopologies || references > maxTopicReferences {
			return newValidationError("The topology has more than %d subtopologies or %d references to topics. Split the application.",
				maxSubtopologies, maxTopicReferences)
		}
		if err := validateSubtopology(s); err != nil {
			return err
		}
	}
	return nil
}

func validateSubtopology(s Subtopology) error {
	for _, t := range s.StateChangelogTopics {
		if t.NumPartitions != 0 {
			return newValidationError("Changelog topic %s must have an undefined partition count, but it is set to %d.", t.Topic, t.NumPartitions)
		}
	}
	for _, t := range s.RepartitionSourceTopics {
		if t.NumPartitions < 0 {
			return newValidationError("Repartition topic %s has a negative partition count.", t.Topic)
		}
	}
	for _, g := range s.CopartitionGroups {
		if hasIndexOutOfRange(g.SourceTopics, len(s.SourceTopics)) || hasIndexOutOfRange(g.RepartitionSourceTopics, len(s.RepartitionSourceTopics)) {
			return newValidationError("A copartition group of subtopology %s refers to a topic that the subtopology does not read.", s.SubtopologyID)
		}
	}
	return nil
}

func hasIndexOutOfRange(indexes []int16, length int) bool {
	return slices.ContainsFunc(indexes, func(i int16) bool { return i < 0 || int(i) >= length })
}
