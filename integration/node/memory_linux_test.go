package node

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

// newControlGroup creates a group with a memory limit below that of the test, and returns its directory.
func newControlGroup(t *testing.T, bytes int) string {
	t.Helper()
	var parent, limit string
	for line := range strings.Lines(string(integration.ReadFile(t, "/proc/self/cgroup"))) {
		switch fields := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case fields[1] == "memory":
			parent, limit = "/sys/fs/cgroup/memory"+fields[2], "memory.limit_in_bytes"
		case fields[1] == "" && parent == "":
			parent, limit = "/sys/fs/cgroup"+fields[2], "memory.max"
		}
	}
	dir, err := os.MkdirTemp(parent, "moldau-test-")
	if err == nil {
		t.Cleanup(func() { _ = os.Remove(dir) })
		err = os.WriteFile(filepath.Join(dir, limit), []byte(strconv.Itoa(bytes)), 0)
	}
	if err != nil {
		t.Skipf("SKIP memory limit: it needs the right to create a control group with a memory limit: %v", err)
	}
	return dir
}

// unfinishedProduce returns a Produce request with so many bytes of records, without its last bytes.
func unfinishedProduce(size int) []byte {
	req := &kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: []kmsg.ProduceRequestTopic{
		{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, size)}}},
	}}
	frame := integration.EncodeRequest(req)
	return frame[:len(frame)-100]
}

func TestUnfinishedRequestsFitASmallContainer(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	group := newControlGroup(t, 256<<20)
	b := integration.NewMoldauBroker(t)
	b.Wrapper = []string{"sh", "-c", `echo $$ > "$0/cgroup.procs" && exec "$@"`, group}
	b.Start(t)

	for _, size := range []int{1_000_000, 30_000_000} {
		request := unfinishedProduce(size)
		conns := make([]net.Conn, 300)
		var sending sync.WaitGroup
		for i := range conns {
			conn, err := net.Dial("tcp", b.Addr())
			if err != nil {
				t.Fatal(err)
			}
			conns[i] = conn
			// The broker stops reading when its budget is used up, so most writes never end.
			sending.Go(func() {
				if conn.SetWriteDeadline(time.Now().Add(5*time.Second)) == nil {
					_, _ = conn.Write(request)
				}
			})
		}
		sending.Wait()
		_, err := integration.NewAdminClient(t, b.Addr()).ListTopics(t.Context())
		for _, conn := range conns {
			err = errors.Join(err, conn.Close())
		}
		if err != nil || b.HasCrashed() {
			t.Fatalf("with requests of %d bytes: %v; the broker has ended: %t", size, err, b.HasCrashed())
		}
	}
	t.Logf("peak: %s", readPeak(group))
	if strings.Contains(b.LogOutput(), "malformed") {
		t.Error("the broker has refused the requests at once, so they took no memory")
	}
	if want := "memory_bytes=" + strconv.Itoa(256<<20); !strings.Contains(b.LogOutput(), want) {
		t.Errorf("the log lacks %s", want)
	}
}

func readPeak(group string) string {
	v1, _ := os.ReadFile(filepath.Join(group, "memory.max_usage_in_bytes"))
	v2, _ := os.ReadFile(filepath.Join(group, "memory.peak"))
	return strings.TrimSpace(string(v1) + string(v2))
}
