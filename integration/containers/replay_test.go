package containers

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/exec"
	"github.com/testcontainers/testcontainers-go/wait"
)

// TestReplays repeats in Go the steps with which the Testcontainers modules of other languages start
// Kafka. It checks that a client can then use the broker through the published port.
func TestReplays(t *testing.T) {
	for name, r := range allTestcontainersSpecs() {
		t.Run(name, func(t *testing.T) {
			c, addr := replayStartup(t, r, copyScript)
			produce(t, addr, "numbers", 0, 100)
			consume(t, addr, "numbers", 100)
			checkStartScriptLog(t, logOf(t, c), r.prints)
		})
	}
}

// TestSlowCopyOfStartScript checks that the broker starts although the module's loop finds the start
// script while the engine is still writing it, as happens on a busy machine.
func TestSlowCopyOfStartScript(t *testing.T) {
	// Java's loop executes the script, Python's passes it to a shell, .NET's replaces the entry point,
	// Strimzi's waits for the permission to execute, and Node's follows another command.
	for _, name := range []string{"java apache/kafka", "python KRaft", ".NET apache/kafka", "strimzi", "node confluentinc/cp-kafka, plaintext"} {
		t.Run(name, func(t *testing.T) {
			_, addr := replayStartup(t, allTestcontainersSpecs()[name], copyScriptSlowly)
			produce(t, addr, "numbers", 0, 100)
		})
	}
}

// scriptDelivery writes body to the path of the start script in a running container.
type scriptDelivery func(t *testing.T, c testcontainers.Container, r containerStartupSpec, body string)

// copyScript delivers the start script as the module does.
func copyScript(t *testing.T, c testcontainers.Container, r containerStartupSpec, body string) {
	t.Helper()
	if r.byUser {
		if out, code := execInContainer(t, c, "sh", "-c", "echo '"+body+"' > "+r.script); code != 0 {
			t.Fatalf("the user of the image cannot write %s: %s", r.script, out)
		}
	} else if err := c.CopyToContainer(t.Context(), []byte(body), r.script, r.mode); err != nil {
		t.Fatal(err)
	}
}

// copyScriptSlowly takes the steps of the engine's copy with pauses between them: it creates the file
// with its mode, writes it, and closes it.
func copyScriptSlowly(t *testing.T, c testcontainers.Container, r containerStartupSpec, body string) {
	t.Helper()
	const steps = `exec 3>"$1.new" && chmod "$2" "$1.new" && mv "$1.new" "$1" && sleep 0.5 && printf %s "$3" >&3 && sleep 0.5`
	command := []string{"sh", "-c", steps, "copy", r.script, strconv.FormatInt(r.mode, 8), body}
	if code, _, err := c.Exec(t.Context(), command, exec.WithUser("0")); err != nil || code != 0 {
		t.Fatalf("the copy ended with the exit code %d and the error %v\n%s", code, err, logOf(t, c))
	}
}

// replayStartup starts a container with the same steps as the Testcontainers module that r describes.
// It returns the container and the address for clients.
func replayStartup(t *testing.T, r containerStartupSpec, deliver scriptDelivery, opts ...testcontainers.ContainerCustomizer) (testcontainers.Container, string) {
	t.Helper()
	opts = append(opts, testcontainers.WithEnv(r.env), testcontainers.WithCmd(r.command...), testcontainers.WithExposedPorts(r.port))
	if r.entrypoint != nil {
		opts = append(opts, testcontainers.WithEntrypoint(r.entrypoint...))
	}
	c := startContainer(t, opts...)
	ctx, cancel := context.WithTimeout(t.Context(), readyIn)
	defer cancel()
	// The port is mapped before anything listens at it.
	if err := wait.ForMappedPort(r.port).WaitUntilReady(ctx, c); err != nil {
		t.Fatal(err)
	}
	inspect, err := c.Inspect(ctx)
	if err != nil {
		t.Fatal(err)
	}
	addr := publishedAddr(t, c, r.port)
	deliver(t, c, r, r.body(addr, inspect.Config.Hostname, containerIP(t, c)))
	if err := wait.ForLog(r.waits).AsRegexp().WaitUntilReady(ctx, c); err != nil {
		t.Fatalf("%v\n%s", err, logOf(t, c))
	}
	return c, addr
}

// checkStartScriptLog checks that the tools in a container's start script succeeded. The log must contain the
// text prints and no error message. The check is needed because most scripts continue after a tool
// fails.
func checkStartScriptLog(t *testing.T, log, prints string) {
	t.Helper()
	if !strings.Contains(log, prints) {
		t.Errorf("the log lacks %q:\n%s", prints, log)
	}
	for _, complaint := range []string{"unknown command", "command not found", "No such file", "Exception in thread", "rror:"} {
		if strings.Contains(log, complaint) {
			t.Errorf("the log has %q:\n%s", complaint, log)
		}
	}
}
