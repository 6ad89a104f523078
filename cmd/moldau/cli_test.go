package main

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/cli"
	"github.com/moldau-broker/moldau/internal/client"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// executeCommand runs a command line and returns what it printed and its exit code.
func executeCommand(t *testing.T, stdin string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	root := rootCommand()
	var out, errs bytes.Buffer
	root.SetIn(strings.NewReader(stdin))
	root.SetOut(&out)
	root.SetErr(&errs)
	root.SetArgs(args)
	err := root.ExecuteContext(t.Context())
	if err != nil {
		errs.WriteString("moldau: " + err.Error() + "\n")
	}
	return out.String(), errs.String(), cli.ExitCode(err)
}

// checkGoldenSession runs command lines against the broker at addr, and compares their output and exit codes
// with a golden file.
func checkGoldenSession(t *testing.T, golden, addr string, lines []string) {
	t.Helper()
	var got strings.Builder
	for _, line := range lines {
		stdin, cmd := "", line
		if before, after, ok := strings.Cut(line, " | "); ok {
			stdin, cmd = strings.ReplaceAll(strings.TrimPrefix(before, "printf "), `\n`, "\n"), after
		}
		args := strings.Fields(cmd)
		for i := range args {
			args[i] = strings.Trim(args[i], "'")
		}
		full := args
		if addr != "" {
			full = append(full, "--bootstrap-server", addr)
		}
		out, errs, code := executeCommand(t, stdin, full...)
		got.WriteString("$ moldau " + cmd + "\n" + out + errs)
		if code != 0 {
			got.WriteString("exit " + string(rune('0'+code)) + "\n")
		}
	}
	text := strings.ReplaceAll(got.String(), "moldau version "+version, "moldau version VERSION")
	if addr != "" {
		text = strings.ReplaceAll(text, addr, "HOST:PORT")
		_, port, _ := strings.Cut(addr, ":")
		text = regexp.MustCompile(`\b`+port+`\b`).ReplaceAllString(text, "PORT")
	}
	text = regexp.MustCompile(`cluster [A-Za-z0-9_-]{22}`).ReplaceAllString(text, "cluster CLUSTER-ID")
	text = regexp.MustCompile(`note: \w+ ago`).ReplaceAllString(text, "note: TIME ago")
	text = regexp.MustCompile(`[ \t]+`).ReplaceAllString(text, " ")
	checkGoldenFile(t, filepath.Join("testdata", golden), text)
}

func checkGoldenFile(t *testing.T, path, text string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff(string(must(os.ReadFile(path))), text); diff != "" {
		t.Errorf("%s (-update rewrites it):\n%s", path, diff)
	}
}

func TestPageOfSettingsIsCurrent(t *testing.T) {
	page, _, _ := executeCommand(t, "", "settings", "--format", "markdown")
	checkGoldenFile(t, "../../docs/reference/all-settings.md", page)
}

func TestSessions(t *testing.T) {
	mb := brokertest.Start(t)
	checkGoldenSession(t, "topics.golden", mb.Addr(), []string{
		"topics create orders -p 2 -c retention.ms=5000",
		"topics create orders",
		"topics create orders --if-not-exists",
		"topics create bad/name",
		"topics list",
		"topics list --format json",
		"topics describe orders",
		"topics describe nothing",
		"topics alter orders -p 3 --set retention.ms=6000",
		"topics alter orders",
		"topics alter orders --set retention.ms=soon",
		"configs describe --topic orders",
		"topics describe orders",
		"topics delete nothing",
		"topics delete orders --apply",
		"topics list",
	})
	checkGoldenSession(t, "records.golden", mb.Addr(), []string{
		"topics create --topic lines --partitions 1 --replication-factor 1",
		`printf one\ntwo\nthree\n | produce lines`,
		`printf k:v\n | produce lines -k : -H h=1 -H h=2 -z zstd --acks 1`,
		`printf no separator | produce lines -k :`,
		`printf x | produce lines -z brotli`,
		"consume --topic lines --from-beginning",
		"consume lines --from-beginning --offset latest",
		"consume lines --offset latest",
		"consume lines -o 2100-01-01T00:00:00Z",
		"consume lines --property print.key=true",
		`consume lines -o -2 --output %o:%k=%v[%h{%k=%v}]\n`,
		`consume lines -o 1 -n 1 --output %p/%o\t%v\n`,
		"consume lines -p 7",
		"consume lines -o sometime",
		"consume lines --output %q",
		"consume lines -g readers -n 3",
		"groups list",
		"groups describe --group readers",
		"groups reset-offsets readers --to -1 --dry-run",
		"groups reset-offsets readers --to beginning --apply",
		"consume lines -g readers -n 1",
		"groups delete readers --apply",
		"groups describe readers",
	})
	checkGoldenSession(t, "cluster.golden", mb.Addr(), []string{
		"cluster", "doctor", "configs describe --broker 1", "configs alter --broker 1 --set log.retention.ms=1000 --apply",
		"configs describe --broker 1", "configs alter --broker 1 --unset log.retention.ms", "configs describe",
	})
}

// TestDescribeNewerGroups covers the groups that the classic DescribeGroups does not describe.
func TestDescribeNewerGroups(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("lines", 1))
	mb.Produce("lines", make([]brokertest.Record, 3)...)
	cl := must(client.NewClient(time.Minute, kgo.SeedBrokers(mb.Addr())))
	defer cl.Close()
	var offsets kadm.Offsets
	offsets.AddOffset("lines", 0, 1, -1)
	join := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	join.Group, join.MemberID, join.ProcessID, join.RebalanceTimeoutMillis = "app", "member-1", new("process"), 60_000
	join.ActiveTasks, join.StandbyTasks, join.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	join.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
		Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "0", SourceTopics: []string{"lines"}}},
	}
	consumer := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	consumer.Group, consumer.MemberID, consumer.RebalanceTimeoutMillis = "readers", "member-2", 60_000
	consumer.SubscribedTopicNames, consumer.Topics = []string{"lines"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	if err := cl.RetryUntilCoordinatorReady(t.Context(), func() error {
		if altered, err := cl.AlterShareGroupOffsets(t.Context(), "queue", offsets); err != nil || altered.Error() != nil {
			return errors.Join(err, altered.Error())
		}
		streams, plain := must(join.RequestWith(t.Context(), cl.Raw.SeedBrokers()[0])), must(consumer.RequestWith(t.Context(), cl.Raw))
		return errors.Join(client.ErrorFromCode(streams.ErrorCode, streams.ErrorMessage), client.ErrorFromCode(plain.ErrorCode, plain.ErrorMessage))
	}); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"queue": `queue +Empty +lines +0 +1 +- +2 `, "app --members": `app +member-1 `,
		"readers": `readers +\w+ +lines +0 +- +3 +- +member-2`, "readers --members": `readers +member-2 `,
	} {
		out, errs, code := executeCommand(t, "", strings.Fields("groups describe "+args+" -b "+mb.Addr())...)
		if code != 0 || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("%s: exit %d: %s%s", args, code, out, errs)
		}
	}
}

func TestWithoutBroker(t *testing.T) {
	checkGoldenSession(t, "offline.golden", "", []string{
		"--help", "topics --help", "consume --help", "produce --help", "groups --help", "serve --help", "doctor --help",
		"settings retention.ms num.io.threads no.such.setting",
		"settings retention.ms --format json",
		"topics list --bootstrap-server 127.0.0.1:1 --timeout 1s",
		"topics paint", "topics create", "serve --log-level loud", "serve --set nonsense", "topics list --format xml",
		"dump-log testdata/no-such.log", "--version", "serve no-such.properties", "serve a --config b", "serve --override nonsense",
	})
}

func TestLinesGoThroughUnchanged(t *testing.T) {
	mb := brokertest.Start(t)
	lines := strings.Repeat("a line of text\n\nanother, after an empty one\n", 5000)
	if _, errs, code := executeCommand(t, lines, "produce", "text", "-q", "-p", "0", "-b", mb.Addr()); code != 0 {
		t.Fatal(errs)
	}
	out, errs, code := executeCommand(t, "", "consume", "text", "-b", mb.Addr())
	if code != 0 || out != lines {
		t.Errorf("%d bytes came out of %d: %s", len(out), len(lines), errs)
	}
}
