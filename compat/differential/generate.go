package differential

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The symbolic names that generated test cases use for topics, groups, members and producers.
var (
	topicNames         = []string{"t0", "t1", "t2", "t3"}
	badTopics          = []string{"!", "!.", "!..", "!a/b", "!" + strings.Repeat("x", 250), "!a b"}
	groupNames         = []string{"g0", "g1", "c0", "c1"} // The last two use the consumer protocol.
	classicNames       = groupNames[:2]
	consumerNames      = groupNames[2:]
	memberNames        = []string{"m0", "m1", "m2"}
	idempotentNames    = []string{"p0", "p1"}
	transactionalNames = []string{"x0", "x1"}
)

// requestGenerator generates the random requests of a test case. It tracks the brokers' probable
// state, so that most requests are valid.
type requestGenerator struct {
	*rand.Rand
	offered apiVersionRanges
	steps   []RequestStep
	made    map[string]int32 // Number of partitions of topics that probably exist.
	began   map[string]bool  // Producers that have a producer id.
	joined  map[string]bool  // Members that have joined.
}

// weightedAction is a weighted choice for the generator. When chosen, it adds a few random requests to
// the test case.
type weightedAction struct {
	api    kmsg.Key // The API that the action tests.
	weight int
	draw   func(g *requestGenerator)
}

// allWeightedActions returns all actions that the request generator can choose from.
func allWeightedActions() []weightedAction {
	return slices.Concat(topicActions, configActions, dataActions, transactionActions, groupActions, consumerActions, offsetActions, otherActions)
}

// GenerateTestCase generates the requests of the random test case (world) with the given index.
func (f Fuzzer) GenerateTestCase(world int, offered apiVersionRanges) []RequestStep {
	g := &requestGenerator{Rand: f.newRand(world), offered: offered, made: map[string]int32{}, began: map[string]bool{}, joined: map[string]bool{}}
	var all []weightedAction
	total := 0
	for _, a := range allWeightedActions() {
		_, ok := offered[a.api]
		if ok && (len(f.APIs) == 0 || slices.Contains(f.APIs, a.api.Name())) {
			all, total = append(all, a), total+a.weight
		}
	}
	g.createValidTopics(topicNames[:1+g.IntN(3)])
	for len(g.steps) < f.Steps && total > 0 {
		at := g.IntN(total)
		for _, a := range all {
			if at -= a.weight; at < 0 {
				a.draw(g)
				break
			}
		}
	}
	return g.steps
}

// randomVersion picks a random version of an API, with a bias towards the newest.
func (g *requestGenerator) randomVersion(api kmsg.Key) int16 {
	lo, hi := g.offered[api][0], g.offered[api][1]
	if api == kmsg.Produce {
		lo = max(lo, 3) // Kafka advertises lower versions but does not support them.
	}
	if g.oneInNChance(3) {
		return hi
	}
	return lo + int16(g.IntN(int(hi-lo)+1))
}

// addRequest adds a request with a random API version to the test case. The build callback
// creates the request, and the learn callback records state from the response.
func (g *requestGenerator) addRequest(api kmsg.Key, build func(v *brokerState, version int16) kmsg.Request, learn func(*brokerState, kmsg.Response)) {
	g.addRequestWithVersion(api, g.randomVersion(api), build, learn)
}

func (g *requestGenerator) addRequestWithVersion(api kmsg.Key, version int16, build func(v *brokerState, version int16) kmsg.Request, learn func(*brokerState, kmsg.Response)) {
	if _, ok := g.offered[api]; !ok {
		return
	}
	g.steps = append(g.steps, RequestStep{
		Number: len(g.steps) + 1, API: api, Version: version, Reads: reads[api],
		build: func(v *brokerState) kmsg.Request { return build(v, version) }, learn: learn,
	})
}

// reads is the set of read-only APIs.
var reads = map[kmsg.Key]bool{
	kmsg.Metadata: true, kmsg.DescribeTopicPartitions: true, kmsg.ListOffsets: true, kmsg.OffsetForLeaderEpoch: true,
	kmsg.DescribeConfigs: true, kmsg.DescribeProducers: true, kmsg.DescribeTransactions: true, kmsg.ListTransactions: true,
	kmsg.FindCoordinator: true, kmsg.DescribeGroups: true, kmsg.ListGroups: true, kmsg.ConsumerGroupDescribe: true,
	kmsg.OffsetFetch: true, kmsg.DescribeCluster: true, kmsg.ApiVersions: true, kmsg.DescribeLogDirs: true,
	kmsg.DescribeACLs: true,
}

// oneInNChance returns true with probability 1/n.
func (g *requestGenerator) oneInNChance(n int) bool { return g.IntN(n) == 0 }

// pickRandom returns a random element.
func pickRandom[V any](g *requestGenerator, all ...V) V { return all[g.IntN(len(all))] }

// randomList calls draw a random number of times, from 1 to n, and returns the results. They
// may contain duplicates.
func randomList[V any](g *requestGenerator, n int, draw func() V) []V {
	all := make([]V, 1+g.IntN(n))
	for i := range all {
		all[i] = draw()
	}
	return all
}

// unique removes duplicates.
func unique[V comparable](all []V) []V {
	var left []V
	for _, v := range all {
		if !slices.Contains(left, v) {
			left = append(left, v)
		}
	}
	return left
}

// randomTopic picks a random topic name, usually of an existing topic.
func (g *requestGenerator) randomTopic() string {
	switch {
	case g.oneInNChance(25):
		return pickRandom(g, badTopics...)
	case g.oneInNChance(10) || len(g.made) == 0:
		return pickRandom(g, topicNames...)
	}
	names := make([]string, 0, len(g.made))
	for _, n := range topicNames {
		if g.made[n] > 0 {
			names = append(names, n)
		}
	}
	if len(names) == 0 {
		return topicNames[0]
	}
	return pickRandom(g, names...)
}

func (g *requestGenerator) randomTopics(n int) []string {
	return unique(randomList(g, n, g.randomTopic))
}

// randomPartition picks a random partition of a topic. Occasionally the partition does not exist.
func (g *requestGenerator) randomPartition(topic string) int32 {
	switch {
	case g.oneInNChance(25):
		return -1
	case g.oneInNChance(15):
		return max(1, g.made[topic])
	}
	return g.Int32N(max(1, g.made[topic]))
}

func (g *requestGenerator) randomPartitions(topic string) []int32 {
	return unique(randomList(g, 2, func() int32 { return g.randomPartition(topic) }))
}

// randomOffByOne usually returns 0, and occasionally 1 or -1 to inject an off-by-one error.
func (g *requestGenerator) randomOffByOne() int32 {
	if g.oneInNChance(8) {
		return pickRandom(g, int32(-1), 1)
	}
	return 0
}

// randomOffset picks a random offset. It is usually small, because the test logs hold only a few
// records.
func (g *requestGenerator) randomOffset() int64 {
	if g.oneInNChance(8) {
		return pickRandom(g, int64(-1), -2, 1000)
	}
	return g.Int64N(12)
}

// maybeNull returns either a pointer to s or nil, at random.
func (g *requestGenerator) maybeNull(s string) *string {
	if g.oneInNChance(2) {
		return nil
	}
	return &s
}
