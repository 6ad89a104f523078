package bench

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// TestRestarts checks each restart benchmark: it fills a broker with the benchmark's data, restarts
// the broker, and expects the benchmark to find the data again.
func TestRestarts(t *testing.T) {
	for name, r := range map[string]restartBenchmark{
		"groups": newManyGroupsBenchmark(25), "partitions": newManyPartitionsBenchmark(25), "compaction": newCompactionBenchmark(2000),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			mb := brokertest.Start(t, brokertest.Dir(dir))
			p := &brokerProcess{addr: mb.Addr(), data: dir}
			given, err := r.fill(t.Context(), p)
			if err != nil {
				t.Fatal(err)
			}
			mb.Stop()
			mb.Restart()
			if err := given.await(t.Context(), p); err != nil {
				t.Error(err)
			}
			if given.check != nil {
				if err := given.check(t.Context(), p); err != nil {
					t.Error(err)
				}
			}
			given.remove(t.Context())
		})
	}
}

func TestGroupsThatAreNotTheirs(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("orders", partitionsOfGroup))
	p := &brokerProcess{addr: mb.Addr()}
	g := consumerGroupsFixture{topic: "orders", groups: []string{"a", "b"}}
	if err := g.commitAllOffsets(t.Context(), p.asTargetBroker()); err != nil {
		t.Fatal(err)
	}
	for name, g := range map[string]consumerGroupsFixture{
		"a group without offsets": {"orders", []string{"a", "b", "c"}},
		"the offsets of another":  {"orders", []string{"b", "a"}},
	} {
		if _, wrong := errors.AsType[*invalidResponseError](g.awaitCommittedOffsets(t.Context(), p)); !wrong {
			t.Errorf("%s: not noticed", name)
		}
	}
}

func TestPartitionsThatAreNotAsTheyWere(t *testing.T) {
	mb := brokertest.Start(t, brokertest.Topic("orders", 2))
	p := &brokerProcess{addr: mb.Addr()}
	c := topicsFixture{topics: []string{"orders"}, sizes: []int{2}}
	if _, wrong := errors.AsType[*invalidResponseError](c.awaitEndOffsets(t.Context(), p)); !wrong {
		t.Error("empty partitions are taken for those with a record")
	}
	if err := c.produceToEachPartition(t.Context(), p.asTargetBroker()); err != nil {
		t.Fatal(err)
	}
	if err := c.awaitEndOffsets(t.Context(), p); err != nil {
		t.Error(err)
	}
}

// TestKeysThatAreNotCompacted checks that the compaction benchmark reports an error if the log
// cleaner is disabled, because each key is then still in the log twice.
func TestKeysThatAreNotCompacted(t *testing.T) {
	dir := t.TempDir()
	mb := brokertest.Start(t, brokertest.Dir(dir), brokertest.Config("log.cleaner.enable=false"))
	p := &brokerProcess{addr: mb.Addr(), data: dir}
	given, err := newCompactionBenchmark(500).fill(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	if err := given.check(t.Context(), p); err == nil || !strings.Contains(err.Error(), "after compaction") {
		t.Errorf("check says %v", err)
	}
}

func TestShuffled(t *testing.T) {
	for _, n := range []int64{1, 2, 100, 2000} {
		var all []int64
		for i := range n {
			all = append(all, shuffledIndex(i, n))
		}
		if n == 2000 && slices.IsSorted(all) {
			t.Error("keys come in order")
		}
		slices.Sort(all)
		if int64(len(slices.Compact(all))) != n || all[n-1] != n-1 {
			t.Errorf("the numbers below %d are not all there", n)
		}
	}
	for _, i := range []int64{0, 9_999_999} {
		if got := len(recordKeyForIndex(i)); got != keyBytes {
			t.Errorf("a key of %d bytes", got)
		}
	}
}

func TestRestartVerdicts(t *testing.T) {
	r := restartBenchmark{name: "many", done: "all of it", want: restartPerformanceGoals{
		first: time.Second, done: 5 * time.Second, anonBytes: 100 << 20, residentBytes: 200 << 20,
	}}
	good := restartResult{first: time.Second - 1, done: 5*time.Second - 1, usage: ResourceUsage{AnonPeakBytes: 100<<20 - 1, FilePeakBytes: 100 << 20}}
	failed := good
	failed.err = errors.New("no")
	for name, tc := range map[string]struct {
		found map[string]restartResult
		met   []bool
	}{
		"all met":        {map[string]restartResult{nameOurs: good}, []bool{true, true, true, true}},
		"at each limit":  {map[string]restartResult{nameOurs: {first: time.Second, done: 5 * time.Second, usage: ResourceUsage{AnonPeakBytes: 100 << 20, FilePeakBytes: 100 << 20}}}, []bool{false, false, false, false}},
		"failed":         {map[string]restartResult{nameOurs: failed}, []bool{false, false, false, false}},
		"only of others": {map[string]restartResult{nameApache: good}, []bool{false, false, false, false}},
	} {
		var met []bool
		for _, v := range (restartReportRow{r, tc.found}).checkPerformanceGoals() {
			met = append(met, v.ok)
		}
		if !slices.Equal(met, tc.met) {
			t.Errorf("%s: %v, want %v", name, met, tc.met)
		}
	}
}

// TestCompactionSaysHowMuch checks that the name of the compaction benchmark states the scaled number
// of keys.
func TestCompactionSaysHowMuch(t *testing.T) {
	for s, want := range map[float64]string{1: "compaction of 10 M keys", 0.25: "compaction of 2.5 M keys", 0.001: "compaction of 10000 keys"} {
		if got := (brokerComparison{scale: s}).restartBenchmarks()[0].name; got != want {
			t.Errorf("at scale %g: %q", s, got)
		}
	}
}

func TestCleanedTo(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cleaner-offset-checkpoint")
	if _, err := readCheckpointOffset(path, "a"); err == nil {
		t.Error("a checkpoint that is not there is read")
	}
	if err := os.WriteFile(path, []byte("0\n2\nab 0 7\na 1 8\na 0 9\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for topic, want := range map[string]int64{"a": 9, "ab": 7, "b": 0} {
		if got, err := readCheckpointOffset(path, topic); got != want || err != nil {
			t.Errorf("%s: %d, %v, want %d", topic, got, err, want)
		}
	}
}
