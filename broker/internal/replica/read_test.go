package replica_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestRetentionDuringCommittedRead removes the segment of an aborted transaction while a
// read_committed fetch reads it. That fetch must still get the aborted transaction from its view,
// and the next one reports that its offset is out of range.
func TestRetentionDuringCommittedRead(t *testing.T) {
	for name, read := range map[string]func(*replica.Partition) (foundAborted bool, err error){
		"a consumer's fetch": func(p *replica.Partition) (bool, error) {
			r, err := reads.Fetch(p, time.Now(), reads.Request{CurrentEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1 << 20, Isolation: replica.Committed})
			r.Span.Release()
			return len(r.Aborted) > 0, err
		},
		"a share group's fetch": func(p *replica.Partition) (bool, error) {
			span, batches, err := reads.Batches(p, reads.BatchRequest{OffsetCount: 10, MaxBytes: 1 << 20, Isolation: replica.Committed})
			span.Release()
			return slices.ContainsFunc(batches, func(b reads.BatchInfo) bool { return b.Aborted }), err
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newSingleBroker(t)
			cfg := defaultTopicConfig()
			cfg.Log.RetentionAge = time.Hour
			h.cfg["t"] = cfg
			h.c.createTopic()
			p := h.partition()
			if _, err := p.Produce(time.Now(), txnBatch(7, 0, "aborted"), replica.ProduceOptions{Guard: producer.Trusted}); err != nil {
				t.Fatal(err)
			}
			endTxn(t, p, 7, false)
			if found, err := read(p); !found || err != nil {
				t.Fatalf("before the removal: found the aborted transaction: %v, error: %v", found, err)
			}

			h.fault.SetBeforeCallHook(func(vfs.FileSystemCall) {
				h.fault.SetBeforeCallHook(nil)
				if _, err := p.Log().ApplyRetention(time.Now().Add(2 * time.Hour)); err != nil {
					t.Error(err)
				}
			})
			if found, err := read(p); !found || err != nil {
				t.Errorf("during the removal: found the aborted transaction: %v, error: %v", found, err)
			}
			found, err := read(p)
			if _, ok := errors.AsType[*replica.OffsetError](err); !ok {
				t.Errorf("found the aborted transaction: %v, error: %v, want an *OffsetError", found, err)
			}
			if err := p.Err(); err != nil {
				t.Errorf("the partition went offline: %v", err)
			}
		})
	}
}
