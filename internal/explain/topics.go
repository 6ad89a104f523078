package explain

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// minRequestsForMissingTopic is how often clients must ask for a topic without a similar name before it gets a hint.
// An application that only checks whether a topic exists asks once.
const minRequestsForMissingTopic = 3

// commandLineClientID is the client id of the moldau command, which itself tells its user that a topic is missing.
const commandLineClientID = "moldau-cli"

// maxComparedTopics limits how many names are compared with those of all topics.
const maxComparedTopics = 50

// misspeltTopics finds the topics that clients use but that do not exist, or that exist only because of a typo.
func (f Facts) misspeltTopics(events []activity.Event) (hints []Hint) {
	if f.Topics == nil {
		return nil
	}
	exists := map[string]bool{}
	for _, name := range f.Topics {
		exists[name] = true
	}
	problems := groupEvents(events, func(e activity.Event) string {
		return keyIf(NeedsTopics(e) && exists[e.Topic] == (e.Detail == activity.AutoCreated), e.Topic)
	})
	named := map[string]bool{} // Two similar topics that were both created automatically get one hint.
	for _, p := range problems[max(0, len(problems)-maxComparedTopics):] {
		similar := findSimilarName(p.Topic, f.Topics)
		verb := "asked for"
		if slices.ContainsFunc(events, func(e activity.Event) bool { return e.Topic == p.Topic && isSubscription(e) }) {
			verb = "subscribed to"
		}
		hint := Hint{Problem: fmt.Sprintf("%s %s topic %q", p.who(), verb, p.Topic), Advice: "Correct the name in the application.", Last: p.Last}
		switch {
		case !exists[p.Topic] && similar != "":
			hint.Problem += fmt.Sprintf(", which does not exist; there is %q", similar)
		case !exists[p.Topic] && (p.Count >= minRequestsForMissingTopic || verb != "asked for") && p.ClientID != commandLineClientID:
			hint.Problem, hint.Advice = hint.Problem+", which does not exist", "Create the topic, or correct the name in the application."
		case exists[p.Topic] && similar != "" && !named[p.Topic] && (f.isKnownEmpty(p.Topic) || f.isKnownEmpty(similar)):
			hint.Problem += fmt.Sprintf(", which was then created automatically; there is also %q, and one of the two has no records", similar)
			hint.Advice, named[similar] = "Check that producers and consumers use the same name.", true
		case exists[p.Topic] && similar != "" && !named[p.Topic] && isTypo(p.Topic, similar):
			hint.Problem += fmt.Sprintf(", which was then created automatically; there is also %q", similar)
			hint.Advice, named[similar] = "Check that producers and consumers use the same name.", true
		default:
			continue
		}
		hints = append(hints, hint)
	}
	return hints
}

// NeedsTopics reports whether an event may point to a misspelt topic. Without such an event, Facts needs no Topics.
func NeedsTopics(e activity.Event) bool {
	isMissing := e.Error == "UNKNOWN_TOPIC_OR_PARTITION" && slices.Contains([]string{"Metadata", "Produce", "Fetch"}, e.API)
	return (isMissing || isSubscription(e) || e.Detail == activity.AutoCreated) && e.Topic != "" && !strings.HasPrefix(e.Topic, "__")
}

func isSubscription(e activity.Event) bool {
	return e.API == "JoinGroup" || e.API == "ConsumerGroupHeartbeat" || e.API == "ShareGroupHeartbeat"
}

func (f Facts) isKnownEmpty(topic string) bool {
	isEmpty, ok := f.IsEmpty(topic)
	return isEmpty && ok
}

// findSimilarName returns the other name that is most likely meant by name, or "". Case and separators do not count.
// Names of ten letters or more may differ in two letters, and shorter ones in one. Names with different numbers or
// short suffixes are not similar, because "orders-1" and "orders-2", or "orders-eu" and "orders-es", are two topics.
// A name is also similar to itself with the name of an environment before or after it, as in "dev.orders".
func findSimilarName(name string, names []string) (similar string) {
	letters, tags := splitName(name)
	best := 1 // Only distances below it count.
	switch {
	case len(letters) >= 10:
		best = 3
	case len(letters) >= 4:
		best = 2
	}
	for _, other := range names {
		if similar == "" && (hasEnvironment(name, other) || hasEnvironment(other, name)) {
			similar = other
		}
		if other == name || len(other) > len(name)+4 || len(other) < len(name)-4 {
			continue
		}
		if otherLetters, otherTags := splitName(other); slices.Equal(tags, otherTags) {
			if d := editDistance(letters, otherLetters); d < best {
				similar, best = other, d
			}
		}
	}
	return similar
}

// isTypo reports whether two similar names can hardly be meant as two topics, even if both have records. They differ
// only in case, separators, a plural s, or in swapped or doubled letters. So "ordres" is a typo of "orders", but "borders" is not.
func isTypo(a, b string) bool {
	normalize := func(name string) []byte {
		letters, _ := splitName(name)
		return slices.Compact(slices.Sorted(slices.Values([]byte(strings.TrimSuffix(letters, "s")))))
	}
	return !hasEnvironment(a, b) && !hasEnvironment(b, a) && slices.Equal(normalize(a), normalize(b))
}

// environments lists the words with which teams keep the topics of their environments apart.
var environments = []string{"dev", "development", "local", "test", "qa", "uat", "stage", "staging", "prod", "production"}

// hasEnvironment reports whether name is base with a separator and the name of an environment before or after it.
func hasEnvironment(name, base string) bool {
	const separators = ".-_"
	isEnvironment := func(word string) bool { return slices.Contains(environments, strings.ToLower(word)) }
	if len(name) <= len(base) {
		return false
	}
	if prefix, ok := strings.CutSuffix(name, base); ok && strings.Contains(separators, prefix[len(prefix)-1:]) {
		return isEnvironment(prefix[:len(prefix)-1])
	}
	suffix, ok := strings.CutPrefix(name, base)
	return ok && strings.Contains(separators, suffix[:1]) && isEnvironment(suffix[1:])
}

// splitName returns the letters of a name's words in lower case. Numbers and words of up to two letters go into tags.
func splitName(name string) (letters string, tags []string) {
	tags = strings.FieldsFunc(name, func(r rune) bool { return !unicode.IsDigit(r) })
	var words []string
	for word := range strings.FieldsFuncSeq(strings.ToLower(name), func(r rune) bool { return !unicode.IsLetter(r) }) {
		if len(word) <= 2 {
			tags = append(tags, word)
		} else {
			words = append(words, word)
		}
	}
	return strings.Join(words, ""), tags
}

// editDistance counts the bytes to insert, delete or replace, and the neighbors to swap, that turn a into b.
func editDistance(a, b string) int {
	before, previous, current := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range current {
		current[j] = j
	}
	for i := 1; i <= len(a); i++ {
		before, previous, current = previous, current, before
		current[0] = i
		for j := 1; j <= len(b); j++ {
			current[j] = min(previous[j], current[j-1], previous[j-1]) + 1
			if a[i-1] == b[j-1] {
				current[j] = previous[j-1]
			} else if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				current[j] = min(current[j], before[j-2]+1)
			}
		}
	}
	return current[len(b)]
}
