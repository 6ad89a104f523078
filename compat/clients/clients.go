package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/compat/clients/script"
)

// The kinds of clients. Each kind has its own table in the report, because Kafka Streams and
// Kafka Connect run their own test scripts.
const (
	general      = "clients"
	kafkaStreams = "Kafka Streams"
	kafkaConnect = "Kafka Connect"
)

// clientUnderTest describes a Kafka client library and the commands that install and run it.
type clientUnderTest struct {
	name, version, kind string
	needs               []clientInstallStep // Installation steps, in order.
	command             []string            // The program that runs the scripts.
}

// clientInstallStep is one step in installing a Kafka client for the tests. Several clients may share a
// step.
type clientInstallStep struct {
	name string
	run  []string
	dir  string
}

// allowance is the total time limit for running all test scripts of one client. Each script also
// has its own timeout.
const allowance = 6 * time.Minute

// allClients returns all Kafka clients to test, in the order of the report. It reads the client
// versions from the dependency lock files. The parameter "here" is the directory of this Go module.
func allClients(here string) []clientUnderTest {
	work := filepath.Join(here, ".work")
	bin := func(name string) string { return filepath.Join(work, "bin", name) }
	at := func(dir string) string { return filepath.Join(here, dir) }

	venv := clientInstallStep{"a Python environment", []string{"python3", "-m", "venv", filepath.Join(work, "venv")}, here}
	pip := clientInstallStep{"Python's clients", []string{
		filepath.Join(work, "venv", "bin", "pip"), "install", "-q", "--disable-pip-version-check", "-r", at("python/requirements.txt"),
	}, here}
	npm := clientInstallStep{"JavaScript's clients", []string{"npm", "ci", "--silent"}, at("node")}
	golang := clientInstallStep{"Go's clients", []string{"go", "build", "-o", filepath.Join(work, "bin") + "/", "./franzgo", "./sarama", "./kafkago", "./kcat"}, here}
	kcat := clientInstallStep{"kcat", []string{"kcat", "-V"}, here}

	python := func(name, module string) clientUnderTest {
		return clientUnderTest{name, readPinnedVersion(at("python/requirements.txt"), name+"=="), general, []clientInstallStep{venv, pip}, []string{filepath.Join(work, "venv", "bin", "python"), at("python/run_" + module + ".py")}}
	}
	gone := func(name, module, program string, args ...string) clientUnderTest {
		return clientUnderTest{name, readPinnedVersion(at("go.mod"), module+" "), general, []clientInstallStep{golang}, append([]string{bin(program)}, args...)}
	}
	java := func(name, folder, class, kind string) clientUnderTest {
		jars := filepath.Join(work, "java-"+folder)
		return clientUnderTest{
			name, readXMLElement(at("java/"+folder+"/pom.xml"), "kafka.version"), kind,
			[]clientInstallStep{{"Java's " + folder + " clients", []string{at("java/build"), folder, work}, here}},
			[]string{
				"java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
				"-cp", filepath.Join(jars, "classes") + ":" + filepath.Join(jars, "libs", "*"), class,
			},
		}
	}
	list := []clientUnderTest{
		java("kafka-clients", "current", "Clients", general),
		java("kafka-clients-old", "old", "Clients", general),
		python("confluent-kafka", "confluent"),
		{"kcat", "from PATH", general, []clientInstallStep{golang, kcat}, []string{bin("kcat")}},
		python("aiokafka", "aiokafka"),
		python("kafka-python", "kafka_python"),
		{"kafkajs", readPinnedVersion(at("node/package.json"), `"kafkajs": "`), general, []clientInstallStep{npm}, []string{"node", at("node/run.js")}},
		gone("franz-go", "github.com/twmb/franz-go", "franzgo"),
	}
	for _, release := range []string{"1.0.0", "2.8.0", "4.0.0"} {
		list = append(list, gone("sarama as "+release, "github.com/IBM/sarama", "sarama", "--release", release))
	}
	list = append(list, gone("kafka-go", "github.com/segmentio/kafka-go", "kafkago"))

	for _, part := range []struct {
		name, kind string
		options    []string
	}{{"Kafka Streams", kafkaStreams, nil}, {"Kafka Connect", kafkaConnect, []string{"-Dconnect=yes"}}} {
		c := java(part.name, "streams", "Streams", part.kind)
		options := append(part.options, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
		c.command = slices.Insert(c.command, 1, options...)
		list = append(list, c)
	}
	return list
}

// readPinnedVersion reads a client's version from a dependency file. It finds the first line that
// starts with prefix and returns the rest of that line, or "?" if there is none.
func readPinnedVersion(file, prefix string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		return "?"
	}
	for line := range strings.Lines(string(text)) {
		if after, ok := strings.CutPrefix(strings.TrimSpace(line), prefix); ok {
			return strings.Trim(strings.TrimSpace(after), `",`)
		}
	}
	return "?"
}

// installClients runs the installation steps and records which clients could not be installed.
func installClients(ctx context.Context, here string, list []clientUnderTest, columns []ClientResults, progress io.Writer) {
	done := map[string]error{}
	for i, c := range list {
		for _, s := range c.needs {
			if _, ok := done[s.name]; !ok {
				fmt.Fprintln(progress, "installing", s.name)
				done[s.name] = s.execute(ctx)
			}
			if err := done[s.name]; err != nil {
				fmt.Fprintf(progress, "    %s is not had: %v\n", c.name, err)
				columns[i].NotHad = err.Error()
				break
			}
		}
	}
}

func (s clientInstallStep) execute(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.run[0], s.run[1:]...)
	cmd.Dir = s.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		return fmt.Errorf("%s: %w: %s", s.name, err, lines[len(lines)-1])
	}
	return nil
}

// runTestScripts runs a client's test scripts and returns their results. The client's other output goes
// to a file in the work directory.
func (c clientUnderTest) runTestScripts(ctx context.Context, bootstrap string, s commandLineFlags, work string) []script.Result {
	ctx, cancel := context.WithTimeout(ctx, allowance)
	defer cancel()
	args := append(append([]string{"-n", "5"}, c.command...), "--bootstrap", bootstrap, "--script", s.script)
	if s.corrupt {
		args = append(args, "--corrupt")
	}
	cmd := exec.CommandContext(ctx, "nice", args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	var out bytes.Buffer
	cmd.Stdout = &out
	if log, err := os.Create(filepath.Join(work, strings.ReplaceAll(c.name, " ", "-")+".log")); err == nil {
		defer func() { _ = log.Close() }()
		cmd.Stderr = log
	}
	err := cmd.Run()
	results, bad := readScriptResults(&out)
	if err == nil {
		err = bad
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("not done after %v", allowance)
	}
	if err != nil {
		results = append(results, script.Result{Script: "(the runner)", Error: err.Error()})
	}
	return results
}

// readScriptResults parses the test script results that a client's test program prints.
func readScriptResults(out io.Reader) ([]script.Result, error) {
	var results []script.Result
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		if len(bytes.TrimSpace(lines.Bytes())) == 0 {
			continue
		}
		var r script.Result
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil || r.Script == "" {
			return results, fmt.Errorf("not a result: %.200q", lines.Text())
		}
		results = append(results, r)
	}
	return results, lines.Err()
}
