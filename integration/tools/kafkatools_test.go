// Package tools compares our command-line tools with Apache's, and runs Apache's tools against the broker.
package tools

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

// toolSessions is the directory of the session files. A session file is a list of command lines for
// Kafka's tools. The tests of package kafkatools use the same files.
const toolSessions = "../../cmd/moldau/internal/kafkatools/testdata/"

var sessionNames = flag.String("sessions", "*", "which sessions of command lines TestKafkaTools plays, a pattern")

// TestKafkaTools checks that Moldau's versions of Kafka's command-line tools behave like the
// originals. It runs the session files once with each set of tools, each time on a new broker of the
// same kind and configuration. For each command it compares standard output, the exit code and the
// first line of standard error. It ignores the rest of standard error, which holds Java stack traces
// and help texts.
func TestKafkaTools(t *testing.T) {
	java := newJavaTools(t)
	files, err := filepath.Glob(toolSessions + *sessionNames + ".session")
	if err != nil || len(files) == 0 {
		t.Fatalf("no sessions: %v", err)
	}
	ours := createToolSymlinks(t)
	brokers := map[string]func(t *testing.T) integration.Broker{
		"moldau": func(t *testing.T) integration.Broker {
			return integration.NewMoldauBroker(t, "--set", "group.initial.rebalance.delay.ms=0", "--set", "offsets.topic.num.partitions=4",
				"--set", "transaction.state.log.num.partitions=4", "--set", "offsets.topic.replication.factor=1")
		},
		"apache": func(t *testing.T) integration.Broker { return integration.NewApacheBroker(t) },
	}
	for _, kind := range []string{"moldau", "apache"} {
		t.Run(kind, func(t *testing.T) {
			apaches := runSessionFiles(t, brokers[kind](t), files, java.run)
			own := runSessionFiles(t, brokers[kind](t), files, func(t *testing.T, c toolInvocation) (string, string, int) { return runMoldauTool(t, ours, c) })
			for _, file := range files {
				t.Run(strings.TrimSuffix(filepath.Base(file), ".session"), func(t *testing.T) {
					for i, line := range readSessionFile(t, file) {
						if apaches[file][i] != own[file][i] {
							t.Errorf("%s\n%s", line.text, diffLines(apaches[file][i], own[file][i]))
						}
					}
				})
			}
		})
	}
}

// runSessionFiles starts b, runs the commands of the session files in order, and stops b. It returns the
// normalized result of each command, by file.
func runSessionFiles(t *testing.T, b integration.Broker, files []string, run func(*testing.T, toolInvocation) (stdout, stderr string, code int)) map[string][]string {
	t.Helper()
	b.Start(t)
	outcomes := map[string][]string{}
	for _, file := range files {
		dir := createSessionDir(t)
		for _, line := range readSessionFile(t, file) {
			c := line.parse(b.Addr(), dir)
			stdout, stderr, code := run(t, c)
			outcomes[file] = append(outcomes[file], line.formatResult(c, b.Addr(), stdout, stderr, code))
			line.awaitEffect(t, b)
		}
	}
	b.Stop(t)
	return outcomes
}

// createToolSymlinks returns a new directory with one symbolic link to the moldau binary for each Kafka tool
// name.
func createToolSymlinks(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	bin := integration.BinaryPath(t)
	help, err := exec.Command(bin, "tool", "--help").Output()
	if err != nil {
		t.Fatal(err)
	}
	_, list, ok := strings.Cut(string(help), "Tools: ")
	if !ok {
		t.Fatalf("moldau tool names no tools:\n%s", help)
	}
	list, _, _ = strings.Cut(list, ".\n")
	for name := range strings.SplitSeq(list, ", ") {
		if err := os.Symlink(bin, filepath.Join(dir, name+".sh")); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// toolCommandLine is one command line of a session file.
type toolCommandLine struct {
	text string
	// These fields come from annotations after " ## " at the end of the line. "any order" ignores the
	// order of the output lines; it is for tools that print in hash map order. "own stderr" ignores
	// standard error; it is for tools whose error text is random.
	anyOrder, ownStderr bool
	// ownExit comes from the annotation "own exit", for a failure after which Kafka's tool exits with 0.
	ownExit bool
	// gone comes from the annotation "gone NAME". After the command, the test waits until this topic
	// is no longer listed. Apache Kafka answers as soon as the controller has deleted a topic, but
	// the broker still lists the topic for a moment.
	gone string
	// made comes from the annotation "made NAME". After the command, the test waits until the leaders of this topic
	// answer. Apache Kafka answers before its broker has made the logs.
	made string
	// set comes from the annotation "set KIND NAME KEY VALUE". After the command, the test waits
	// until the config KEY has this value. KIND is topic or broker. The NAME "-" means the default
	// for all brokers, and the VALUE "-" means that the config is not set.
	set []string
}

func readSessionFile(t *testing.T, file string) []toolCommandLine {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var lines []toolCommandLine
	for text := range strings.Lines(string(content)) {
		text = strings.TrimSpace(text)
		if text == "" || strings.HasPrefix(text, "#") {
			continue
		}
		text, marks, _ := strings.Cut(text, " ## ")
		line := toolCommandLine{text: text, anyOrder: strings.Contains(marks, "any order"), ownStderr: strings.Contains(marks, "own stderr")}
		line.ownExit = strings.Contains(marks, "own exit")
		_, line.gone, _ = strings.Cut(marks, "gone ")
		_, line.made, _ = strings.Cut(marks, "made ")
		if _, set, ok := strings.Cut(marks, "set "); ok {
			line.set = strings.Fields(set)
		}
		lines = append(lines, line)
	}
	return lines
}

// createSessionDir creates the directory that session files refer to as $DIR, with the input files that
// they need.
func createSessionDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	node := "process.roles=broker,controller\nlisteners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093\n" +
		"controller.listener.names=CONTROLLER\nlog.dirs=" + filepath.ToSlash(dir) + "/node\n"
	for name, content := range map[string]string{
		"short.properties":     "default.api.timeout.ms=1500\nrequest.timeout.ms=1000\n",
		"node.properties":      node + "node.id=1\ncontroller.quorum.voters=1@127.0.0.1:9093\n",
		"no-node.properties":   node + "controller.quorum.voters=1@127.0.0.1:9093\n",
		"no-voters.properties": node + "node.id=1\n",
		"delete.json":          `{"partitions": [{"topic": "emptied", "partition": 0, "offset": 2}], "version": 1}`,
		"moved.json":           `{"version": 1, "topics": [{"topic": "moved"}, {"topic": "also"}]}`,
		"move.json": `{"partitions": [{"topic": "moved", "partition": 1, "replicas": [1]},
			{"topic": "also", "partition": 0, "replicas": [1], "log_dirs": ["any"]}]}`,
		"move-away.json": `{"partitions": [{"topic": "moved", "partition": 0, "replicas": [7]}]}`,
		"delete-twice.json": `{"partitions": [{"topic": "emptied", "partition": 0, "offset": 2},
			{"topic": "emptied", "partition": 0, "offset": 3}]}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// toolInvocation is one invocation of a tool, with its arguments, standard input and working directory.
type toolInvocation struct {
	tool  string // Without .sh.
	args  []string
	stdin string
	dir   string
}

// parse splits the command line as a simple shell would. Text in single quotes stays one word.
// Variables are expanded; $B is the broker's address. A printf command before a pipe becomes standard
// input, with its escapes expanded.
func (l toolCommandLine) parse(addr, dir string) toolInvocation {
	c := toolInvocation{dir: dir}
	text := l.text
	if input, rest, ok := strings.Cut(text, " | "); ok {
		quoted := strings.Trim(strings.TrimPrefix(input, "printf "), "'")
		c.stdin = strings.NewReplacer(`\n`, "\n", `\t`, "\t").Replace(quoted)
		text = rest
	}
	vars := strings.NewReplacer("$B", addr, "$QUIET", "2500", "$SHORT", filepath.Join(dir, "short.properties"), "$DIR", c.dir)
	var words []string
	for i, piece := range strings.Split(text, "'") {
		if i%2 == 1 {
			words = append(words, vars.Replace(piece))
			continue
		}
		for word := range strings.FieldsSeq(piece) {
			words = append(words, vars.Replace(word))
		}
	}
	c.tool, c.args = strings.TrimSuffix(words[0], ".sh"), words[1:]
	return c
}

// deletionNotes matches the counts that only Moldau's tools print.
var deletionNotes = regexp.MustCompile(`(?m)^note: deleting from topic .*\n`)

// formatResult returns the text that the test compares for a command: the normalized standard output, the
// exit code and the first line of standard error.
func (l toolCommandLine) formatResult(c toolInvocation, addr, stdout, stderr string, code int) string {
	clean := func(s string) string { return normalizeToolOutput(s, addr, c.dir) }
	out := strings.Split(clean(stdout), "\n")
	if l.anyOrder {
		slices.Sort(out)
	}
	first := ""
	if !l.ownStderr {
		first, _, _ = strings.Cut(clean(deletionNotes.ReplaceAllString(stderr, "")), "\n")
	}
	if l.ownExit {
		code = 0
	}
	return fmt.Sprintf("%s\nexit %d\nstderr %s", strings.Join(out, "\n"), code, first)
}

// awaitEffect waits until the broker shows the new topic, the deletion or the config change that the line's annotation
// names. It returns at once if there is no such annotation.
func (l toolCommandLine) awaitEffect(t *testing.T, b integration.Broker) {
	t.Helper()
	if l.gone == "" && l.made == "" && l.set == nil {
		return
	}
	adm := integration.NewAdminClient(t, b.Addr())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	integration.WaitUntil(t, time.Minute, "the effect of "+l.text, func() bool {
		if l.set != nil {
			return hasConfigValue(ctx, adm, l.set[0], l.set[1], l.set[2], l.set[3])
		}
		if l.made != "" {
			ends, err := adm.ListEndOffsets(ctx, l.made)
			return err == nil && len(ends[l.made]) > 0 && ends.Error() == nil
		}
		topics, err := adm.ListTopics(ctx)
		return err == nil && !topics.Has(l.gone)
	})
}

// hasConfigValue reports whether the dynamic config key of a topic or broker has the given value. The name "-"
// means the default for all brokers, and the value "-" means not set.
func hasConfigValue(ctx context.Context, adm *kadm.Client, kind, name, key, value string) bool {
	var found kadm.ResourceConfigs
	var err error
	source := kmsg.ConfigSourceDynamicTopicConfig
	switch {
	case kind == "topic":
		found, err = adm.DescribeTopicConfigs(ctx, name)
	case name == "-":
		source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
		found, err = adm.DescribeBrokerConfigs(ctx)
	default:
		source = kmsg.ConfigSourceDynamicBrokerConfig
		id, cerr := strconv.ParseInt(name, 10, 32)
		if cerr != nil {
			return false
		}
		found, err = adm.DescribeBrokerConfigs(ctx, int32(id))
	}
	if err != nil || len(found) != 1 || found[0].Err != nil {
		return false
	}
	now := "-"
	for _, c := range found[0].Configs {
		if c.Key == key && c.Source == source {
			now = c.MaybeValue()
		}
	}
	return now == value
}

// runMoldauTool runs Moldau's version of a tool, through its symbolic link in the directory bin.
func runMoldauTool(t *testing.T, bin string, c toolInvocation) (stdout, stderr string, code int) {
	t.Helper()
	cmd := exec.Command(filepath.Join(bin, c.tool+".sh"), c.args...)
	cmd.Dir, cmd.Stdin = c.dir, strings.NewReader(c.stdin)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		x, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			t.Fatal(err)
		}
		code = x.ExitCode()
	}
	return out.String(), errs.String(), code
}

// javaTools is a JVM that runs Apache Kafka's command-line tools, one at a time.
type javaTools struct {
	in      io.Writer
	answers *bufio.Scanner
	classes map[string]string
}

// newJavaTools starts the JVM, which ends with the test.
func newJavaTools(t *testing.T) *javaTools {
	t.Helper()
	integration.ApacheToolPath(t, "kafka-topics")
	j := &javaTools{classes: map[string]string{}}
	scripts, err := filepath.Glob(filepath.Join(integration.ApacheHome(), "bin", "*.sh"))
	if err != nil {
		t.Fatal(err)
	}
	for _, script := range scripts {
		text, err := os.ReadFile(script)
		if err != nil {
			t.Fatal(err)
		}
		if m := toolClass.FindSubmatch(text); m != nil {
			j.classes[strings.TrimSuffix(filepath.Base(script), ".sh")] = string(m[1])
		}
	}
	cmd := exec.Command("java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-Dlog4j2.configurationFile="+filepath.Join(integration.ApacheHome(), "bin", "log4j2-tools.properties"),
		"-cp", filepath.Join(integration.ApacheHome(), "libs", "*"), "testdata/ToolRunner.java")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("the JVM of the tools: %v", err)
		}
	})
	j.in, j.answers = in, bufio.NewScanner(out)
	return j
}

func (j *javaTools) run(t *testing.T, c toolInvocation) (stdout, stderr string, code int) {
	t.Helper()
	class, ok := j.classes[c.tool]
	if !ok {
		t.Fatalf("Apache's tools have no %s", c.tool)
	}
	input := filepath.Join(c.dir, "in")
	if err := os.WriteFile(input, []byte(c.stdin), 0o644); err != nil {
		t.Fatal(err)
	}
	fields := append([]string{c.dir, class, input}, c.args...)
	if _, err := fmt.Fprintln(j.in, strings.Join(fields, "\x01")); err != nil {
		t.Fatal(err)
	}
	if !j.answers.Scan() {
		t.Fatalf("the JVM of the tools ended over %s %v", c.tool, c.args)
	}
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(c.dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	code, err := strconv.Atoi(read("code"))
	if err != nil {
		t.Fatal(err)
	}
	return read("out"), read("err"), code
}

var (
	toolTime = regexp.MustCompile(`\[\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3}\]`)
	// Apache Kafka's console consumer recommends a protocol that Moldau's console consumer does not
	// support.
	toolAdvice = regexp.MustCompile(`The consumer rebalance protocol \(KIP-848\) is production-ready.*\n`)
	// These patterns match the offsets, epochs and fetch times of the metadata quorum, which vary
	// between runs.
	toolQuorum     = regexp.MustCompile(`((?:HighWatermark|LeaderEpoch|  Epoch): +|(?m:^1) +\t\S+\t)\d+ *`)
	toolAgo        = regexp.MustCompile(`\b(\d{13}|\d+ ms ago) +|Last(Fetch|CaughtUp)Timestamp *|LogEndOffset *`)
	toolController = regexp.MustCompile(`CONTROLLER://127.0.0.1:\d+`)
	toolPort       = regexp.MustCompile(`(?m)^(1 +127\.0\.0\.1 )\d+ *`) // A port in a separate table column.
	toolClass      = regexp.MustCompile(`libs/\*" ([\w.]+) "\$@"`)
	toolLogDirs    = regexp.MustCompile(`"log_dirs":\["[^a][^"]*"\]`)
	toolAdmin      = regexp.MustCompile(`(admin|adminclient)-\d+`)
	// The features of a new cluster depend on the broker, not on the tool.
	toolFeatures = regexp.MustCompile(`records=\[.*\], metadataVersionLevel`)
	toolID       = regexp.MustCompile(`\b[A-Za-z0-9_-]{22}\b`)
)

// normalizeToolOutput replaces the parts of a tool's output that vary between runs, such as times, ports
// and ids.
func normalizeToolOutput(s, addr, dir string) string {
	s = toolAdvice.ReplaceAllString(s, "")
	s = toolQuorum.ReplaceAllString(s, "${1}N")
	s = toolController.ReplaceAllString(s, "CONTROLLER://HOST:PORT")
	s = toolLogDirs.ReplaceAllString(s, `"log_dirs":["DATA"]`)
	s = toolAgo.ReplaceAllString(s, "T")
	s = toolPort.ReplaceAllString(s, "${1}PORT ")
	s = strings.ReplaceAll(s, addr, "HOST:PORT")
	s = strings.ReplaceAll(s, dir, "DIR")
	s = toolAdmin.ReplaceAllString(s, "$1-N") // The JVM numbers its admin clients.
	s = toolFeatures.ReplaceAllString(s, "records=[], metadataVersionLevel")
	s = toolTime.ReplaceAllString(s, "[TIME]")
	var out strings.Builder
	last := 0
	for _, at := range toolID.FindAllStringIndex(s, -1) {
		out.WriteString(s[last:at[0]])
		last = at[1]
		if strings.HasPrefix(s[last:], "(") { // This is a request name that is as long as an id.
			out.WriteString(s[at[0]:last])
		} else {
			out.WriteString("ID")
		}
	}
	return out.String() + s[last:]
}

// diffLines formats the lines in which Apache Kafka's output a and Moldau's output b differ.
func diffLines(a, b string) string {
	var out strings.Builder
	x, y := strings.Split(a, "\n"), strings.Split(b, "\n")
	for i := range max(len(x), len(y)) {
		at := func(lines []string) string {
			if i < len(lines) {
				return lines[i]
			}
			return "(no line)"
		}
		if at(x) != at(y) {
			fmt.Fprintf(&out, "  line %d\n    theirs %q\n    ours   %q\n", i+1, at(x), at(y))
		}
	}
	return out.String()
}
