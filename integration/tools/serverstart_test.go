package tools

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
)

// TestServerStartAndStop checks that Moldau works under the names of Kafka's scripts. kafka-storage
// formats a directory with a given cluster id, kafka-server-start starts the broker from a file with
// an override, and kafka-server-stop finds and stops it. The node id is unusual, so that the test
// does not stop other brokers on this machine.
func TestServerStartAndStop(t *testing.T) {
	const nodeID = 73912
	bin := createToolSymlinks(t)
	dir := t.TempDir()
	addr := integration.FindFreeAddr(t)
	file := filepath.Join(dir, "server.properties")
	content := fmt.Sprintf("process.roles=broker,controller\nnode.id=%d\ncontroller.quorum.voters=%[1]d@127.0.0.1:9093\n"+
		"controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://%s\nlog.dirs=%s\n", nodeID, addr, filepath.Join(dir, "data"))
	if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	const clusterID = "4L6g3nShT-eMCtK--X86sw"
	if out, err := exec.Command(filepath.Join(bin, "kafka-storage.sh"), "format", "-t", clusterID, "-c", file).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	server := integration.StartProcess(t,
		exec.Command(filepath.Join(bin, "kafka-server-start.sh"), file, "--override", "num.partitions=3"))
	server.AwaitStartup(t, func() bool { return strings.Contains(server.Log.String(), "Kafka Server started") })
	meta, err := integration.NewAdminClient(t, addr).BrokerMetadata(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if meta.Cluster != clusterID {
		t.Errorf("the cluster is %s, want %s", meta.Cluster, clusterID)
	}
	if out, err := exec.Command(filepath.Join(bin, "kafka-server-stop.sh"), fmt.Sprintf("--node-id=%d", nodeID)).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := server.AwaitExit(t, time.Minute); err != nil {
		t.Errorf("the broker ended with %v", err)
	}
}
