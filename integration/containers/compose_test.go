package containers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// TestCompose checks the single-broker files in deploy/compose. The broker must serve clients on the
// host and Kafka's tools in another container. Its data must survive "down" and "up", and "down -v"
// must leave no container or volume behind.
func TestCompose(t *testing.T) {
	for name, tc := range map[string]struct {
		broker string   // The name of the broker's Compose service.
		topics []string // The topics that exist from the start, as "NAME PARTITIONS".
		parts  int      // The partition count of an automatically created topic.
		// registry is the name of the Compose service that has the schema registry, if there is one.
		registry string
	}{
		"docker-compose.yml": {broker: "kafka", topics: []string{"numbers 1", "latest 3"}, parts: 1, registry: "kafka"},
		"apache.yml":         {broker: "broker", parts: 1},
		"file-input.yml":     {broker: "kafka", parts: 3},
		"confluent.yml":      {broker: "broker", parts: 1, registry: "schema-registry"},
		"bitnami.yml":        {broker: "kafka", parts: 2},
		"wurstmeister.yml":   {broker: "kafka", topics: []string{"UploadFile 1", "Seen 3"}, parts: 1},
		"redpanda.yml":       {broker: "redpanda", topics: []string{"events 3"}, parts: 1, registry: "redpanda"},
		"debezium.yml": {
			broker: "kafka", topics: []string{"my_connect_configs 1", "my_connect_offsets 25", "my_connect_statuses 5"}, parts: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // The test mostly waits for Docker.
			p := newComposeProject(t, name)
			p.mustRun(t, "up", "-d")
			p.waitUntilHealthy(t, tc.broker)
			for _, topic := range tc.topics {
				p.waitForTopic(t, topic)
			}
			p.mustExec(t, "kafka-topics --bootstrap-server $BOOTSTRAP --create --if-not-exists --topic numbers --partitions 1")
			produce(t, p.addr, "numbers", 0, 100)
			consume(t, p.addr, "numbers", 100)
			if name == "docker-compose.yml" {
				p.checkConsole(t, tc.broker)
			}
			p.mustExec(t, "echo 100 | kafka-console-producer --bootstrap-server $BOOTSTRAP --topic numbers")
			read := p.mustExec(t, "kafka-console-consumer --bootstrap-server $BOOTSTRAP --topic numbers --from-beginning "+
				"--max-messages 101 --timeout-ms 30000")
			if lines := strings.Fields(read); len(lines) != 101 || lines[0] != "0" || lines[100] != "100" {
				t.Errorf("another container read %q, want the numbers 0 to 100", lines)
			}
			p.mustExec(t, "echo 1 | kafka-console-producer --bootstrap-server $BOOTSTRAP --topic made-by-its-writer")
			p.waitForTopic(t, fmt.Sprint("made-by-its-writer ", tc.parts))
			if tc.registry != "" {
				p.waitUntilHealthy(t, tc.registry)
				p.mustExec(t, `echo '"long"' | moldau schemas register numbers-value - --type avro --registry $REGISTRY`)
			}

			p.mustRun(t, "down")
			p.mustRun(t, "up", "-d")
			p.waitUntilHealthy(t, tc.broker)
			consumeInGroup(t, p.addr, "numbers", "after", 101)
			if tc.registry != "" {
				p.waitUntilHealthy(t, tc.registry)
				if got := p.mustExec(t, "moldau schemas show --id 1 --registry $REGISTRY"); got != "\"long\"\n" {
					t.Errorf("after the restart, the schema with the id 1 is %q", got)
				}
			}
			p.mustRun(t, "down", "-v")
			if left := p.queryDocker(t, "volume", "ls", "-q") + p.queryDocker(t, "ps", "-aq"); left != "" {
				t.Errorf("down -v left %q", left)
			}
		})
	}
}

// TestComposeFilesParse also covers the files that need an image which cannot be pulled here. integration/backup runs their commands.
func TestComposeFilesParse(t *testing.T) {
	files, err := filepath.Glob("../../deploy/compose/*.yml")
	if len(files) == 0 {
		t.Fatalf("no files: %v", err)
	}
	for _, file := range files {
		newComposeProject(t, filepath.Base(file)).mustRun(t, "config", "-q")
	}
}

// composeProject is a Docker Compose project: a compose file that runs under a unique name.
type composeProject struct {
	name, addr string
	command    []string
	env        []string
}

// newComposeProject returns a Compose project for a file in deploy/compose. The project is removed when the
// test ends. The test is skipped if Docker Compose is not installed.
func newComposeProject(t *testing.T, file string) *composeProject {
	t.Helper()
	compose := []string{"docker", "compose"}
	if exec.Command("docker", "compose", "version").Run() != nil {
		skipWithoutTools(t, "docker-compose")
		compose = []string{"docker-compose"}
	}
	port := freePort(t)
	p := &composeProject{
		name: "moldau" + port, addr: "localhost:" + port,
		env: []string{
			"PORT=" + port, "PORT_2=" + freePort(t), "PORT_3=" + freePort(t), "MOLDAU_IMAGE=" + imageName(),
			"MOLDAU_CONSOLE_PASSWORD=" + password, "S3_SECRET=" + password,
		},
	}
	for _, node := range []string{"", "_2", "_3"} {
		p.env = append(p.env, "CONSOLE_PORT"+node+"="+freePort(t), "REGISTRY_PORT"+node+"="+freePort(t))
	}
	p.command = slices.Concat(compose, []string{"-f", "../../deploy/compose/" + file, "-p", p.name})
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := p.run(context.Background(), "logs", "--no-color")
			t.Logf("logs of %s:\n%s", file, out)
		}
		if out, err := p.run(context.Background(), "down", "-v", "-t", "0"); err != nil {
			t.Errorf("down: %v\n%s", err, out)
		}
	})
	return p
}

var portsTried atomic.Int32

// freePort returns a free port, a different one in each call. It is below the range of ephemeral ports, so no
// outgoing connection takes it, neither on the host nor in a container.
func freePort(t *testing.T) string {
	t.Helper()
	const firstPort, ports = 29_000, 3000
	for range ports {
		port := fmt.Sprint(firstPort + (os.Getpid()*97+int(portsTried.Add(1)))%ports)
		if l, err := net.Listen("tcp", ":"+port); err == nil {
			l.Close()
			return port
		}
	}
	t.Fatal("no free port")
	return ""
}

func (p *composeProject) run(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, programIn)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.command[0], append(p.command[1:], args...)...)
	cmd.Env = append(cmd.Environ(), p.env...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("%w: %s", err, errs.String())
	}
	return out.String(), nil
}

// mustRun runs a Docker Compose command and returns its output. It fails the test if the command fails.
func (p *composeProject) mustRun(t *testing.T, args ...string) string {
	t.Helper()
	out, err := p.run(t.Context(), args...)
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return out
}

// queryDocker runs a docker list command, such as "ps", with a filter for this project. It returns the
// output.
func (p *composeProject) queryDocker(t *testing.T, args ...string) string {
	t.Helper()
	args = append(args, "--filter", "label=com.docker.compose.project="+p.name)
	out, err := exec.CommandContext(t.Context(), "docker", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("docker %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// mustExec runs a shell command in the client container, which is the Compose service named "service". It
// returns the output, and fails the test if the command fails.
func (p *composeProject) mustExec(t *testing.T, line string) string {
	t.Helper()
	out, err := p.exec(t, line)
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return out
}

func (p *composeProject) exec(t *testing.T, line string) (stdout string, err error) {
	t.Helper()
	id := strings.TrimSpace(p.queryDocker(t, "ps", "-q", "--filter", "label=com.docker.compose.service=service"))
	out, err := exec.CommandContext(t.Context(), "docker", "exec", id, "sh", "-c", line).Output()
	if x, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, x.Stderr)
	}
	return string(out), err
}

// checkConsole checks that the host finds the topic "numbers" at the URL in a service's log.
func (p *composeProject) checkConsole(t *testing.T, service string) {
	t.Helper()
	url := regexp.MustCompile(`http://\S+/console`).FindString(p.mustRun(t, "logs", "--no-color", service))
	page, err := exec.CommandContext(t.Context(), "curl", "-fsSL", "-u", ":"+password, url+"/topics").CombinedOutput()
	if !bytes.Contains(page, []byte("numbers")) {
		t.Errorf("the console at %q has no topic numbers: %v\n%s", url, err, page)
	}
}

// waitUntilHealthy waits until Docker reports that a service is healthy.
func (p *composeProject) waitUntilHealthy(t *testing.T, service string) {
	t.Helper()
	eventually(t, service+" to be healthy", func() bool {
		return p.queryDocker(t, "ps", "-q", "--filter", "health=healthy", "--filter", "label=com.docker.compose.service="+service) != ""
	})
}

// waitForTopic waits until a topic exists with the expected number of partitions. want has the form
// "NAME PARTITIONS".
func (p *composeProject) waitForTopic(t *testing.T, want string) {
	t.Helper()
	name, parts, _ := strings.Cut(want, " ")
	eventually(t, "the topic "+want, func() bool {
		out, err := p.exec(t, "kafka-topics --bootstrap-server $BOOTSTRAP --describe --topic "+name)
		return err == nil && strings.Contains(out, "PartitionCount: "+parts+"\t")
	})
}

// eventually polls until done returns true. It fails the test after readyIn.
func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	end := time.NewTimer(readyIn)
	defer end.Stop()
	again := time.NewTicker(100 * time.Millisecond)
	defer again.Stop()
	for !done() {
		select {
		case <-end.C:
			t.Fatalf("waited %v for %s", readyIn, what)
		case <-again.C:
		}
	}
}
