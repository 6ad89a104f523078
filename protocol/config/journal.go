package config

import (
	"strconv"
	"strings"
)

const journalPrefix = "__moldau_"

// JournalBatchBytes is the largest batch of a journal. It is enough for the tombstones of a subject with 100,000 versions.
const JournalBatchBytes = 16 << 20

// IsJournalTopic reports whether a topic has the state of one of Moldau's services. Only nodes may read or change it.
func IsJournalTopic(topic string) bool { return strings.HasPrefix(topic, journalPrefix) }

// JournalSettings returns the names and values of the settings for a journal topic, or for that of the schema registry.
// Others have acted on each committed record, so none may be lost, and these settings do not follow the broker's.
func JournalSettings(topic string, replicas int) [][2]string {
	settings := [][2]string{
		{CleanupPolicy, "compact"},
		{FlushMessages, "1"},
		{MinInsyncReplicas, strconv.Itoa(min(max(replicas-1, 1), SafeMinISR))},
		{UncleanLeaderElection, "false"},
		{MaxMessageBytes, strconv.Itoa(JournalBatchBytes)},
	}
	if topic == TablesTopic { // This bounds what compaction cannot remove, and what each start must read.
		settings = append(settings, [2]string{SegmentBytes, strconv.Itoa(16 << 20)})
	}
	return settings
}
