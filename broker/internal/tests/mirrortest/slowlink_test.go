package mirrortest

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/tagged/mirrorstate"
)

// thinConn reads 20 kB in a second.
type thinConn struct{ net.Conn }

func (c thinConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 1000)])
	sleep(time.Duration(n) * time.Second / 20_000)
	return n, err
}

// startBehindThinLink starts the cluster b.
func (w *world) startBehindThinLink() *cluster {
	b := w.newCluster("b", 1)
	dial := b.nodes[0].DialFunc
	b.nodes[0].DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err == nil && address[0] == 'a' {
			c = thinConn{c}
		}
		return c, err
	}
	return b.start()
}

func TestCopyOverAThinLink(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.start("a", 1)
		a.createTopic("t", 1)
		value := make([]byte, 30_000)
		rand.NewChaCha8([32]byte{}).Read(value)
		for range 50 {
			w.must(a.cl.Raw.ProduceSync(w.ctx(), &kgo.Record{Topic: "t", Value: value}).FirstErr())
		}
		b := w.startBehindThinLink().mirror("a")
		sleep(3 * time.Minute)
		if end := b.readPartition("t", 0, committed).end; end != 50 {
			t.Errorf("the copy ends at offset %d", end)
		}
		b.expectVerified("a")
	})
}

func TestBatchThatTakesLongerThanTheBlindTime(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		for offset := range int64(20) {
			a.addRecords("t", offset, strings.Repeat("v", 120_000))
		}
		b := w.startBehindThinLink().mirror("a")
		sleep(5 * time.Minute)
		b.awaitNoLag("a")
	})
}

// The turn of each partition comes only after more than follow.MaxBlindTime.
func TestPartitionsWithoutIDsWaitLongForTheirTurns(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.startOldSource()
		for i := range int64(3 * 160) {
			a.addRecords(fmt.Sprint("t", i/3), i%3, "v")
		}
		a.change("t0", func(*oldTopic) { a.isBusy = true })
		b := w.start("b", 1, "moldau.mirror.interval.ms=10000").mirror("a")
		sleep(2 * time.Minute)
		b.awaitNoLag("a")
		a.change("t0", func(*oldTopic) { a.isBusy = false })
		sleep(2 * time.Second)
	})
}

// onScan calls do before each OffsetFetch to this source that names the topic t, as only those of a promotion do.
func (c *cluster) onScan(do func()) {
	_, id, err := c.leaderOf("t", 0)
	c.must(err)
	c.rewire(func() {
		c.mu.breaks = func(p []byte) bool {
			if kmsg.Key(p[5]) == kmsg.OffsetFetch && bytes.Contains(p, id[:]) {
				do()
			}
			return false
		}
	})
}

func TestGroupAppearsDuringTheLastScanOfAPromotion(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0 k=1")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		var scans atomic.Int32
		a.onScan(func() {
			if scans.Add(1) == 2 {
				a.commit("new", "t", 1)
			}
		})
		b.expectRefusal(promoteA, "the group new has just appeared")
		b.do(mirrorstate.Promote, "a")
		b.awaitOffset("new", "t", 1)
	})
}

func TestDisasterStopsASlowPromotion(t *testing.T) {
	withMirror(t, 1, "", func(a, b *cluster) {
		a.produce("t", "k=0")
		a.commit("g", "t", 1)
		b.awaitOffset("g", "t", 1)
		a.onScan(func() { sleep(9 * time.Second) })
		planned, cl := make(chan error), b.client()
		go func() {
			_, err := cl.Mirror(b.ctx(), promoteA)
			planned <- err
		}()
		sleep(time.Second)
		_, err := b.try(mirrorstate.Command{Action: mirrorstate.Promote, Source: "a", SourceIsLost: true})
		if stopped := <-planned; err != nil || !strings.Contains(fmt.Sprint(stopped), "was stopped") {
			t.Errorf("the planned promotion gives %v, and the other %v", stopped, err)
		}
		sleep(9 * time.Second)
	})
}
