//go:build mixed

package mixed

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// threeCombinedNodes returns three nodes of a product. Each is both a broker and a controller.
func threeCombinedNodes(p product) []*node {
	return []*node{{product: p, roles: combined}, {product: p, roles: combined}, {product: p, roles: combined}}
}

// TestStartWithoutFormat checks that three unformatted Moldau nodes form a cluster, in whichever
// order they are launched. It logs how long the start takes.
func TestStartWithoutFormat(t *testing.T) {
	for _, quorum := range []string{bootstrapServers, staticVoters} {
		var took []time.Duration
		for _, order := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
			c := newCluster(t, quorum, "", threeCombinedNodes(moldau)...)
			took = append(took, c.start(c.nodes[order[0]], c.nodes[order[1]], c.nodes[order[2]]).Round(time.Millisecond))
			c.createTopic("t", 1, 2, 3)
			for _, n := range c.nodes {
				n.kill()
			}
		}
		t.Logf("%s: all nodes served after %v", quorum, took)
	}
}

// TestToolsAnswerAlike checks that Apache Kafka's command-line tools print the same output for a
// Moldau cluster as for an Apache Kafka cluster, apart from ids and numbers.
func TestToolsAnswerAlike(t *testing.T) {
	theirs := newCluster(t, bootstrapServers, "", threeCombinedNodes(apache)...)
	var initial []string
	for _, n := range theirs.nodes {
		initial = append(initial, fmt.Sprintf("%d@%s:directory%[1]d00000000000A", n.id, n.controllerAddr))
	}
	for _, n := range theirs.nodes {
		n.format(t, "--initial-controllers", strings.Join(initial, ","))
	}
	ours := newCluster(t, bootstrapServers, "", threeCombinedNodes(moldau)...)
	ours.start(slices.Concat(ours.nodes, theirs.nodes)...)

	for _, command := range []string{
		"kafka-metadata-quorum --bootstrap-server BROKER describe --status",
		"kafka-metadata-quorum --bootstrap-server BROKER describe --replication",
		"kafka-metadata-quorum --bootstrap-controller CONTROLLER describe --status",
		"kafka-cluster cluster-id --bootstrap-server BROKER",
		"kafka-cluster list-endpoints --bootstrap-server BROKER",
		"kafka-cluster list-endpoints --bootstrap-controller CONTROLLER",
		"kafka-features --bootstrap-server BROKER describe",
	} {
		var shapes [2][]string
		for i, c := range []*cluster{theirs, ours} {
			out := c.runTool("", command)
			t.Logf("%s on %s:\n%s", command, c.nodes[0].product, out)
			shapes[i] = normalizeOutput(out)
		}
		if diff := cmp.Diff(shapes[0], shapes[1]); diff != "" {
			t.Errorf("%s (-Apache +Moldau):\n%s", command, diff)
		}
	}

	// A client that sends Metadata to a controller listener must get the same error from both
	// clusters.
	var refusals [2]string
	for i, c := range []*cluster{theirs, ours} {
		_, err := kmsg.NewPtrMetadataRequest().RequestWith(c.timeoutContext(), c.newClient(kgo.SeedBrokers(c.nodes[0].controllerAddr)).SeedBrokers()[0])
		refusals[i] = fmt.Sprint(err)
	}
	if refusals[0] != refusals[1] {
		t.Errorf("Metadata on a controller listener: %q, Apache Kafka: %q", refusals[1], refusals[0])
	}
}

// runTool runs a command line with one of Apache Kafka's tools and returns the output. It replaces the
// words BROKER and CONTROLLER with the addresses of a running node.
func (c *cluster) runTool(input, command string) string {
	c.Helper()
	n := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.process != nil })]
	words := strings.Fields(strings.NewReplacer("BROKER", n.addr, "CONTROLLER", n.controllerAddr).Replace(command))
	return apache.runTool(c.T, input, words[0], words[1:]...)
}

var (
	anyID     = regexp.MustCompile(`[\w-]{22}`)
	anyNumber = regexp.MustCompile(`\d+`)
)

// normalizeOutput returns the sorted lines of a tool's output. It replaces ids and numbers with placeholders,
// because they differ between any two clusters. It keeps the levels of features.
func normalizeOutput(out string) (lines []string) {
	for line := range strings.Lines(out) {
		if strings.HasPrefix(line, "Feature:") {
			line, _, _ = strings.Cut(line, "Epoch:")
		} else {
			line = anyNumber.ReplaceAllString(anyID.ReplaceAllString(line, "ID"), "N")
		}
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	slices.Sort(lines)
	return lines
}

// TestQuickStart checks that Kafka's quick start for several brokers works on Moldau with Apache
// Kafka's scripts. It also checks that a controller can rejoin the quorum after it has lost its disk.
func TestQuickStart(t *testing.T) {
	c := newCluster(t, bootstrapServers, "offsets.topic.replication.factor=3\n", threeCombinedNodes(moldau)...)
	c.start(c.nodes...)
	describe := func(isr ...int32) *node {
		t.Helper()
		leader := c.awaitISR("quick", isr...)
		out := c.runTool("", "kafka-topics --bootstrap-server BROKER --describe --topic quick")
		t.Log(out)
		if !regexp.MustCompile(fmt.Sprintf(`Leader: %d\s+Replicas: \d,\d,\d\s+Isr: (\d,?){%d}\s`, leader, len(isr))).MatchString(out) {
			t.Errorf("want leader %d and the in-sync replicas %v", leader, isr)
		}
		return c.nodes[leader-1]
	}
	var lines strings.Builder
	for i := range 2000 {
		fmt.Fprintln(&lines, "line", i)
	}
	consume := func() {
		t.Helper()
		got := c.runTool("", "kafka-console-consumer --bootstrap-server BROKER --topic quick --from-beginning --max-messages 2000 --timeout-ms 120000")
		if got != lines.String() {
			t.Errorf("consumed %d of 2000 lines, or others", strings.Count(got, "\n"))
		}
	}
	c.runTool("", "kafka-topics --bootstrap-server BROKER --create --topic quick --partitions 1 --replication-factor 3")
	leader := describe(1, 2, 3)
	c.runTool(lines.String(), "kafka-console-producer --bootstrap-server BROKER --topic quick")
	consume()
	leader.kill()
	describe(slices.DeleteFunc([]int32{1, 2, 3}, func(id int32) bool { return id == leader.id })...)
	consume()
	c.start(leader)
	describe(1, 2, 3)

	wiped := c.nodes[2]
	wiped.kill()
	if err := os.RemoveAll(wiped.dataDir()); err != nil {
		t.Fatal(err)
	}
	c.start(wiped)
	old := regexp.MustCompile(`old_directory_id=(\S+)`).FindStringSubmatch(wiped.output.String())
	if old == nil {
		t.Fatal("the log does not name the old directory id")
	}
	c.runTool("", "kafka-metadata-quorum --bootstrap-server BROKER remove-controller --controller-id 3 --controller-directory-id "+old[1])
	c.runTool("", "kafka-metadata-quorum --bootstrap-server BROKER --command-config "+wiped.settingsPath()+" add-controller")
	describe(1, 2, 3)
	c.nodes[0].kill() // The quorum needs the new voter now.
	describe(2, 3)
	consume()
}
