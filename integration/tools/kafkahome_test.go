package tools

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
)

// TestKafkaHome follows the quick starts of Kafka 4 and Kafka 3 in a folder of "moldau kafka-home". It changes only
// the ports. It moves the folder first, as a fixture does that unpacks an archive.
func TestKafkaHome(t *testing.T) {
	for file, formatFlags := range map[string][]string{"config/server.properties": {"--standalone"}, "config/kraft/server.properties": nil} {
		t.Run(file, func(t *testing.T) {
			written, home := filepath.Join(t.TempDir(), "kafka"), filepath.Join(t.TempDir(), "kafka home")
			if out, err := exec.Command(integration.BinaryPath(t), "kafka-home", written).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			if err := os.Rename(written, home); err != nil {
				t.Fatal(err)
			}
			run := func(input, script string, args ...string) string {
				cmd := exec.CommandContext(t.Context(), "sh", append([]string{"bin/" + script}, args...)...)
				cmd.Dir, cmd.Stdin, cmd.Stderr = home, strings.NewReader(input), t.Output()
				out, err := cmd.Output()
				if err != nil {
					t.Fatalf("%s: %v: %s", script, err, out)
				}
				return strings.TrimSpace(string(out))
			}
			addr, controller, path := integration.FindFreeAddr(t), integration.FindFreeAddr(t), filepath.Join(home, file)
			settings := strings.NewReplacer("localhost:9092", addr, "localhost:9093", controller).Replace(string(integration.ReadFile(t, path)))
			if err := os.WriteFile(path, []byte(settings), 0o644); err != nil {
				t.Fatal(err)
			}

			clusterID := run("", "kafka-storage.sh", "random-uuid")
			run("", "kafka-storage.sh", append([]string{"format", "-t", clusterID, "-c", file,
				"--add-scram", "SCRAM-SHA-256=[name=alice,password=secret]"}, formatFlags...)...)
			if info := run("", "kafka-storage.sh", "info", "-c", file); !strings.Contains(info, clusterID) {
				t.Errorf("kafka-storage does not find what it has formatted:\n%s", info)
			}
			server := integration.StartProcess(t, exec.Command(filepath.Join(home, "bin/kafka-server-start.sh"), path))
			server.AwaitStartup(t, func() bool { return strings.Contains(server.Log.String(), "Kafka Server started") })
			if line := "Replayed UserScramCredentialRecord creating new entry for alice"; !strings.Contains(server.Log.String(), line) {
				t.Errorf("the log lacks %q, for which the fixtures of kafka-python wait", line)
			}
			run("hello\n", "kafka-console-producer.sh", "--bootstrap-server", addr, "--topic", "events")
			got := run("", "kafka-console-consumer.sh", "--bootstrap-server", addr, "--topic", "events", "--from-beginning", "--max-messages", "1")
			if got != "hello" {
				t.Errorf("the consumer printed %q", got)
			}
			if _, err := os.Stat(filepath.Join(home, "data", "events-0")); err != nil {
				t.Errorf("the records are not in the folder: %v", err)
			}
			if err := server.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			if err := server.AwaitExit(t, time.Minute); err != nil {
				t.Errorf("the broker ended with %v", err)
			}
		})
	}
}
