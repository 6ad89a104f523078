package scenario

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Level says whether clients depend on the rule of a scenario. Reports score the two levels separately.
type Level string

const (
	// Core marks a rule that clients depend on: a client library or an admin tool can send these requests, and
	// behaves differently if the response differs. A core scenario compares everything else as a detail (see
	// T.CheckDetails).
	Core Level = "core"
	// Detail marks a rule that no correct client depends on. Examples are the text of an error, the order of a
	// list, Kafka's default configs, and the response to a request that no client sends.
	Detail Level = "detail"
)

// Scenario is a compatibility test case: it sends requests to a broker and checks the responses.
type Scenario struct {
	// ID is the permanent name of the scenario, such as produce.idempotent.duplicate-within-5. Its
	// dot-separated parts go from general to specific. The first part is the tested area.
	ID string
	// Level says whether clients depend on the rule.
	Level Level
	// Rule describes Kafka's behavior in one sentence.
	Rule string
	// Sources says where the rule comes from. Each entry is a KIP, an issue of Kafka (KAFKA-8729), an RFC, a CVE,
	// or a file of Kafka's source code (LogValidator.java).
	Sources []string
	// Since is the first Kafka release that passes the scenario. It is empty if no supported release is known to
	// behave differently.
	Since string
	// Limit is how long the scenario may wait for one response or one condition. The default is DefaultLimit.
	// A slow broker therefore passes as long as it makes progress.
	Limit time.Duration
	// Slow marks scenarios that take seconds because they wait for Kafka's timers. They do not run if
	// compat.Runner.Quick is set.
	Slow bool
	// Alone marks scenarios that would disturb other scenarios, for example because they change a
	// broker config, or that others could disturb. They run one at a time, after the ordinary scenarios.
	Alone bool
	// Exhausting marks scenarios that can use up the memory or the CPU of a broker that lacks a limit. They run
	// alone, and only if compat.Runner.Exhausting is set.
	Exhausting bool
	// Restarts marks scenarios that call T.RestartBroker. They run in parallel after all other
	// scenarios, and share each broker restart.
	Restarts bool
	// Run executes the scenario. Methods such as T.Fatalf and T.SkipNotOffered end it early.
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
	return release != "" && s.Since != "" && CompareKafkaReleases(s.Since, release) > 0
}

// CompareKafkaReleases returns -1 if release a is older than b, 1 if it is newer, and 0 if both are the same.
func CompareKafkaReleases(a, b string) int {
	return slices.Compare(parseKafkaRelease(a), parseKafkaRelease(b))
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

// DefaultLimit is the Limit of scenarios that set none.
const DefaultLimit = 20 * time.Second

// RestartLimit is the longest time that a scenario with restarts needs. The longest scenario restarts the broker
// four times. Sessions and transactions that must outlive the restarts use it as their timeout.
const RestartLimit = 4*restartLimit + time.Minute

func (s Scenario) waitLimit() time.Duration {
	if s.Restarts {
		return cmp.Or(s.Limit, time.Minute) // A broker may still load its state after it has begun to respond.
	}
	return cmp.Or(s.Limit, DefaultLimit)
}
