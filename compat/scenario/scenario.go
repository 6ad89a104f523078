package scenario

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Scenario is a compatibility test case: it sends requests to a broker and checks the
// responses.
type Scenario struct {
	// ID is the permanent name of the scenario, such as produce.idempotent.duplicate-within-5. Its
	// dot-separated parts go from general to specific. The first part is the tested area.
	ID string
	// Says describes the expected Kafka behavior in one sentence.
	Says string
	// Refs lists references for the expected behavior: KIPs, JIRA issues, bug reports of other
	// Kafka-compatible brokers, and cases in docs/evidence/cases.md.
	Refs []string
	// Since is the first Kafka release that has the expected behavior. If it is empty, the release is
	// 2.1, because Kafka 4 supports clients from release 2.1 on.
	Since string
	// Limit is the timeout of the scenario. The default is DefaultLimit.
	Limit time.Duration
	// Slow marks scenarios that take seconds because they wait for Kafka's timers. They do not run if
	// compat.Runner.Quick is set.
	Slow bool
	// Alone marks scenarios that would disturb other scenarios, for example because they change a
	// broker config. They run one at a time, after the ordinary scenarios.
	Alone bool
	// Restarts marks scenarios that call T.RestartBroker. They run in parallel after all other
	// scenarios, and share each broker restart. Their default timeout is RestartLimit.
	Restarts bool
	// Run executes the scenario. Methods such as T.Fatalf and T.SkipNotApplicable end it early.
	Run func(t *T)
}

// FeatureArea returns the part of the scenario's ID before the first dot, such as "produce".
func (s Scenario) FeatureArea() string {
	area, _, _ := strings.Cut(s.ID, ".")
	return area
}

// NeedsNewerKafkaRelease reports whether the scenario requires a Kafka release newer than the given one. It
// returns false if release is empty.
func (s Scenario) NeedsNewerKafkaRelease(release string) bool {
	return release != "" && s.Since != "" && slices.Compare(parseKafkaRelease(s.Since), parseKafkaRelease(release)) > 0
}

// IsValidKafkaRelease reports whether the string has the form of a Kafka release number, such as 3.9 or
// 4.0.1.
func IsValidKafkaRelease(release string) bool { return releases.MatchString(release) }

var releases = regexp.MustCompile(`^\d+(\.\d+)+$`)

// parseKafkaRelease splits a release such as "4.0.1" into its numeric components.
func parseKafkaRelease(release string) []int {
	var all []int
	for part := range strings.SplitSeq(release, ".") {
		n, _ := strconv.Atoi(part) // IsValidKafkaRelease has checked the text.
		all = append(all, n)
	}
	return all
}

// DefaultLimit is the time limit of scenarios that set none.
const DefaultLimit = 20 * time.Second

// RestartLimit is the default time limit of scenarios that restart the broker. It includes the
// time of the restarts. The longest scenario restarts the broker four times.
const RestartLimit = 4*restartLimit + time.Minute

func (s Scenario) timeLimit() time.Duration {
	if s.Restarts {
		return cmp.Or(s.Limit, RestartLimit)
	}
	return cmp.Or(s.Limit, DefaultLimit)
}
