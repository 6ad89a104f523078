package controller

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/protocol/config"
)

// maxNameLength is the maximum length of a topic name in Kafka.
const maxNameLength = 249

// clusterMetadataTopic is the topic name of the metadata log. Clients cannot create a topic with this
// name.
const clusterMetadataTopic = "__cluster_metadata"

// CheckTopicName returns Kafka's message about an invalid topic name, or "" if the name
// is valid.
func CheckTopicName(name string) string {
	const prefix = "Topic name is invalid: "
	switch {
	case name == "":
		return prefix + "the empty string is not allowed"
	case name == "." || name == "..":
		return prefix + "'" + name + "' is not allowed"
	case len(name) > maxNameLength:
		return prefix + fmt.Sprintf("the length of '%s' is longer than the max allowed length %d", name, maxNameLength)
	case strings.ContainsFunc(name, func(c rune) bool { return !isValidTopicNameChar(c) }):
		return prefix + "'" + name + "' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
	}
	return ""
}

func isValidTopicNameChar(c rune) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '.' || c == '_' || c == '-'
}

// FeatureIgnoresCase is the name of a feature in a broker's registration. It says that a log directory of the broker is
// on a case-insensitive file system, which is the default on macOS and Windows. No cluster finalizes the feature.
const FeatureIgnoresCase = "moldau.log.dirs.ignore.case"

// replaceDots makes names such as "a.b" and "a_b" equal. They collide, because Kafka's metric names replace '.' with '_'.
func replaceDots(name string) string { return strings.ReplaceAll(name, ".", "_") }

// topicNameCollisionKey returns a key that is equal for names that differ only in case, or in '.' and '_'. It returns
// false for a name without these characters, which is not indexed because its key follows from the name.
func topicNameCollisionKey(name string) (key string, isIndexed bool) {
	lower := strings.ToLower(name)
	return replaceDots(lower) + "\x00", lower != name || strings.ContainsAny(name, "._")
}

// findSimilarTopic returns an existing topic that has the collision key of name, and for which matches returns true.
func (s *clusterState) findSimilarTopic(name string, matches func(other string) bool) (other string, ok bool) {
	key, _ := topicNameCollisionKey(name)
	if t, exists := s.topics.Get(strings.ToLower(name)); exists && matches(t.Name) {
		return t.Name, true
	}
	s.collisions.Ascend(key, func(k, topic string) bool {
		isSimilar := strings.HasPrefix(k, key)
		if isSimilar && matches(topic) {
			other, ok = topic, true
		}
		return isSimilar && !ok
	})
	return other, ok
}

// findTopicWithCollidingName returns an existing topic whose name differs from the given name only
// in '.' and '_'.
func (s *clusterState) findTopicWithCollidingName(name string) (other string, ok bool) {
	return s.findSimilarTopic(name, func(other string) bool { return replaceDots(other) == replaceDots(name) })
}

// reservedTopicNames must stay available, because the cluster creates these topics when it first needs them.
var reservedTopicNames = []string{clusterMetadataTopic, config.OffsetsTopic, config.TransactionsTopic, config.ShareStateTopic}

// checkDirectoryNames returns an error if one of the brokers could not tell the partition directories of a topic from
// those of another topic, because its file system ignores case.
func (s *Shard) checkDirectoryNames(st *handlerContext, topic string, brokers []int32) *APIError {
	i := slices.IndexFunc(brokers, func(id int32) bool {
		b, ok := s.brokers.Get(id)
		return ok && b.Features[FeatureIgnoresCase].Max >= 1
	})
	if i < 0 {
		return nil
	}
	differsInCase := func(other string) bool { return other != topic && strings.EqualFold(other, topic) }
	other, found := s.findSimilarTopic(topic, differsInCase)
	for _, names := range [][]string{st.newTopics, reservedTopicNames} {
		if j := slices.IndexFunc(names, differsInCase); j >= 0 {
			other, found = names[j], true
		}
	}
	if !found {
		return nil
	}
	return newAPIError(kerr.InvalidTopicException, "Topic '%s' collides with topic '%s': the names differ only in case, and "+
		"broker %d stores its logs on a case-insensitive file system. Choose another name, or put log.dirs on a "+
		"case-sensitive file system.", topic, other, brokers[i])
}
