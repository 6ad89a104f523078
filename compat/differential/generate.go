package differential

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Names in a world.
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

// generator draws the steps of a world. Its state is a guess about the brokers that makes most
// requests valid.
type generator struct {
	*rand.Rand
	offered versions
	steps   []Step
	made    map[string]int32 // Number of partitions of topics that probably exist.
	began   map[string]bool  // Producers that have a producer id.
	joined  map[string]bool  // Members that have joined.
}

// action draws a few steps.
type action struct {
	api    kmsg.Key // The API that it tests.
	weight int
	draw   func(g *generator)
}

// actions returns all actions.
func actions() []action {
	return slices.Concat(topicActions, configActions, dataActions, transactionActions, groupActions, consumerActions, offsetActions, otherActions)
}

// Draw returns the steps of a world.
func (f Fuzzer) Draw(world int, offered versions) []Step {
	g := &generator{Rand: f.source(world), offered: offered, made: map[string]int32{}, began: map[string]bool{}, joined: map[string]bool{}}
	var all []action
	total := 0
	for _, a := range actions() {
		_, ok := offered[a.api]
		if ok && (len(f.APIs) == 0 || slices.Contains(f.APIs, a.api.Name())) {
			all, total = append(all, a), total+a.weight
		}
	}
	g.createSome(topicNames[:1+g.IntN(3)])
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

// version draws a version of an API, mostly the newest.
func (g *generator) version(api kmsg.Key) int16 {
	lo, hi := g.offered[api][0], g.offered[api][1]
	if api == kmsg.Produce {
		lo = max(lo, 3) // Kafka advertises lower versions but does not support them.
	}
	if g.oneIn(3) {
		return hi
	}
	return lo + int16(g.IntN(int(hi-lo)+1))
}

// addRequest adds a step in a random version. build creates the request, learn reads the response.
func (g *generator) addRequest(api kmsg.Key, build func(v *view, version int16) kmsg.Request, learn func(*view, kmsg.Response)) {
	g.askAt(api, g.version(api), build, learn)
}

func (g *generator) askAt(api kmsg.Key, version int16, build func(v *view, version int16) kmsg.Request, learn func(*view, kmsg.Response)) {
	if _, ok := g.offered[api]; !ok {
		return
	}
	g.steps = append(g.steps, Step{
		Number: len(g.steps) + 1, API: api, Version: version, Reads: reads[api],
		build: func(v *view) kmsg.Request { return build(v, version) }, learn: learn,
	})
}

// reads has the APIs that change nothing.
var reads = map[kmsg.Key]bool{
	kmsg.Metadata: true, kmsg.DescribeTopicPartitions: true, kmsg.ListOffsets: true, kmsg.OffsetForLeaderEpoch: true,
	kmsg.DescribeConfigs: true, kmsg.DescribeProducers: true, kmsg.DescribeTransactions: true, kmsg.ListTransactions: true,
	kmsg.FindCoordinator: true, kmsg.DescribeGroups: true, kmsg.ListGroups: true, kmsg.ConsumerGroupDescribe: true,
	kmsg.OffsetFetch: true, kmsg.DescribeCluster: true, kmsg.ApiVersions: true, kmsg.DescribeLogDirs: true,
	kmsg.DescribeACLs: true,
}

// oneIn returns true once in n times.
func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// pick returns a random element.
func pick[V any](g *generator, all ...V) V { return all[g.IntN(len(all))] }

// drawSeveral returns 1 to n drawn elements, which may be equal.
func drawSeveral[V any](g *generator, n int, draw func() V) []V {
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

// topic draws a topic, mostly one that exists.
func (g *generator) topic() string {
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

func (g *generator) topicsOf(n int) []string { return unique(drawSeveral(g, n, g.topic)) }

// partition draws a partition of a topic, sometimes one that does not exist.
func (g *generator) partition(topic string) int32 {
	switch {
	case g.oneIn(25):
		return -1
	case g.oneIn(15):
		return max(1, g.made[topic])
	}
	return g.Int32N(max(1, g.made[topic]))
}

func (g *generator) partitions(topic string) []int32 {
	return unique(drawSeveral(g, 2, func() int32 { return g.partition(topic) }))
}

// drawOffByOne returns 0, sometimes 1 or -1.
func (g *generator) drawOffByOne() int32 {
	if g.oneIn(8) {
		return pick(g, int32(-1), 1)
	}
	return 0
}

// offset draws an offset, mostly one near the few records of a log.
func (g *generator) offset() int64 {
	if g.oneIn(8) {
		return pick(g, int64(-1), -2, 1000)
	}
	return g.Int64N(12)
}

// maybeNull returns s or null.
func (g *generator) maybeNull(s string) *string {
	if g.oneIn(2) {
		return nil
	}
	return &s
}
