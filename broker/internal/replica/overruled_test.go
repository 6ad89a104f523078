package replica_test

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/scrub"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file tests replicas whose log may have diverged although the leader epochs do not show it.

func TestEmptyFollowerCopiesWhatTheLeaderHasBelowItsStart(t *testing.T) {
	for name, tc := range map[string]struct {
		start       int64
		isr, elr    []int32
		want        int64
		isCommitted bool
	}{
		"within the leader's log": {2, []int32{1}, nil, 0, true},
		"beyond the leader's log": {9, []int32{1}, nil, 0, true},
		"in sync":                 {3, []int32{1, 2}, nil, 3, true},
		"eligible to lead":        {3, []int32{1}, []int32{2}, 3, true},
		// It has followed the jump of a mirror's earlier leader.
		"in sync, above the committed records": {2, []int32{1, 2}, nil, 0, false},
		"in sync, beyond the leader's log":     {9, []int32{1, 2}, nil, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
				a, b := c.homes[0], c.homes[1]
				mustProduce(t, a.partition(), "a", "b")
				mustProduce(t, a.partition(), "c")
				if tc.isCommitted {
					replicateOnce(t, a, b)
					replicateOnce(t, a, b)
				}
				c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1, ISR: tc.isr, ELR: tc.elr})
				if err := errors.Join(b.partition().Log().TruncateFully(tc.start), b.m.Close(1)); err != nil {
					t.Fatal(err)
				}
				b.start()
				for range 4 {
					replicateOnce(t, a, b)
				}
				if got := b.partition(); got.Log().StartOffset() != tc.want || got.Log().EndOffset() != 3 {
					t.Errorf("the follower holds [%d, %d)", got.Log().StartOffset(), got.Log().EndOffset())
				}
				if log := b.log.String(); strings.Contains(log, "records were truncated") || strings.Contains(log, "cut off") {
					t.Errorf("the follower had no records, but logs: %s", &b.log)
				}
			})
		})
	}
}

func TestRemovedReplicaKeepsWhatAnUncleanElectionHasDiscarded(t *testing.T) {
	for _, hasFetched := range []bool{false, true} {
		runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
			a, b := c.homes[0], c.homes[1]
			mustProduce(t, a.partition(), "both")
			replicateOnce(t, a, b)
			mustProduce(t, a.partition(), "the only copy")
			c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2, ISR: []int32{2}, LeaderRecoveryState: 1})
			if hasFetched { // It has then quarantined the end of its log.
				replicateOnce(t, b, a)
				replicateOnce(t, b, a)
			}
			c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2, Replicas: []int32{2}, Directories: make([]kafkaid.ID, 1)})
			entries, _ := a.mem.ReadDir("/data")
			isKept := slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
				return strings.HasPrefix(e.Name(), "t-0.") && strings.HasSuffix(e.Name(), "-stray")
			})
			if isKept == hasFetched {
				t.Errorf("fetched %v, kept %v", hasFetched, isKept)
			}
		})
	}
}

// The leader cannot tell whether epoch 1 has begun at offset 1 or 2.
// No read has found the corrupt range yet. The follower must not cut off its copy before the leader knows that it needs it.
func TestLeaderLooksForACorruptRangeBeforeItJudgesAFollower(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		a := c.homes[0]
		mustProduce(t, a.partition(), "a")
		position := a.partition().Log().Size()
		mustProduce(t, a.partition(), "damaged")
		for range 2 {
			c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1, ISR: []int32{1}})
		}
		mustProduce(t, a.partition(), "c")
		f, err := a.mem.OpenFile("/data/t-0/00000000000000000000.log", os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt([]byte("?"), position+70)
			err = errors.Join(err, f.Close())
		}
		if err != nil || a.partition().Log().Corruption() != nil {
			t.Fatal(err, a.partition().Log().Corruption())
		}
		res, err := reads.Fetch(a.partition(), time.Now(), reads.Request{
			Offset: 2, CurrentEpoch: 2, LastFetchedEpoch: 1, Isolation: replica.LogEnd, Follower: &reads.Follower{ID: 2, BrokerEpoch: 11, HighWatermark: 2},
		})
		if res.Span.Release(); !isErrorOfType[*logstore.CorruptRangeError](err) {
			t.Errorf("the follower gets %v and the divergence %v", err, res.Diverging)
		}
	})
}

// The second corrupt range is in another segment. The follower ends before it, with an epoch that may have begun in the first.
func TestLeaderJudgesNoFollowerByTheEpochsOfTwoCorruptRanges(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		a := c.homes[0]
		p := a.partition()
		mustProduce(t, p, "a")
		for _, file := range []string{"00000000000000000000.log", "00000000000000000002.log"} {
			mustProduce(t, p, "damaged")
			path := "/data/t-0/" + file
			info, err := a.mem.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			f, err := a.mem.OpenFile(path, os.O_RDWR, 0)
			if err == nil {
				_, err = f.WriteAt([]byte("?"), info.Size()-3)
				err = errors.Join(err, f.Close())
			}
			for offset := int64(0); offset >= 0 && err == nil; {
				offset, err = p.Log().Scrub(offset, logstore.ScrubOptions{})
			}
			if err != nil {
				t.Fatal(err)
			}
			p.Log().SetConfig(logstore.Config{Delete: true, SegmentBytes: 100}) // The next append rolls.
		}
		for range 2 {
			c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1, ISR: []int32{1}})
		}
		p.ReportCorruption(time.Now())
		res, err := reads.Fetch(p, time.Now(), reads.Request{Offset: 2, CurrentEpoch: 2, LastFetchedEpoch: 1, Isolation: replica.LogEnd, Follower: &reads.Follower{ID: 2, BrokerEpoch: 11}})
		if res.Span.Release(); len(p.Log().CorruptRanges()) != 2 || !isErrorOfType[*logstore.CorruptRangeError](err) {
			t.Errorf("with the holes %v, the follower gets %v and the divergence %v", p.Log().CorruptRanges(), err, res.Diverging)
		}
	})
}

func TestLeaderJudgesNoFollowerByTheEpochsOfACorruptRange(t *testing.T) {
	runWithTwoBrokers(t, func(t *testing.T, c *cluster) {
		a := c.homes[0]
		mustProduce(t, a.partition(), "a")
		position := a.partition().Log().Size()
		mustProduce(t, a.partition(), "damaged")
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 1, ISR: []int32{1}})
		mustProduce(t, a.partition(), "c")
		f, err := a.mem.OpenFile("/data/t-0/00000000000000000000.log", os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt([]byte("?"), position+70)
			err = errors.Join(err, f.Close())
		}
		if _, scrubErr := scrub.Segment(a.partition(), 0, nil); err != nil || scrubErr != nil {
			t.Fatal(err, scrubErr)
		}
		report := logreport.Report{TopicID: id1, LeaderEpoch: 1}
		if !a.partition().DescribeLog(&report) || !slices.Equal(report.Epochs, []logreport.Epoch{{Epoch: 1, Start: 2}, {Epoch: 0, Unseen: 1}}) {
			t.Errorf("the report for an election has the epochs %+v", report.Epochs)
		}
		for epoch, wantRefusal := range []bool{true, false} {
			res, err := reads.Fetch(a.partition(), time.Now(), reads.Request{
				Offset: int64(2 + epoch), CurrentEpoch: 1, LastFetchedEpoch: int32(epoch), Isolation: replica.LogEnd, Follower: &reads.Follower{ID: 2, BrokerEpoch: 11},
			})
			if res.Span.Release(); isErrorOfType[*logstore.CorruptRangeError](err) != wantRefusal {
				t.Errorf("a follower whose last epoch is %d gets %v", epoch, err)
			}
		}
	})
}
