package tools

import (
	"context"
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
	var log integration.LogBuffer
	server := exec.Command(filepath.Join(bin, "kafka-server-start.sh"), file, "--override", "num.partitions=3")
	server.Stdout, server.Stderr = &log, &log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan error, 1)
	go func() { exited <- server.Wait() }()
	t.Cleanup(func() { _ = server.Process.Kill() })
	ctx, cancel := context.WithTimeout(t.Context(), integration.ReadyIn)
	defer cancel()
	if err := integration.WaitUntil(ctx, "the broker", func() bool { return strings.Contains(log.String(), "Kafka Server started") }); err != nil {
		t.Fatalf("%v\n%s", err, log.String())
	}
	meta, err := integration.NewAdminClient(t, addr).BrokerMetadata(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if meta.Cluster != clusterID {
		t.Errorf("the cluster is %s, want %s", meta.Cluster, clusterID)
	}
	if out, err := exec.Command(filepath.Join(bin, "kafka-server-stop.sh"), fmt.Sprintf("--node-id=%d", nodeID)).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	select {
	case err := <-exited:
		if err != nil {
			t.Errorf("the broker ended with %v\n%s", err, log.String())
		}
	case <-time.After(time.Minute):
		t.Fatalf("the broker was not ended\n%s", log.String())
	}
}
