package kafkatools

import (
	"regexp"
	"strings"
)

// compileTopicFilter compiles a topic pattern into a filter function, as Kafka's tools do. The
// pattern is a regular expression that must match the whole topic name. A comma means "or". Spaces
// and surrounding quotes are ignored. The syntax is RE2, which has no look-around or
// back-references.
func compileTopicFilter(list string) (func(topic string) bool, error) {
	expr := strings.ReplaceAll(strings.ReplaceAll(strings.TrimSpace(list), ",", "|"), " ", "")
	expr = strings.TrimRight(strings.TrimLeft(expr, `"'`), `"'`)
	re, err := regexp.Compile(`^(?:` + expr + `)$`)
	if err != nil {
		return nil, &javaException{"java.lang.RuntimeException", expr + " is an invalid regex."}
	}
	return re.MatchString, nil
}
