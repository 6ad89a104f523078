package containers

import (
	"context"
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
			c, addr := replayStartup(t, r)
			produce(t, addr, "numbers", 0, 100)
			consume(t, addr, "numbers", 100)
			checkStartScriptLog(t, logOf(t, c), r.prints)
		})
	}
}

// replayStartup starts a container with the same steps as the Testcontainers module that r describes.
// It returns the container and the address for clients.
func replayStartup(t *testing.T, r containerStartupSpec, opts ...testcontainers.ContainerCustomizer) (testcontainers.Container, string) {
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
	body := r.body(addr, inspect.Config.Hostname, containerIP(t, c))
	if r.byUser {
		if out, code := execInContainer(t, c, "sh", "-c", "echo '"+body+"' > "+r.script); code != 0 {
			t.Fatalf("the user of the image cannot write %s: %s", r.script, out)
		}
	} else {
		// The modules copy the script to its name. If their loop runs it meanwhile, that fails with "Text file busy", with any image.
		if err := c.CopyToContainer(ctx, []byte(body), r.script+".new", r.mode); err != nil {
			t.Fatal(err)
		}
		// The script may end the container at once, so only the log tells the result.
		_, _, _ = c.Exec(ctx, []string{"mv", r.script + ".new", r.script}, exec.WithUser("0"))
	}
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
