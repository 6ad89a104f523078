package clients

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

// memberPattern is the regular expression that the members subscribe to. It uses RE2 syntax that Java
// does not support, so only the broker can evaluate it. It must match whole topic names.
const memberPattern = `orders-(?P<region>[a-z]{2})`

const (
	memberGroup      = "regions"
	memberPartitions = 3 // Partitions per topic.
)

// TestJavaPatternGroupAcrossKill checks that a KIP-848 group with a regex subscription consumes each
// record exactly once. The group has three Java members. The test kills the broker twice, creates
// another matching topic, and replaces one member. Duplicates are not allowed, because a member
// commits before it polls again and no member is killed.
func TestJavaPatternGroupAcrossKill(t *testing.T) {
	integration.RequireJava(t)
	b := integration.NewBroker(t)
	b.Start(t)
	adm := integration.NewAdminClient(t, b.Addr())
	g := &regexConsumerGroup{t: t, addr: b.Addr(), taken: map[consumedRecord]int{}, want: map[string][]string{}}
	for _, topic := range []string{"orders-eu", "orders-us", "orders-eur", "orders-e1", "old-orders-eu"} {
		integration.CreateTopic(t, adm, topic, memberPartitions)
	}
	for _, topic := range []string{"orders-eur", "orders-e1", "old-orders-eu"} {
		g.produce(topic, 30)
		delete(g.want, topic) // The topic does not match the pattern.
	}
	members := []*javaGroupMember{g.startMember(), g.startMember(), g.startMember()}
	g.waitUntil("each member to own two partitions", func() bool { return ownedPartitionCounts(members) == "2 2 2" })

	g.produce("orders-eu", 1500)
	g.produce("orders-us", 1500)
	g.waitUntil("a third to be taken", func() bool { return g.consumedCount() >= 1000 })
	b.Kill(t)
	b.Start(t)
	integration.CreateTopic(t, adm, "orders-as", memberPartitions)
	g.produce("orders-as", 900)
	g.waitUntil("each member to own three partitions", func() bool { return ownedPartitionCounts(members) == "3 3 3" })
	g.waitUntil("all to be taken", func() bool { return g.consumedCount() >= 3900 })

	members[1].program.CloseStdinAndWait(t)
	members = append(members[:1], members[2])
	g.waitUntil("the rest of the members to own all", func() bool { s := ownedPartitionCounts(members); return s == "4 5" || s == "5 4" })
	g.produce("orders-eu", 1500)
	members = append(members, g.startMember())
	g.waitUntil("some more to be taken", func() bool { return g.consumedCount() >= 4000 })
	b.Kill(t)
	b.Start(t)
	g.produce("orders-us", 600)
	g.waitUntil("the newcomer to own its share", func() bool { return ownedPartitionCounts(members) == "3 3 3" })
	g.waitUntil("the rest to be taken", func() bool { return g.consumedCount() >= 6000 })
	for _, m := range members {
		m.program.CloseStdinAndWait(t)
	}
	g.checkConsumedOnce(adm)
}

// TestJavaPatternRefused checks that the broker rejects a regular expression that is valid in Java
// but not in RE2, and that the Java client reports the error.
func TestJavaPatternRefused(t *testing.T) {
	integration.RequireJava(t)
	b := integration.NewBroker(t)
	b.Start(t)
	g := &regexConsumerGroup{t: t, addr: b.Addr()}
	m := g.startMemberWithPattern(`orders-(?!eu)[a-z]+`)
	m.program.Wait(t, integration.ProgramEndsIn)
	if !m.wasRejected() {
		t.Errorf("the member was not told that its expression is none; it wrote\n%s", m.program.Log.String())
	}
	// The client also logs an error. Without its settings, log4j would put that among the lines that the tests parse.
	for _, line := range g.bad {
		t.Errorf("the member wrote %q to its standard output", line)
	}
}

// consumedRecord is a record that a group member has consumed.
type consumedRecord struct {
	topic     string
	partition int32
	offset    int64
	value     string
}

// regexConsumerGroup is a consumer group with a regex subscription. It tracks the records that the group
// should consume and those that it has consumed.
type regexConsumerGroup struct {
	t    *testing.T
	addr string
	want map[string][]string // By topic, the values in the order produced.

	mu    sync.Mutex
	taken map[consumedRecord]int // How often each record was consumed.
	bad   []string
}

// javaGroupMember is a Java process that is a member of the consumer group.
type javaGroupMember struct {
	program *integration.Program
	mu      struct {
		sync.Mutex
		partitions string // The number of partitions that the member owns.
		refused    bool
	}
}

func (g *regexConsumerGroup) startMember() *javaGroupMember {
	return g.startMemberWithPattern(memberPattern)
}

func (g *regexConsumerGroup) startMemberWithPattern(pattern string) *javaGroupMember {
	g.t.Helper()
	m := &javaGroupMember{}
	m.program = integration.StartJava(g.t, func(line string) { g.handleOutputLine(m, line) }, "Member", g.addr, memberGroup, pattern)
	return m
}

// handleOutputLine parses one line of a member's output and records what it reports.
func (g *regexConsumerGroup) handleOutputLine(m *javaGroupMember, line string) {
	what, rest, _ := strings.Cut(line, "\t")
	switch what {
	case "owns", "refused":
		m.mu.Lock()
		defer m.mu.Unlock()
		m.mu.refused = what == "refused"
		m.mu.partitions = rest
	case "record":
		g.mu.Lock()
		defer g.mu.Unlock()
		var r consumedRecord
		if _, err := fmt.Sscan(rest, &r.topic, &r.partition, &r.offset, &r.value); err != nil {
			g.bad = append(g.bad, line)
			return
		}
		g.taken[r]++
	default:
		g.mu.Lock()
		defer g.mu.Unlock()
		g.bad = append(g.bad, line)
	}
}

func (m *javaGroupMember) wasRejected() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.refused
}

// ownedPartitionCounts returns the number of partitions that each member owns, for example "2 2 2".
func ownedPartitionCounts(members []*javaGroupMember) string {
	var all []string
	for _, m := range members {
		m.mu.Lock()
		all = append(all, m.mu.partitions)
		m.mu.Unlock()
	}
	return strings.Join(all, " ")
}

// consumedCount returns the number of distinct records that the members have consumed.
func (g *regexConsumerGroup) consumedCount() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.taken)
}

func (g *regexConsumerGroup) waitUntil(what string, ok func() bool) {
	g.t.Helper()
	if err := integration.Poll(4*time.Minute, integration.Often, integration.Condition(what, ok)); err != nil {
		g.t.Fatalf("%v; %d records are taken", err, g.consumedCount())
	}
}

// produce writes n records to a topic, round-robin over its partitions.
func (g *regexConsumerGroup) produce(topic string, n int) {
	g.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(g.addr), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		g.t.Fatal(err)
	}
	defer cl.Close()
	var rs []*kgo.Record
	for range n {
		i := len(g.want[topic])
		value := topic + "/" + strconv.Itoa(i)
		g.want[topic] = append(g.want[topic], value)
		rs = append(rs, &kgo.Record{Partition: int32(i % memberPartitions), Value: []byte(value)})
	}
	if err := cl.ProduceSync(g.t.Context(), rs...).FirstErr(); err != nil {
		g.t.Fatal(err)
	}
}

// checkConsumedOnce checks that the group consumed every produced record exactly once, and that its committed
// offsets equal the end offsets.
func (g *regexConsumerGroup) checkConsumedOnce(adm *kadm.Client) {
	g.t.Helper()
	for _, line := range g.bad {
		g.t.Errorf("a member wrote %q", line)
	}
	total := 0
	committed, err := adm.FetchOffsets(g.t.Context(), memberGroup)
	if err != nil {
		g.t.Fatal(err)
	}
	for topic, values := range g.want {
		var ends [memberPartitions]int64
		for i, value := range values {
			total++
			p := i % memberPartitions
			r := consumedRecord{topic, int32(p), ends[p], value}
			ends[p]++
			if n := g.taken[r]; n != 1 {
				g.t.Errorf("%s was taken %d times from partition %d, offset %d", value, n, p, r.offset)
			}
		}
		for p, end := range ends {
			if o, ok := committed.Lookup(topic, int32(p)); !ok || o.At != end {
				g.t.Errorf("%s-%d: offset %d is committed, want %d", topic, p, o.At, end)
			}
		}
	}
	if len(g.taken) != total {
		g.t.Errorf("%d records were taken, want %d", len(g.taken), total)
	}
}
