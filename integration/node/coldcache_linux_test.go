package node

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/testbed"
)

// A page fault in Go code that waits for the disk would stop the next garbage collection, and with it the whole node.
func TestReadFromAHangingDiskStopsNothingElse(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	testbed.SkipWithoutLoopDisks(t)
	if f, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0); err != nil || f.Close() != nil {
		t.Skipf("SKIP %s: %v", t.Name(), err)
	}
	if !testbed.EnsureRootNamespaces(t, "-binary", integration.BinaryPath(t)) {
		return
	}
	medium := testbed.NewFaultyDisk(t, 512<<20)
	disk, admin := testbed.NewLoopDiskIn(t, medium.Dir, "ext4"), integration.FindFreeAddr(t)
	b := integration.NewMoldauBroker(t, "--set", "moldau.admin.listener="+admin, "--set", "log.index.interval.bytes=1")
	b.DataDir = filepath.Join(disk.Dir, "data")
	b.Start(t)
	adm := integration.NewAdminClient(t, b.Addr())
	integration.CreateTopic(t, adm, "orders", 2)
	fillWithSmallBatches(t, b.Addr())

	if err := <-readOneRecord(t, b.Addr(), 0); err != nil {
		t.Fatal(err)
	}
	maps := string(integration.ReadFile(t, fmt.Sprintf("/proc/%d/maps", b.Process.Pid)))
	if !strings.Contains(maps, "0.log") || !strings.Contains(maps, "0.index") {
		t.Fatalf("a read from the page cache has not mapped its files:\n%s", maps)
	}
	disk.DropCaches(t)
	mend := medium.Hang()
	defer mend()
	cold := readOneRecord(t, b.Addr(), 1)
	web := http.Client{Timeout: 10 * time.Second}
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); {
		resp, err := web.Get("http://" + admin + "/debug/pprof/heap?gc=1")
		if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("a garbage collection does not end while the disk hangs: %v", err)
		}
	}
	if _, err := adm.ListTopics(t.Context()); err != nil || len(cold) > 0 {
		t.Fatalf("while the disk hangs, the list of topics has the error %v, and %d cold reads have ended", err, len(cold))
	}
	mend()
	if err := <-cold; err != nil {
		t.Error(err)
	}
}

// fillWithSmallBatches gives both partitions an index of several pages.
func fillWithSmallBatches(t *testing.T, addr string) {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(1024))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	var records []*kgo.Record
	for i := range int32(4000) {
		records = append(records, &kgo.Record{Topic: "orders", Partition: i % 2, Value: make([]byte, 800)})
	}
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// readOneRecord begins a small fetch from the middle of a partition.
func readOneRecord(t *testing.T, addr string, partition int32) <-chan error {
	t.Helper()
	const offset = 700
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.FetchMaxPartitionBytes(1000),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {partition: kgo.NewOffset().At(offset)}}))
	if err != nil {
		t.Fatal(err)
	}
	result := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		defer cl.Close()
		if got := cl.PollRecords(ctx, 1); got.NumRecords() != 1 || got.Records()[0].Offset != offset {
			result <- fmt.Errorf("a fetch from partition %d has %d records: %w", partition, got.NumRecords(), got.Err())
		} else {
			result <- nil
		}
	}()
	return result
}
