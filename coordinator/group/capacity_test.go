package group

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

const day = 24 * time.Hour

// newKeepingShard returns a shard with Moldau's default retention, and the requests for log starts that it sends.
func newKeepingShard(t *testing.T) (*testShard, *[]LogStartsRequest) {
	cfg := DefaultConfig()
	cfg.KeepsOffsetsInLog, cfg.RetentionCheckInterval = true, 6*time.Hour
	b, requests := newTestShard(t, &cfg), new([]LogStartsRequest)
	b.OnEvent = func(e coordtest.SimulationEvent) {
		if r, ok := e.Send.(LogStartsRequest); ok {
			*requests = append(*requests, r)
		}
	}
	return b, requests
}

func (b *testShard) expectOffsets(want string) {
	b.t.Helper()
	var got []string
	for _, id := range sortedKeys(b.shard().groups) {
		got = append(got, id)
		for p := range b.shard().groups[id].offsets.all() {
			got = append(got, fmt.Sprint(p.Partition))
		}
	}
	if strings.Join(got, " ") != want {
		b.t.Errorf("the groups and their partitions are %q, want %q", got, want)
	}
	if err := b.shard().checkInvariants(); err != nil {
		b.t.Error(err)
	}
}

func TestOffsetStaysWhileItIsInItsLog(t *testing.T) {
	b, requests := newKeepingShard(t)
	b.run("save paused t/0=5 t/1=5 t/2=5 t/3=5 t/4=5")
	b.run("save passed t/2=5")
	b.run("save timed v:=2 t/0=5 retention:=3600000")
	b.AdvanceClock(6 * day)
	b.run("save recent t/2=5 t/9=5")
	if len(*requests) > 0 {
		t.Fatalf("the shard has asked for %v before any offset was overdue", *requests)
	}
	b.AdvanceClock(day)
	b.expectOffsets("passed 2 paused 0 1 2 3 4 recent 2 9")
	want := []LogStartsRequest{{[]TopicPartition{{"t", 0}, {"t", 1}, {"t", 2}, {"t", 3}, {"t", 4}}}}
	if diff := cmp.Diff(want, *requests); diff != "" {
		t.Errorf("requests (-want +got)\n%s", diff)
	}

	// Partition 1 may be empty, and the leader of partition 3 has not answered.
	b.SubmitInput(LogStartsResult{map[TopicPartition]int64{{"t", 0}: 0, {"t", 1}: 5, {"t", 2}: 6, {"t", 4}: NoLog}})
	b.AdvanceClock(0)
	b.expectOffsets("paused 0 1 3 recent 2 9")
	if len(*requests) > 1 {
		t.Errorf("the second pass has asked again: %v", *requests)
	}

	b.AdvanceClock(7 * day) // The log starts are too old for these cleanups.
	b.Failover()
	b.AdvanceClock(day)
	b.expectOffsets("paused 0 1 3 recent 2 9")
}

func TestOldestOverdueGroupsGoWhenMemoryIsScarce(t *testing.T) {
	b, _ := newKeepingShard(t)
	for _, id := range []string{"z", "y", "x", "w"} {
		b.run("save " + id + " t/0=1")
		b.AdvanceClock(3 * day)
	}
	b.MemoryLimit = b.shard().MemoryBytes() * 100 / 89
	b.AdvanceClock(time.Hour)
	b.run("save w t/0=2")
	b.expectOffsets("w 0 x 0 y 0 z 0")

	b.MemoryLimit = b.shard().MemoryBytes() * 100 / 91
	b.Log.FailNextAppend(&coordinator.AppendRejectedError{Err: errors.New("too few replicas")})
	b.AdvanceClock(6 * time.Hour)
	b.expectOffsets("w 0 x 0 y 0 z 0")
	b.AdvanceClock(6 * time.Hour)
	b.expectOffsets("w 0 x 0 y 0")

	for _, id := range []string{"a", "b"} { // Only y is overdue.
		b.run("save " + id + " t/0=1")
	}
	b.run("save c t/0=1")
	b.AdvanceClock(time.Minute)
	b.expectOffsets("a 0 b 0 w 0 x 0")
}

func TestFullCoordinatorServesTheGroupsThatItHas(t *testing.T) {
	const full = "GROUP_MAX_SIZE_REACHED"
	b, _ := newKeepingShard(t)
	b.run("save old t/0=1")
	expect := func(command string, isRefused bool) {
		t.Helper()
		if got := b.run(command); strings.Contains(got, full) != isRefused {
			t.Errorf("%.40s: %s", command, got)
		}
	}
	b.MemoryLimit = b.shard().MemoryBytes() + 1
	expect("save last t/0=1", false)
	b.MemoryLimit = b.shard().MemoryBytes()
	for _, command := range []string{"save new t/0=1", "join new v:=4", "hb new member:=m topics:=t"} {
		expect(command, true)
	}
	expect("save old t/1=1", false)
	b.expectOffsets("last 0 old 0 1")

	b.MemoryLimit = b.shard().MemoryBytes() * 2 / 3
	b.Failover()
	expect("save old t/2=1", true)
	expect("save old t/1=2", false)
	expect("hb old member:=m topics:=t", false)
	b.expectOffsets("last 0 old 0 1")
}
