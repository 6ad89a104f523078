package containers

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"
)

// BenchmarkReady measures the time from the exec of the broker in a container until it is ready.
func BenchmarkReady(b *testing.B) {
	var sum time.Duration
	for b.Loop() {
		sum += timeToReady(b)
	}
	b.ReportMetric(float64(sum)/float64(b.N), "ns/op") // The engine's own time does not count.
}

var (
	execLine  = regexp.MustCompile(`exec at (\d+)\.(\d{6})`)
	readyLine = regexp.MustCompile(`\[([0-9 :,-]+)\] INFO .*Transitioning from RECOVERY to RUNNING`)
)

// timeToReady starts a container and returns the time from the exec of the broker to its "ready" log
// line. A shell prints the current time just before the exec.
func timeToReady(t testing.TB) time.Duration {
	t.Helper()
	c := startContainer(t, testcontainers.WithEntrypoint("bash", "-c", `echo exec at $EPOCHREALTIME; exec moldau serve --from-environment`),
		testcontainers.WithCmd(), testcontainers.WithWaitStrategy(wait.ForLog(ready).AsRegexp()))
	log := logOf(t, c)
	began, line := execLine.FindStringSubmatch(log), readyLine.FindStringSubmatch(log)
	if began == nil || line == nil {
		t.Fatalf("the log has not both times:\n%s", log)
	}
	seconds, err := strconv.ParseInt(began[1], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	micros, err := strconv.ParseInt(began[2], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	// The container has no time zone, so its log is in UTC.
	end, err := time.Parse("2006-01-02 15:04:05,000", line[1])
	if err != nil {
		t.Fatal(err)
	}
	return end.Sub(time.Unix(seconds, micros*1000))
}

// TestIdleMemory checks that a container with an idle broker uses less than 30 MiB of anonymous
// memory. This includes the process that forwards signals.
func TestIdleMemory(t *testing.T) {
	c := startContainer(t, testcontainers.WithExposedPorts("9092/tcp"), testcontainers.WithWaitStrategy(wait.ForLog(ready).AsRegexp()))
	// Use the broker first, to measure a broker that is idle after some work.
	produce(t, containerIP(t, c)+":9092", "numbers", 0, 1000)
	consume(t, containerIP(t, c)+":9092", "numbers", 1000)
	all, broker := 0, 0
	for command, kib := range anonymousKiB(t, c) {
		t.Logf("%d KiB anonymous: %s", kib, command)
		all += kib
		if strings.HasPrefix(command, "kafka.Kafka serve ") {
			broker = kib
		}
	}
	if broker < 1024 || all >= 30*1024 {
		t.Errorf("%d KiB anonymous, of which %d are the broker's; want less than 30 MiB and more than nothing", all, broker)
	}
}

// anonymousKiB returns the anonymous memory in KiB of each moldau process in a container, by command
// line.
func anonymousKiB(t *testing.T, c testcontainers.Container) map[string]int {
	t.Helper()
	const ask = `for p in /proc/[0-9]*; do tr "\0" " " <$p/cmdline && grep RssAnon $p/status; done 2>/dev/null`
	text, _ := execInContainer(t, c, "sh", "-c", ask) // The command fails if a process exits meanwhile.
	out := map[string]int{}
	for line := range strings.Lines(text) {
		command, memory, ok := strings.Cut(line, "RssAnon:")
		fields := strings.Fields(memory)
		if !ok || !strings.HasPrefix(command, "moldau ") && !strings.HasPrefix(command, "kafka.Kafka ") {
			continue
		}
		kib, err := strconv.Atoi(fields[0])
		if err != nil || fields[1] != "kB" {
			t.Fatalf("%q is no size in kB (%v)", line, err)
		}
		out[command] += kib
	}
	return out
}
