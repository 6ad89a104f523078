package coordinator_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// growingShard takes one byte for each key, and refuses new keys at the limit.
type growingShard struct{ *kvShard }

func (s growingShard) MemoryBytes() int64 { return int64(len(s.values)) }

func (s growingShard) Step(call coordinator.CallContext, id coordinator.RequestID, in any) coordinator.Effects {
	if call.Memory.IsFull() {
		return coordinator.Effects{Replies: []coordinator.Reply{{To: id}}, OverLimit: in.(put).key}
	}
	return s.kvShard.Step(call, id, in)
}

func TestShardsShareTheirMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.LogBuffer
		rt := coordinator.New(coordinator.Options{
			NewShard: func(int32) coordinator.Shard { return growingShard{newKVShard()} }, ShardMemory: func() int64 { return 5 },
			Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		defer rt.Close()
		logs := []*coordtest.Log{coordtest.NewLog(), coordtest.NewLog()}
		lead := func(partition, epoch int32) {
			rt.BecomeLeader(partition, epoch, logs[partition])
			synctest.Wait()
		}
		fill := func(partition int32, keys, want string) {
			t.Helper()
			got := ""
			for _, key := range keys {
				if stored, _ := rt.SubmitAndWait(t.Context(), partition, put{string(key), "v"}); stored != nil {
					got += string(key)
				}
			}
			if got != want {
				t.Errorf("partition %d has stored %q, want %q", partition, got, want)
			}
		}
		wantWarnings := func(high, refused int) {
			t.Helper()
			if text := log.String(); strings.Count(text, "running out") != high || strings.Count(text, "was refused") != refused {
				t.Errorf("want %d and %d warnings in the log:\n%s", high, refused, text)
			}
		}
		lead(0, 1)
		lead(1, 1)
		fill(0, "abcdef", "abcdef")
		wantWarnings(0, 0)
		fill(0, "gh", "gh")
		wantWarnings(1, 0)
		lead(0, 2) // The new shard replaces the old one in the sum.
		fill(1, "ijklm", "ij")
		wantWarnings(1, 1)
		rt.ResignLeadership(0, 3)
		synctest.Wait()
		fill(1, "klmn", "klm")
	})
}
