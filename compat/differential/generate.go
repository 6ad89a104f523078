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

// generator generates the random requests of a test case. It tracks the brokers' probable
// state, so that most requests are valid.
type generator struct {
	*rand.Rand
	offered versions
	steps   []Step
	made    map[string]int32 // Number of partitions of topics that probably exist.
	began   map[string]bool  // Producers that have a producer id.
	joined  map[string]bool  // Members that have joined.
}

// action is a weighted choice for the generator. When chosen, it adds a few random requests to
// the test case.
type action struct {
	api    kmsg.Key // The API that the action tests.
	weight int
	draw   func(g *generator)
}

// actions returns all actions that the request generator can choose from.
func actions() []action {
	return slices.Concat(topicActions, configActions, dataActions, transactionActions, groupActions, consumerActions, offsetActions, otherActions)
}

// Draw generates the requests of the random test case (world) with the given index.
func (f Fuzzer) Draw(world int, offered versions) []Step {
	g := &generator{Rand: f.newRand(world), offered: offered, made: map[string]int32{}, began: map[string]bool{}, joined: map[string]bool{}}
	var all []action
	total := 0
	for _, a := range actions() {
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
func (g *generator) randomVersion(api kmsg.Key) int16 {
	lo, hi := g.offered[api][0], g.offered[api][1]
	if api == kmsg.Produce {
		lo = max(lo, 3) // Kafka advertises lower versions but does not support them.
	}
	if g.oneIn(3) {
		return hi
	}
	return lo + int16(g.IntN(int(hi-lo)+1))
}

// addRequest adds a request with a random API version to the test case. The build callback
// creates the request, and the learn callback records state from the response.
func (g *generator) addRequest(api kmsg.Key, build func(v *view, version int16) kmsg.Request, learn func(*view, kmsg.Response)) {
	g.addRequestWithVersion(api, g.randomVersion(api), build, learn)
}

func (g *generator) addRequestWithVersion(api kmsg.Key, version int16, build func(v *view, version int16) kmsg.Request, learn func(*view, kmsg.Response)) {
	if _, ok := g.offered[api]; !ok {
		return
	}
	g.steps = append(g.steps, Step{
		Number: len(g.steps) + 1, API: api, Version: version, Reads: reads[api],
		build: func(v *view) kmsg.Request { return build(v, version) }, learn: learn,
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

// oneIn returns true with probability 1/n.
func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// pick returns a random element.
func pick[V any](g *generator, all ...V) V { return all[g.IntN(len(all))] }

// randomList calls draw a random number of times, from 1 to n, and returns the results. They
// may contain duplicates.
func randomList[V any](g *generator, n int, draw func() V) []V {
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
func (g *generator) randomTopic() string {
	switch {
	case g.oneIn(25):
		return pick(g, badTopics...)
	case g.oneIn(10) || len(g.made) == 0:
		return pick(g, topicNames...)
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
	return pick(g, names...)
}

func (g *generator) randomTopics(n int) []string { return unique(randomList(g, n, g.randomTopic)) }

// randomPartition picks a random partition of a topic. Occasionally the partition does not exist.
func (g *generator) randomPartition(topic string) int32 {
	switch {
	case g.oneIn(25):
		return -1
	case g.oneIn(15):
		return max(1, g.made[topic])
	}
	return g.Int32N(max(1, g.made[topic]))
}

func (g *generator) randomPartitions(topic string) []int32 {
	return unique(randomList(g, 2, func() int32 { return g.randomPartition(topic) }))
}

// randomOffByOne usually returns 0, and occasionally 1 or -1 to inject an off-by-one error.
func (g *generator) randomOffByOne() int32 {
	if g.oneIn(8) {
		return pick(g, int32(-1), 1)
	}
	return 0
}

// randomOffset picks a random offset. It is usually small, because the test logs hold only a few
// records.
func (g *generator) randomOffset() int64 {
	if g.oneIn(8) {
		return pick(g, int64(-1), -2, 1000)
	}
	return g.Int64N(12)
}

// maybeNull returns either a pointer to s or nil, at random.
func (g *generator) maybeNull(s string) *string {
	if g.oneIn(2) {
		return nil
	}
	return &s
}
