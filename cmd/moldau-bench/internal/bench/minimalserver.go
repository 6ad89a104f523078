package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
)

// MinimalServer is a reference server for benchmarks, not a real broker. It does only the work that
// every broker must do, so its cost is a lower bound for the cost of a real broker. The reports call
// it "floor". It does this work:
//
//   - It reads requests. It reads a Produce request one batch at a time, so that the batch is still
//     in the CPU cache when it is checked and written.
//   - It checks the length and CRC-32C of each batch, sets the base offset, and appends the batch to
//     the partition's file. With flush.messages=1 it then calls fdatasync.
//   - It answers a Fetch from these files with sendfile. For a small response it uses pread and one
//     write instead. A Fetch waits if there are no new records.
//
// MinimalServer ignores individual records, producer ids, sequences, epochs, sessions, quotas and
// access rights. It has no index files, segments, retention, recovery or replication. It loses all
// data when it stops.
type MinimalServer struct {
	dir      string
	listener net.Listener
	host     string
	port     int32
	log      *slog.Logger

	mu struct {
		sync.Mutex

		topics     map[string]*minimalServerTopic
		producerID int64
	}
	appended appendNotifier
}

// NewMinimalServer listens on addr. Its files go into dir, which must exist.
func NewMinimalServer(addr, dir string, log *slog.Logger) (*MinimalServer, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	bound := l.Addr().(*net.TCPAddr)
	f := &MinimalServer{dir: dir, listener: l, host: bound.IP.String(), port: int32(bound.Port), log: log}
	f.mu.topics = map[string]*minimalServerTopic{}
	f.appended.mu.ch = make(chan struct{})
	return f, nil
}

// Serve accepts connections until ctx ends.
func (f *MinimalServer) Serve(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { _ = f.listener.Close() })()
	for {
		conn, err := f.listener.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			c := &minimalServerConn{server: f, conn: conn.(*net.TCPConn), in: bufio.NewReaderSize(conn, smallRead)}
			err := c.serve(ctx)
			if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) && ctx.Err() == nil {
				f.log.Warn("connection ended", slog.Any("err", err))
			}
		}()
	}
}

// minimalServerTopic is a topic that MinimalServer stores.
type minimalServerTopic struct {
	name       string
	flush      bool // The topic has flush.messages=1.
	partitions []*minimalServerPartition
}

// findTopic returns a topic, or nil.
func (f *MinimalServer) findTopic(name string) *minimalServerTopic {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.topics[name]
}

// createTopicIfMissing creates a topic, unless it exists.
func (f *MinimalServer) createTopicIfMissing(name string, partitions int, flush bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.topics[name] != nil {
		return
	}
	t := &minimalServerTopic{name: name, flush: flush}
	for n := range partitions {
		t.partitions = append(t.partitions, &minimalServerPartition{
			path: filepath.Join(f.dir, fmt.Sprintf("%s-%d.log", name, n)), flush: flush,
		})
	}
	f.mu.topics[name] = t
}

// deleteTopic deletes a topic and its files.
func (f *MinimalServer) deleteTopic(name string) {
	f.mu.Lock()
	t := f.mu.topics[name]
	delete(f.mu.topics, name)
	f.mu.Unlock()
	if t == nil {
		return
	}
	for _, p := range t.partitions {
		p.close()
		_ = os.Remove(p.path) // The file may not exist.
	}
}

// partition returns a partition, or nil. t is nil for a topic that does not exist.
func (t *minimalServerTopic) partition(n int32) *minimalServerPartition {
	if t == nil || n < 0 || int(n) >= len(t.partitions) {
		return nil
	}
	return t.partitions[n]
}

// nextProducerID returns a new producer id.
func (f *MinimalServer) nextProducerID() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.producerID++
	return f.mu.producerID
}

// appendNotifier wakes all waiting fetches after an append to any partition. One signal for all
// partitions is enough, because the benchmarks have few consumers.
type appendNotifier struct {
	mu struct {
		sync.Mutex

		ch      chan struct{}
		waiting bool
	}
}

// waitChannel returns a channel that the next call of wakeWaiters closes.
func (s *appendNotifier) waitChannel() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.waiting = true
	return s.mu.ch
}

func (s *appendNotifier) wakeWaiters() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.waiting {
		close(s.mu.ch)
		s.mu.ch, s.mu.waiting = make(chan struct{}), false
	}
}
