package containers

import (
	"crypto/rand"
	"flag"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"
	"github.com/twmb/franz-go/pkg/kgo"
)

const examples = "../../examples/test-api/"

var compareWithApache = flag.Bool("resets", false, "compare 200 tests and their resets with one start of Apache Kafka")

// matchOutput runs a program that must succeed. It returns the submatches of a pattern in its output.
func matchOutput(t *testing.T, cmd *exec.Cmd, pattern string) []string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	match := regexp.MustCompile(pattern).FindStringSubmatch(string(out))
	if err != nil || match == nil {
		t.Fatalf("%s: %v; want %q in\n%s", cmd.Args[0], err, pattern, out)
	}
	return match
}

// junitCommand compiles a class of JUnit tests in the folder java, and returns the command that runs it.
func junitCommand(t *testing.T, class string) *exec.Cmd {
	t.Helper()
	skipWithoutTools(t, "javac")
	classes := t.TempDir()
	path := filepath.Join(javaJars(t), "*") + string(os.PathListSeparator) + classes
	matchOutput(t, newCommand(t, "javac", "-J-XX:TieredStopAtLevel=1", "-cp", path, "-d", classes, "java/"+class+".java"), "")
	return newCommand(t, "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", path,
		"org.junit.platform.console.ConsoleLauncher", "execute", "--details=summary", "--select-class", class)
}

// TestExampleRust checks that the Rust example passes. The container uses the host network, because
// the example starts clusters on arbitrary free ports.
func TestExampleRust(t *testing.T) {
	skipWithoutTools(t, "rustc")
	binary := filepath.Join(t.TempDir(), "orders")
	matchOutput(t, newCommand(t, "rustc", "--edition", "2021", "--test", "-o", binary, examples+"orders.rs"), "")
	url := regexp.MustCompile(`http://(\S+)/test/v1`)
	token := rand.Text()
	c := startContainer(t, testcontainers.WithWaitStrategy(wait.ForLog(url.String()).AsRegexp()),
		testcontainers.WithEnv(map[string]string{"MOLDAU_TEST_API_TOKEN": token}),
		testcontainers.WithCmd("moldau", "serve", "--test-api", "--listen", "127.0.0.1:0", "--set", "moldau.admin.listener=127.0.0.1:0"),
		testcontainers.WithHostConfigModifier(func(host *container.HostConfig) { host.NetworkMode = "host" }))
	cmd := newCommand(t, binary)
	cmd.Env = append(cmd.Environ(), "MOLDAU_ADMIN="+url.FindStringSubmatch(logOf(t, c))[1], "MOLDAU_TEST_API_TOKEN="+token)
	matchOutput(t, cmd, " 2 passed")
}

// TestExampleXUnitReplay checks the C# example without compiling it. It starts the container as
// Testcontainers for .NET does, and replays the calls that it finds in the example's source.
func TestExampleXUnitReplay(t *testing.T) {
	source, err := os.ReadFile(examples + "OrdersTests.cs")
	if err != nil {
		t.Fatal(err)
	}
	find := func(pattern string) [][]string {
		matches := regexp.MustCompile(pattern).FindAllStringSubmatch(string(source), -1)
		if matches == nil {
			t.Fatalf("the example has no %s", pattern)
		}
		return matches
	}
	sequence := testcontainersDotnetSpecs()[".NET apache/kafka"]
	variable, port := find(`WithEnvironment\("(\w+)", "(\w+)"\)`)[0], find(`WithPortBinding\((\d+)`)[0][1]+"/tcp"
	token := rand.Text()
	sequence.env[variable[1]], sequence.env[find(`WithEnvironment\("(\w+)", Token\)`)[0][1]] = variable[2], token
	c, bootstrap := replayStartup(t, sequence, copyScript, testcontainers.WithExposedPorts(port))
	for _, step := range find(`(?:Assert.Contains\("(\w+)", )?await (Post|Produce)\("(.+?)", "+(.+?)"+\)`) {
		want, method, target, text := step[1], step[2], step[3], step[4]
		if method == "Produce" {
			producer := newClient(t, bootstrap, kgo.MetadataMinAge(100*time.Millisecond))
			if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: target, Value: []byte(text)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			continue
		}
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+publishedAddr(t, c, port)+"/test/v1/"+target, strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "Authorization": {"Bearer " + token}}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(body), want) {
			t.Fatalf("%s: %s %s %v", step[0], resp.Status, body, err)
		}
	}
}

// TestResetsAreFasterThanOneStartOfApache checks that 200 JUnit tests with cluster resets take less
// time than one start of Apache Kafka. Like the apache/kafka image, that start formats a directory
// and starts a JVM, with the same jars. Neither measurement includes the start of a container.
func TestResetsAreFasterThanOneStartOfApache(t *testing.T) {
	if !*compareWithApache {
		t.Skip("it needs a quiet machine: make check WHAT=speed/containers")
	}
	suite, err := time.ParseDuration(matchOutput(t, junitCommand(t, "ResetSuite"), `(?s)the tests took (\d+ms).* 200 tests successful`)[1])
	if err != nil {
		t.Fatal(err)
	}
	env := append(os.Environ(), "APACHE_DATA="+t.TempDir(), "APACHE_PORT="+freePort(t), "APACHE_CONTROLLER_PORT="+freePort(t))
	timeControl := func(args ...string) time.Duration {
		cmd, began := newCommand(t, "../../compat/apache/control", args...), time.Now()
		cmd.Env = env
		matchOutput(t, cmd, "")
		return time.Since(began)
	}
	timeControl("tools") // This may download the jars.
	defer timeControl("stop", "kill")
	apache := timeControl("start") - timeControl("tools") // A start also writes the scripts of the tools.
	t.Logf("200 tests with resets: %v; one start of Apache Kafka: %v", suite, apache.Round(time.Millisecond))
	if suite >= apache {
		t.Error("the tests were not faster")
	}
}
