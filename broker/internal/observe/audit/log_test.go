package audit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

const deletionsFile = "/" + FilePrefix + "deletions"

// testLog is a running log on its own disk.
type testLog struct {
	*Log

	t    *testing.T
	stop func()
}

func startLog(t *testing.T, node int32, disk vfs.FS, maxBytes int64) *testLog {
	l := &testLog{Log: New(node, maxBytes, slog.New(slog.DiscardHandler)), t: t}
	stop, isStopped := l.Start(disk, "/", fmt.Sprint("dir", node)), false
	l.stop = func() {
		if !isStopped {
			isStopped = true
			stop()
		}
	}
	t.Cleanup(l.stop)
	return l
}

func deletion(topic string) auditlog.Entry {
	return auditlog.Entry{Kind: auditlog.Deletion, Action: "DeleteTopics", Type: auditlog.Topic, Name: topic}
}

func (l *testLog) read(q auditlog.Query) []auditlog.Entry {
	l.t.Helper()
	reply := l.Read(l.t.Context(), q)
	if reply.Unread != nil {
		l.t.Fatal(reply.Unread)
	}
	return reply.Entries
}

// expectDeletions checks the names of the deletions, the oldest first.
func (l *testLog) expectDeletions(want string) {
	l.t.Helper()
	var names []string
	for _, e := range slices.Backward(l.read(auditlog.Query{Kind: auditlog.Deletion})) {
		names = append(names, e.Name)
	}
	if got := strings.Join(names, " "); got != want {
		l.t.Errorf("node %d has the deletions %q, want %q", l.node, got, want)
	}
}

func diskBytes(t *testing.T, disk vfs.FS) (total int64) {
	files, err := vfs.StatEntries(disk, "/")
	must(t, err)
	for _, f := range files {
		total += f.Size()
	}
	return total
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func failedLogin(address, user string) auditlog.Entry {
	return auditlog.Entry{Address: address, Principal: user}.AsFailedLogin(errors.New("wrong password"))
}

func TestMillionFailedLogins(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		const maxBytes = 256 << 10
		disk := vfs.NewMemFS()
		l := startLog(t, 1, disk, maxBytes)
		l.Record(deletion("orders"))
		for i := range 1_000_000 {
			l.Record(failedLogin(fmt.Sprint("2001:db8::", i), ""))
			if i%100_000 == 0 {
				synctest.Sleep(failureWindow)
			}
		}
		synctest.Sleep(failureWindow)
		if n := diskBytes(t, disk); n > maxBytes+1000 || n < maxBytes/2 {
			t.Errorf("the files have %d bytes, with a limit of %d", n, maxBytes)
		}
		l.expectDeletions("orders")
		if newest := l.read(auditlog.Query{Limit: 1})[0]; newest.Count < 90_000 {
			t.Errorf("the newest entry does not sum up the flood: %+v", newest)
		}
	})
}

func TestFailuresAreSummedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := startLog(t, 1, vfs.NewMemFS(), 1<<20)
		for i := range 5000 {
			l.Record(failedLogin("10.0.0.1", "User:app"), failedLogin("10.0.0.2", fmt.Sprint("User:", i)))
		}
		l.Record(failedLogin("10.0.0.3", "User:alice"))
		synctest.Wait()
		if len(l.read(auditlog.Query{Principal: "User:alice"})) != 1 {
			t.Error("the flood of other addresses hides a failure")
		}
		synctest.Sleep(failureWindow)
		entries, total := l.read(auditlog.Query{}), int64(0)
		for _, e := range entries {
			total += max(e.Count, 1)
		}
		if want := 2 + maxFailuresPerAddress + 1 + 1; len(entries) != want || total != 10_001 {
			t.Errorf("%d entries stand for %d failures, want %d for 10,001", len(entries), total, want)
		}
	})
}

func TestRecordedChangeSurvivesPowerFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		l := startLog(t, 1, disk, 1<<20)
		l.Record(deletion("a"), deletion("b"))
		startLog(t, 1, disk.SimulateCrash(rand.New(rand.NewPCG(1, 1)), vfs.CrashLoseAll), 1<<20).expectDeletions("a b")
	})
}

func TestTornAndCorruptLinesCostOnlyThemselves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		l := startLog(t, 1, disk, 1<<20)
		l.Record(deletion("a"), deletion("flipped"), deletion("c"), deletion("torn"))
		l.stop()
		data, err := vfs.ReadFile(disk, deletionsFile)
		must(t, err)
		must(t, vfs.WriteFileAtomic(disk, deletionsFile, []byte(strings.Replace(string(data[:len(data)-5]), "flipped", "flopped", 1))))
		l = startLog(t, 1, disk, 1<<20)
		synctest.Sleep(time.Second)
		l.Record(deletion("d"))
		l.expectDeletions("a c d")
	})
}

func TestBadDiskDoesNotStopAdministration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, hang := vfs.NewFaultFS(vfs.NewMemFS()), make(chan struct{})
		disk.SetBeforeCallHook(func(vfs.FileSystemCall) { <-hang })
		l, began := startLog(t, 1, disk, 1<<20), time.Now()
		l.Record(deletion("a"))
		l.Record(deletion("b"))
		if waited := time.Since(began); waited != writePatience {
			t.Errorf("two changes have waited %v for a disk that hangs, want %v", waited, writePatience)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if reply := l.Read(ctx, auditlog.Query{}); reply.Unread[1] == "" {
			t.Error("the reply does not say that the log was not read")
		}
		close(hang)
		synctest.Wait()

		disk.AddRule(vfs.FaultRule{Op: vfs.OpSync, Times: 1, Err: syscall.ENOSPC})
		l.Record(deletion("c"))
		l.expectDeletions("a b")
		synctest.Sleep(retryInterval)
		l.expectDeletions("a b c")
	})
}

func TestOverflowOfTheQueueLeavesAnEntry(t *testing.T) {
	l, disk := New(1, 64<<20, slog.New(slog.DiscardHandler)), vfs.NewMemFS()
	l.mu.queues[auditlog.Deletion].bytes = maxQueuedBytes
	l.Record(deletion("a"), deletion("b"))
	l.Start(disk, "/", "dir")()
	if e := startLog(t, 1, disk, 64<<20).read(auditlog.Query{}); len(e) != 1 || !strings.Contains(e[0].Note, "lacks 2 events") {
		t.Errorf("got %+v", e)
	}
}

func TestEntryHasBoundedSize(t *testing.T) {
	disk, long := vfs.NewMemFS(), strings.Repeat("\x01", 32<<10)
	e := auditlog.Entry{Kind: auditlog.Change, Action: long, Principal: long, Address: long, Client: long, Name: long, Topic: long, Note: long}
	for i := range 100 {
		e.SetValue(fmt.Sprint(i, long), long, long)
	}
	l := startLog(t, 1, disk, 1<<20)
	l.Record(e)
	l.stop()
	if got := startLog(t, 1, disk, 1<<20).read(auditlog.Query{}); len(got) != 1 || got[0].After["values left out"] == "" {
		t.Errorf("%d entries can be read, in a file of %d bytes", len(got), diskBytes(t, disk))
	}
}

// localVoter passes copies to the log that a function returns, or fails if that is nil.
type localVoter func() *testLog

func (v localVoter) Send(ctx context.Context, c auditlog.Copy) (auditlog.Positions, error) {
	if l := v(); l != nil {
		return l.Accept(ctx, c)
	}
	return nil, os.ErrDeadlineExceeded
}

func (localVoter) Close() {}

// copyTo lets l supply one voter. The function replace gives that voter another log, or takes it down with nil.
func (l *testLog) copyTo(first *testLog) (replace func(*testLog)) {
	current := make(chan *testLog, 1)
	current <- first
	go l.CopyToVoters(l.t.Context(), func() []int32 { return []int32{0} }, func(int32) Voter {
		return localVoter(func() *testLog {
			target := <-current
			current <- target
			return target
		})
	})
	return func(next *testLog) {
		<-current
		current <- next
	}
}

func TestVotersGetEachEntryOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker, one, two := startLog(t, 3, vfs.NewMemFS(), 1<<20), startLog(t, 1, vfs.NewMemFS(), 1<<20), startLog(t, 2, vfs.NewMemFS(), 1<<20)
		replaceOne := broker.copyTo(one)
		one.copyTo(two)
		record := func(topic string) {
			synctest.Sleep(time.Millisecond)
			broker.Record(deletion(topic))
			synctest.Wait()
		}
		record("a")
		one.expectDeletions("a")

		replaceOne(nil)
		record("b")
		replaceOne(one)
		synctest.Sleep(retryInterval)
		one.expectDeletions("a b")
		synctest.Sleep(recheckInterval)
		two.expectDeletions("a b") // The broker has never reached this voter.

		record("c")
		emptied := startLog(t, 1, vfs.NewMemFS(), 1<<20)
		replaceOne(emptied)
		record("d")
		emptied.expectDeletions("a b c d")
	})
}

func TestChangeWaitsForOneCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency = 100 * time.Millisecond
		l, voter, delay := startLog(t, 1, vfs.NewMemFS(), 1<<20), startLog(t, 2, vfs.NewMemFS(), 1<<20), new(atomic.Int64)
		go l.CopyToVoters(t.Context(), func() []int32 { return []int32{2, 3} }, func(id int32) Voter {
			return localVoter(func() *testLog {
				if id == 3 {
					return nil
				}
				time.Sleep(time.Duration(delay.Load()))
				return voter
			})
		})
		synctest.Wait()
		delay.Store(int64(latency))
		l.Record(deletion("a"))
		voter.expectDeletions("a")

		delay.Store(int64(3 * writePatience))
		began := time.Now()
		l.Record(deletion("b"))
		l.Record(deletion("c"))
		if waited := time.Since(began); waited != writePatience {
			t.Errorf("two changes have waited %v for a slow voter, want %v", waited, writePatience)
		}
		delay.Store(0)
		synctest.Sleep(retryInterval)
		voter.expectDeletions("a b c")
	})
}

func TestRemovedEntriesDoNotReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		broker, voter := startLog(t, 2, vfs.NewMemFS(), 1<<20), startLog(t, 1, disk, 2000)
		replace := broker.copyTo(voter)
		broker.Record(deletion("old"))
		synctest.Wait()
		for range 30 {
			voter.Record(deletion("new"))
		}
		voter.stop()
		voter = startLog(t, 1, disk, 2000)
		replace(voter)
		synctest.Sleep(2 * recheckInterval)
		if got := voter.read(auditlog.Query{Topic: "old"}); len(got) > 0 || diskBytes(t, disk) > 2000 {
			t.Errorf("the voter has %v, in %d bytes", got, diskBytes(t, disk))
		}
	})
}

func TestFrozenFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, e := vfs.NewMemFS(), formattest.Filled[auditlog.Entry]()
		e.Kind, e.Name = auditlog.Deletion, "orders"
		startLog(t, 1, disk, 1<<20).Record(e)
		written, err := vfs.ReadFile(disk, deletionsFile)
		must(t, err)
		formattest.CheckFrozen(t, "audit-log", formatVersion, written, func(sample []byte) error {
			disk := vfs.NewMemFS()
			must(t, vfs.WriteFileAtomic(disk, deletionsFile, sample))
			startLog(t, 1, disk, 1<<20).expectDeletions("orders")
			return nil
		})
	})
}

func TestFileOfLaterReleaseIsLeftAlone(t *testing.T) {
	disk, later := vfs.NewMemFS(), appendLine(nil, []byte(`{"version":2}`))
	must(t, vfs.WriteFileAtomic(disk, deletionsFile, later))
	l := startLog(t, 1, disk, 1<<20)
	l.Record(deletion("a"))
	if reply := l.Read(t.Context(), auditlog.Query{}); !strings.Contains(reply.Unread[1], "later release") || diskBytes(t, disk) != int64(len(later)) {
		t.Errorf("got %+v, and %d bytes", reply, diskBytes(t, disk))
	}
}
