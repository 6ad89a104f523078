package clients

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
)

var runStreamsGroups = flag.Bool("streams-groups", false, "run the slow test of Kafka Streams with group.protocol=streams")

const streamsGroupID = "word-count"

// TestStreamsGroupAcrossKill checks that a Kafka Streams word count with group.protocol=streams
// counts every word exactly once. The application first runs with the classic protocol, and then as
// two processes of a streams group with standby tasks. The test kills the broker and later one of the
// processes. It also inspects the group with Apache Kafka's kafka-streams-groups.
func TestStreamsGroupAcrossKill(t *testing.T) {
	if !*runStreamsGroups {
		t.Skip("make check WHAT=clients/streams-groups runs this test")
	}
	integration.RequireJava(t)
	b := newBrokerWithSettings(t, "group.streams.num.standby.replicas=1",
		"group.streams.min.session.timeout.ms=15000", "group.streams.session.timeout.ms=15000",
		"group.streams.min.heartbeat.interval.ms=1000", "group.streams.heartbeat.interval.ms=1000",
		"group.streams.topology.description.plugin.class=org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin")
	b.Start(t)
	adm := integration.NewAdminClient(t, b.Addr())
	integration.CreateTopic(t, adm, streamsInput, streamsPartitions)
	integration.CreateTopic(t, adm, streamsOutput, streamsPartitions)
	var out valuesByPartition
	reader := integration.StartJava(t, out.addLine, "Reader", b.Addr(), streamsOutput, "read_committed")
	startApp := func(settings ...string) *integration.Program {
		args := append([]string{b.Addr(), streamsGroupID, streamsInput, streamsOutput, t.TempDir()}, settings...)
		return integration.StartJava(t, func(string) {}, "WordCount", args...)
	}
	waitFor := func(what string, done func() bool) {
		t.Helper()
		if err := integration.Poll(3*time.Minute, integration.Often, integration.Condition(what, done)); err != nil {
			t.Fatalf("%v; %d words are counted", err, out.len())
		}
	}
	waitForState := func(state string) {
		waitFor("the state "+state, func() bool {
			groups, err := adm.ListGroups(t.Context())
			return err == nil && groups[streamsGroupID].State == state
		})
	}
	rng, want := rand.New(rand.NewPCG(1, 2)), map[string]int{}
	countPart := func(interrupt func()) {
		before := out.len()
		produceLines(t, b.Addr(), rng, want)
		waitFor("the first counts of a part", func() bool { return out.len() > before })
		produceLines(t, b.Addr(), rng, want)
		interrupt()
		t.Logf("%d words were not counted yet", before+2*streamsLines*streamsWords-out.len())
		waitFor("all counts of a part", func() bool { return out.len() >= before+2*streamsLines*streamsWords })
	}

	classic := startApp()
	countPart(func() {})
	classic.CloseStdinAndWait(t)
	waitForState("Empty")

	survivor, victim := startApp("group.protocol=streams", "application.server=a:1"), startApp("group.protocol=streams", "application.server=b:1")
	waitForState("Stable")
	waitFor("standby tasks", func() bool {
		return strings.Contains(runStreamsGroupsTool(t, b, "--describe --members", "ACTIVE"), "STANDBY")
	})
	runStreamsGroupsTool(t, b, "--describe --topology", `(?s)Source: .*lines.*Sink: .*counts`)
	countPart(func() {
		b.Kill(t)
		b.Start(t)
	})
	countPart(victim.Kill)
	survivor.CloseStdinAndWait(t)
	reader.CloseStdinAndWait(t)
	checkCounts(t, &out, want)

	waitForState("Empty")
	runStreamsGroupsTool(t, b, "--describe --state", `Empty\s+0`)
	runStreamsGroupsTool(t, b, "--reset-offsets --input-topic lines --shift-by -7 --execute", fmt.Sprint(`lines\s+3\s+`, 6*streamsLines/streamsPartitions-7))
	runStreamsGroupsTool(t, b, "--delete --delete-all-internal-topics", `(?s)was successful.*internal topics.*was successful`)
	b.Stop(t)
	integration.VerifyWithDumpLogTool(t, b.Dir())
}

// runStreamsGroupsTool runs kafka-streams-groups for the group. Its output must match the pattern.
func runStreamsGroupsTool(t *testing.T, b integration.Broker, args, pattern string) string {
	t.Helper()
	all := append(strings.Fields(args), "--bootstrap-server", b.Addr(), "--group", streamsGroupID, "--timeout", "120000")
	out, err := exec.CommandContext(t.Context(), integration.ApacheToolPath(t, "kafka-streams-groups"), all...).CombinedOutput()
	t.Logf("kafka-streams-groups %s:\n%s", args, out)
	if err != nil || !regexp.MustCompile(pattern).Match(out) {
		t.Errorf("want success and output that matches %q; error: %v", pattern, err)
	}
	return string(out)
}

// newBrokerWithSettings is like NewBroker. Each setting has the form NAME=VALUE.
func newBrokerWithSettings(t *testing.T, settings ...string) integration.Broker {
	t.Helper()
	if *integration.Against == "moldau" {
		var args []string
		for _, setting := range settings {
			args = append(args, "--set", setting)
		}
		return integration.NewMoldauBroker(t, args...)
	}
	path := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(path, []byte(strings.Join(settings, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("APACHE_PROPERTIES", path)
	return integration.NewBroker(t)
}
