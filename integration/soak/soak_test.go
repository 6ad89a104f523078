// Package soak checks that nothing grows for ever in a node of any role: files, descriptors, goroutines and heap.
// Run it with "make check WHAT=processes/soak".
package soak

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

var (
	waves  = flag.Int("soak", 0, "the number of waves of TestSoak after the first; 0 skips the test")
	rounds = flag.Int("soak.rounds", 200, "how many topics, groups, transactional ids and clients come and go in a wave")
)

// smallLimits let a node forget within seconds what it keeps for days by default. Offsets cannot expire in less than a minute.
var smallLimits = []string{
	"metadata.log.segment.ms=2000", "metadata.max.retention.bytes=16384", "metadata.log.max.record.bytes.between.snapshots=4096",
	"moldau.audit.bytes=8192", "log.segment.bytes=16384", "log.retention.bytes=16384", "log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=1000",
	"log.segment.delete.delay.ms=1000", "log.cleaner.backoff.ms=1000", "log.cleaner.delete.retention.ms=1000", "log.cleaner.min.cleanable.ratio=0.01",
	"log.roll.ms=5000", "producer.id.expiration.ms=10000", "producer.id.expiration.check.interval.ms=1000",
	"offsets.topic.segment.bytes=8192", "offsets.retention.minutes=1", "offsets.retention.check.interval.ms=1000",
	"transaction.state.log.segment.bytes=8192", "transactional.id.expiration.ms=10000", "transaction.remove.expired.transaction.cleanup.interval.ms=1000",
	"share.coordinator.state.topic.segment.bytes=8192", "share.coordinator.state.topic.prune.interval.ms=1000", "share.coordinator.state.topic.num.partitions=2",
	"default.replication.factor=2", "offsets.topic.replication.factor=2", "transaction.state.log.replication.factor=2",
	"share.coordinator.state.topic.replication.factor=2",
	"max.incremental.fetch.session.cache.slots=10", // An abandoned session stays until another needs its slot.
	"broker.session.timeout.ms=9000",               // No broker is fenced on a busy machine.
}

// level is what a node uses while no client does anything.
type level struct{ files, kibibytes, journalKibibytes, descriptors, goroutines, heapKibibytes int }

// maxJournalKibibytes is the size at which a small journal is rewritten, with its reserve. The file has no level, because it grows
// until then. Its entries are in memory, so the heap shows a leak of them.
const maxJournalKibibytes = 256 + 256/4

// slack is how much a level may rise in all waves together. A leak of one file, descriptor or goroutine in ten rounds exceeds it,
// and so does one of 512 bytes of heap in each round.
var slack = level{files: 30, kibibytes: 150, descriptors: 15, goroutines: 15, heapKibibytes: 200}

func (l level) exceeds(first level) bool {
	return l.files > first.files+slack.files || l.kibibytes > first.kibibytes+slack.kibibytes || l.descriptors > first.descriptors+slack.descriptors ||
		l.goroutines > first.goroutines+slack.goroutines || l.heapKibibytes > first.heapKibibytes+slack.heapKibibytes || l.journalKibibytes > maxJournalKibibytes
}

// TestSoak sends waves of short-lived topics, groups, transactions and connections to a cluster. After each wave, every
// node must come back to the level that it had after the first. The test waits for that, so the speed of the machine does not matter.
func TestSoak(t *testing.T) {
	if *waves == 0 || runtime.GOOS != "linux" {
		t.Skip("the soak takes minutes, and needs Linux; run make check WHAT=processes/soak")
	}
	free := func() string { return integration.FindFreeAddr(t) }
	roles := []string{"broker and controller", "broker", "controller"}
	c := cluster.NewStopped(t, []string{free(), free(), ""}, []string{free(), "", free()})
	admins := []string{free(), free(), free()}
	for i, n := range c.Nodes {
		n.Args = slices.Concat(n.Args, cluster.HistorySettings, cluster.QuickSettings)
		for _, s := range append(smallLimits, "moldau.admin.listener="+admins[i]) {
			n.Args = append(n.Args, "--set", s)
		}
		var err error
		if n.LogFile, err = os.Create(filepath.Join(t.ArtifactDir(), fmt.Sprintf("node%d.log", i+1))); err != nil {
			t.Fatal(err)
		}
	}
	c.Start(t)
	load := newChurn(t, c)
	first := make([]level, len(roles))
	for wave := range *waves + 1 {
		load.runWave(wave)
		load.awaitExpiry()
		for i, role := range roles {
			var now level
			cluster.Retry(t, "the level of the "+role, func(ctx context.Context) (err error) {
				if now, err = measure(ctx, c.Nodes[i], admins[i]); err != nil || wave == 0 || !now.exceeds(first[i]) {
					return err
				}
				<-time.After(time.Second)
				return fmt.Errorf("it has %+v, and had %+v after the first wave", now, first[i])
			})
			if wave == 0 {
				now = settle(t, now, c.Nodes[i], admins[i])
				first[i] = now
			}
			t.Logf("wave %d, %s: %+v", wave, role, now)
			profile, err := get(t.Context(), admins[i], "/debug/pprof/heap")
			if err := errors.Join(err, os.WriteFile(filepath.Join(t.ArtifactDir(), fmt.Sprintf("node%d-wave%d.heap", i+1, wave)), profile, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.CheckNoFatalLogLines(t)
}

// settle returns the lowest values of ten seconds. The last deletions of a wave may still be under way, and
// a first level that is too high would hide a leak.
func settle(t *testing.T, l level, n *integration.MoldauBroker, admin string) level {
	for range 10 {
		<-time.After(time.Second)
		if now, err := measure(t.Context(), n, admin); err == nil {
			l = level{
				min(l.files, now.files), min(l.kibibytes, now.kibibytes), now.journalKibibytes, min(l.descriptors, now.descriptors),
				min(l.goroutines, now.goroutines), min(l.heapKibibytes, now.heapKibibytes),
			}
		}
	}
	return l
}

func measure(ctx context.Context, n *integration.MoldauBroker, admin string) (l level, err error) {
	number := func(path, pattern string) int {
		page, getErr := get(ctx, admin, path)
		found := regexp.MustCompile(pattern).FindSubmatch(page)
		if found == nil {
			err = errors.Join(err, getErr, fmt.Errorf("%s has no %q", path, pattern))
			return 0
		}
		value, _ := strconv.Atoi(string(found[1]))
		return value
	}
	number("/metrics", `go_goroutines (\d+)`) // What a scrape keeps counts, too.
	// The second collection empties the pools.
	for range 2 {
		l.heapKibibytes = number("/debug/pprof/heap?gc=1&debug=1", `# HeapAlloc = (\d+)`) >> 10
	}
	l.goroutines = number("/debug/pprof/goroutine?debug=1", `total (\d+)`)
	descriptors, listErr := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Process.Pid))
	bytes := 0
	walkErr := filepath.Walk(n.DataDir, func(_ string, info fs.FileInfo, err error) error {
		switch l.files++; {
		case err != nil || info.IsDir():
		case info.Name() == "moldau-journal":
			l.journalKibibytes = int(info.Size() >> 10)
		default:
			bytes += int(info.Size())
		}
		return err
	})
	l.descriptors, l.kibibytes = len(descriptors), bytes>>10
	return l, errors.Join(err, listErr, walkErr)
}

func get(ctx context.Context, admin, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+admin+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}
