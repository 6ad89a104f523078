package explain

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/internal/units"
)

// This file tells where the records of a test have gone. Many mistakes cause no error, such as two services that share
// a group. A broker cannot tell them from what an application intends, so they get no hint. The text only states facts.

// Topic is the state of a topic at the end of a test.
type Topic struct {
	Name       string
	Partitions int
	Records    []Record // Sorted by partition and offset.
	// IsTooLarge means that the topic has too many records to read them, so that Records is empty.
	IsTooLarge bool
	// Committed has the committed offsets of the groups that use the topic, by group and partition.
	Committed map[string]map[int32]int64
}

// Record is the position and the key of a record. The key is only compared, and never printed.
type Record struct {
	Partition int32
	Offset    int64
	Key       []byte // Nil for a record without a key.
}

// describeTopics says for each topic how many records it has, who has received them, and what the groups have committed.
// events must be complete. It returns "" if there are no topics.
func describeTopics(topics []Topic, events []activity.Event) string {
	if len(topics) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("Where the records are:\n")
	for _, t := range topics {
		use := summarizeUse(t.Name, events)
		size := units.Count(len(t.Records), "record")
		if t.IsTooLarge {
			size = "many records"
		}
		fmt.Fprintf(&b, "  topic %q has %s in %s.\n", t.Name, size, units.Count(t.Partitions, "partition"))
		sentences := []string{t.describeEmptiness(use, events), t.describeKeys(use), t.describeReaders(use)}
		for _, group := range slices.Sorted(maps.Keys(use.groups)) {
			sentences = append(sentences, describeSharing(group, events), t.describeCommits(group))
		}
		for _, sentence := range sentences {
			if sentence != "" {
				fmt.Fprintf(&b, "    %s\n", sentence)
			}
		}
	}
	return b.String()
}

// topicUse sums up the requests about one topic.
type topicUse struct {
	isNamed, hasProducer bool
	groups               map[string]bool
	readers              map[string]bool       // The quoted ids of the clients that have received records.
	received             activity.PartitionSet // The partitions from which they have received records.
}

func summarizeUse(topic string, events []activity.Event) topicUse {
	use := topicUse{groups: map[string]bool{}, readers: map[string]bool{}}
	for _, e := range events {
		if e.Topic != topic {
			continue
		}
		use.isNamed, use.hasProducer = true, use.hasProducer || e.API == "Produce"
		if e.Group != "" {
			use.groups[e.Group] = true
		}
		if (e.API == "Fetch" || e.API == "ShareFetch") && e.Bytes > 0 {
			use.readers[strconv.Quote(e.ClientID)] = true
			use.received |= e.PartitionsWithRecords
		}
	}
	return use
}

func (t Topic) describeEmptiness(use topicUse, events []activity.Event) string {
	switch {
	case len(t.Records) > 0 || t.IsTooLarge || use.hasProducer:
		return ""
	case use.isNamed && !slices.ContainsFunc(events, func(e activity.Event) bool { return e.API == "Produce" || e.IsFailure() }):
		return "No client has written a record. A producer sends in the background, so it loses its records if it is closed without a flush."
	}
	return "No client has written to it."
}

// describeKeys names what keeps related records from having an order.
func (t Topic) describeKeys(use topicUse) string {
	const order = "Kafka keeps the order only within a partition."
	if !use.hasProducer {
		return ""
	}
	withoutKey, partitionsWithoutKey, partitionOfKey := 0, map[int32]bool{}, map[string]int32{}
	for _, r := range t.Records {
		if r.Key == nil {
			withoutKey, partitionsWithoutKey[r.Partition] = withoutKey+1, true
		} else if other, ok := partitionOfKey[string(r.Key)]; ok && other != r.Partition {
			return fmt.Sprintf("Partitions %d and %d have records with the same key, as happens with different partitioners. %s", other, r.Partition, order)
		} else {
			partitionOfKey[string(r.Key)] = r.Partition
		}
	}
	if len(partitionsWithoutKey) < 2 {
		return ""
	}
	return fmt.Sprintf("%d records have no key, and are spread over %d partitions. %s", withoutKey, len(partitionsWithoutKey), order)
}

func (t Topic) describeReaders(use topicUse) string {
	if len(use.readers) == 0 {
		if len(t.Records) == 0 && !t.IsTooLarge {
			return ""
		}
		return "No client has received any of them."
	}
	var missed []string
	for _, r := range t.Records {
		if r.Partition < activity.MaxPartitionsInSet && !use.received.Has(r.Partition) {
			missed = append(missed, strconv.Itoa(int(r.Partition)))
		}
	}
	text := "Records went to " + labelNames("client", slices.Sorted(maps.Keys(use.readers)))
	if len(missed) == 0 {
		return text + "."
	}
	text += ", but none of those in " + labelNames("partition", slices.Compact(missed)) + "."
	if len(use.groups) == 0 {
		text += " A consumer without a group reads only the partitions that it chooses."
	}
	return text
}

// labelNames returns a text such as "partition 0" or "partitions 0, 1".
func labelNames(noun string, names []string) string {
	if len(names) > 1 {
		noun += "s"
	}
	return noun + " " + units.Abridge(names)
}

// describeSharing names the most members that a group had at the same time, if these were several.
func describeSharing(group string, events []activity.Event) string {
	var most []string
	clientOfMember := map[string]string{}
	for _, e := range events {
		if e.Group == group && e.Kind == activity.MemberJoined {
			clientOfMember[e.Member] = strconv.Quote(e.ClientID)
		} else if e.Group == group && e.Kind == activity.MemberRemoved {
			delete(clientOfMember, e.Member)
		}
		if len(clientOfMember) > len(most) {
			most = slices.Sorted(maps.Values(clientOfMember))
		}
	}
	if len(most) < 2 {
		return ""
	}
	return fmt.Sprintf("Group %q had %d members at once (%s). A group gives each record to only one member, so an application that needs all records needs its own group.id.",
		group, len(most), units.Abridge(most))
}

func (t Topic) describeCommits(group string) string {
	committed, isKnown := t.Committed[group]
	if !isKnown || len(t.Records) == 0 {
		return ""
	}
	if len(committed) == 0 {
		return fmt.Sprintf("Group %q has committed no offset.", group)
	}
	done, isOneShort := 0, true
	for i, r := range t.Records {
		offset, hasOffset := committed[r.Partition]
		if hasOffset && r.Offset < offset {
			done++
		}
		if isLast := i+1 == len(t.Records) || t.Records[i+1].Partition != r.Partition; isLast {
			isOneShort = isOneShort && hasOffset && offset == r.Offset
		}
	}
	text := fmt.Sprintf("Group %q has committed %d of %s.", group, done, units.Count(len(t.Records), "record"))
	if isOneShort {
		text += " It will get the last record of each partition again after a restart. To finish a record, a consumer commits the record's offset plus one."
	}
	return text
}
