package replica_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestOwnReadNeedsNoDiskAfterItsGuard(t *testing.T) {
	for _, isOwn := range []bool{false, true} {
		h := newSingleBroker(t)
		h.c.createTopic()
		mustProduce(t, h.partition(), "x")
		r, err := h.partition().ReadOrGiveUp(time.Now(), replica.ReadRequest{CurrentEpoch: -1, LastFetchedEpoch: -1, MinOne: true, IsOwn: isOwn})
		if err != nil {
			t.Fatal(err)
		}
		var hasRead atomic.Bool
		h.fault.SetBeforeCallHook(func(c vfs.FileSystemCall) { hasRead.CompareAndSwap(false, c.Op == vfs.OpRead) })
		if _, err := r.Span.ReadAt(make([]byte, r.Span.Len()), 0); err != nil || hasRead.Load() == isOwn {
			t.Errorf("IsOwn is %t, and the disk is read later: %t, %v", isOwn, hasRead.Load(), err)
		}
		r.Span.Release()
	}
}
