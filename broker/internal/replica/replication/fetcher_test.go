package replication

import (
	"context"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// newUnansweredFetcher returns a fetcher with one partition, whose leader reads requests and never answers.
// The returned channel receives each address that the fetcher connects to.
func newUnansweredFetcher(at peer.Endpoint, stop context.CancelFunc) (*fetcher, <-chan string) {
	dialed := make(chan string, 10)
	opt := &FetcherOptions{
		BrokerEpoch: func() int64 { return 1 }, Level: func() metadata.VersionLevel { return metadata.NewestLevel },
		Logger: slog.New(slog.DiscardHandler), Backoff: time.Second,
	}
	opt.Peers.FixedVersions = true
	opt.Peers.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
		dialed <- address
		ours, theirs := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, theirs) }() // Ends when the fetcher closes the connection.
		return ours, nil
	}
	f := newFetcher(opt, source{leader: 2}, at, stop)
	f.parts[partitionID{topic: kafkaid.ID{1}}] = new(fetchedPartition)
	f.session.SetPartition(fetchsession.PartitionKey{TopicID: kafkaid.ID{1}}, fetchsession.PartitionFetchParams{})
	return f, dialed
}

// TestLeaderMovesWhileItHangs checks that a fetcher stops waiting for a response and reconnects when
// the leader gets a new address.
func TestLeaderMovesWhileItHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		f, dialed := newUnansweredFetcher(peer.Endpoint{Host: "old", Port: 1}, stop)
		go f.run(ctx)
		if at := <-dialed; at != "old:1" {
			t.Fatalf("connected to %s", at)
		}
		synctest.Wait()
		began := time.Now()
		f.setAddress(peer.Endpoint{Host: "new", Port: 2})
		if at := <-dialed; at != "new:2" {
			t.Errorf("connected to %s, want new:2", at)
		}
		if d := time.Since(began); d > time.Second {
			t.Errorf("the fetcher connected to the new address after %v", d)
		}
		stop()
		synctest.Wait()
	})
}

// TestPartitionArrivesBeforeFetch checks that a fetch returns early if a partition was added just
// before it. Otherwise the new partition would have to wait for that fetch.
func TestPartitionArrivesBeforeFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		f, _ := newUnansweredFetcher(peer.Endpoint{Host: "leader", Port: 1}, stop)
		f.connect()
		defer f.client.Close()
		f.notifyPartitionChanged(new(replica.Partition), arrives)
		began := time.Now()
		f.fetch(ctx, 1)
		if d := time.Since(began); d > time.Second {
			t.Errorf("the fetch took %v", d)
		}
	})
}

func TestFetchEndsWithThePauseOfAnotherPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newUnansweredFetcher(peer.Endpoint{}, nil)
		f.opt.MaxWait = 500 * time.Millisecond
		for pause, want := range map[time.Duration]int32{-time.Second: 1, 10 * time.Millisecond: 11, time.Second: 500} {
			f.resume = time.Now().Add(pause)
			if got := f.buildFetchRequest(1, false).MaxWaitMillis; got != want {
				t.Errorf("with a pause of %v the fetch waits %d ms, want %d", pause, got, want)
			}
		}
	})
}
