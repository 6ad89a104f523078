package containers

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/exec"
	"github.com/twmb/franz-go/pkg/kgo"
)

// imageName returns the name of the image under test.
func imageName() string {
	if name := os.Getenv("MOLDAU_IMAGE"); name != "" {
		return name
	}
	return "moldau:dev"
}

// readyIn is the time limit for a container to become ready. It is generous, because the machine may
// be busy. BenchmarkReady measures the real start time.
const readyIn = time.Minute

// ready matches the log line that most test harnesses wait for.
const ready = `.*Transitioning from RECOVERY to RUNNING.*`

// startContainer starts a container from the image under test. The container is removed when the test ends.
func startContainer(t testing.TB, opts ...testcontainers.ContainerCustomizer) testcontainers.Container {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), readyIn)
	defer cancel()
	c, err := testcontainers.Run(ctx, imageName(), opts...)
	removeAtCleanup(t, c)
	if err != nil {
		t.Fatalf("%v\n%s", err, logOf(t, c))
	}
	return c
}

// removeAtCleanup removes a container when the test ends, without waiting for a clean stop. TestVolume covers
// the clean stop.
func removeAtCleanup(t testing.TB, c testcontainers.Container) {
	t.Helper()
	testcontainers.CleanupContainer(t, c, testcontainers.StopTimeout(0))
}

// logOf returns the output of a container.
func logOf(t testing.TB, c testcontainers.Container) string {
	t.Helper()
	if c == nil || c.GetContainerID() == "" {
		return "(there is no container)"
	}
	// Do not use the test's context, because it may already have ended.
	ctx, cancel := context.WithTimeout(context.Background(), readyIn)
	defer cancel()
	r, err := c.Logs(ctx)
	if err != nil {
		return fmt.Sprintf("(no log: %v)", err)
	}
	defer r.Close()
	text, err := io.ReadAll(r)
	if err != nil {
		return fmt.Sprintf("%s(the log is cut: %v)", text, err)
	}
	return string(text)
}

// execInContainer runs a command in a container and returns what it printed and its exit code.
func execInContainer(t *testing.T, c testcontainers.Container, command ...string) (output string, code int) {
	t.Helper()
	code, r, err := c.Exec(t.Context(), command, exec.Multiplexed())
	if err != nil {
		t.Fatalf("%v: %v", command, err)
	}
	var b bytes.Buffer
	if _, err := b.ReadFrom(r); err != nil {
		t.Fatal(err)
	}
	return b.String(), code
}

// publishedAddr returns the address on the host at which a container port is published.
func publishedAddr(t *testing.T, c testcontainers.Container, port string) string {
	t.Helper()
	addr, err := c.PortEndpoint(t.Context(), port, "")
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// containerIP returns the IP address of a container in its network.
func containerIP(t *testing.T, c testcontainers.Container) string {
	t.Helper()
	ip, err := c.ContainerIP(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return ip
}

// newClient returns a client for the broker at addr. The client gives up on delivering a record after
// readyIn.
func newClient(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.AllowAutoTopicCreation(), kgo.RecordDeliveryTimeout(readyIn),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.AlwaysRetryEOF(), // Docker accepts and closes connections until the broker listens.
	}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

// produce writes the numbers [from, to) to a topic, and returns when all of them
// are acknowledged.
func produce(t *testing.T, addr, topic string, from, to int) {
	t.Helper()
	cl := newClient(t, addr)
	var records []*kgo.Record
	for i := from; i < to; i++ {
		records = append(records, &kgo.Record{Topic: topic, Value: fmt.Append(nil, i)})
	}
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatalf("produce to %s: %v", addr, err)
	}
	cl.Close()
}

// consume reads a topic with one partition in the consumer group "readers". It checks that the
// records are the numbers in [0, n), in order.
func consume(t *testing.T, addr, topic string, n int) {
	t.Helper()
	consumeInGroup(t, addr, topic, "readers", n)
}

// consumeInGroup reads a topic with one partition in the given consumer group, which must have no
// committed offsets. It checks that the records are the numbers in [0, n), in order.
func consumeInGroup(t *testing.T, addr, topic, group string, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), readyIn)
	defer cancel()
	cl := newClient(t, addr, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group))
	for i := 0; i < n; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("consume from %s: %d of %d records: %v", addr, i, n, err)
		}
		for _, r := range fetches.Records() {
			if want := fmt.Sprint(i); string(r.Value) != want {
				t.Fatalf("record %d is %q, want %s", i, r.Value, want)
			}
			i++
		}
	}
	cl.Close()
}

// tagImage gives the image under test an additional name until the test ends, and returns that name.
// Some Testcontainers modules read the Kafka version from the tag.
func tagImage(t *testing.T, name string) string {
	t.Helper()
	docker, err := testcontainers.NewDockerClientWithOpts(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { docker.Close() })
	if _, err := docker.ImageTag(t.Context(), client.ImageTagOptions{Source: imageName(), Target: name}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := docker.ImageRemove(context.Background(), name, client.ImageRemoveOptions{}); err != nil {
			t.Error(err)
		}
	})
	return name
}
