package controller

import (
	"fmt"
	"strings"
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

// topicNameCollisionKey returns a key that is equal for names such as "a.b" and "a_b". These names
// collide, because Kafka's metric names replace '.' with '_'. It returns false if the name contains
// neither character.
func topicNameCollisionKey(name string) (string, bool) {
	if !strings.ContainsAny(name, "._") {
		return "", false
	}
	return strings.ReplaceAll(name, ".", "_") + "\x00", true
}

// findTopicWithCollidingName returns an existing topic whose name differs from the given name only
// in '.' and '_'.
func (s *clusterState) findTopicWithCollidingName(name string) (other string, ok bool) {
	key, may := topicNameCollisionKey(name)
	if !may {
		return "", false
	}
	s.collisions.Ascend(key, func(k, topic string) bool {
		if strings.HasPrefix(k, key) {
			other, ok = topic, true
		}
		return false
	})
	return other, ok
}
