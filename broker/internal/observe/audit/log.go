// Package audit keeps the audit log of one node: the administrative changes, and the failed authentications and
// authorizations. Package auditlog has the entries.
//
// The log is not a topic. So no Kafka request can write or delete it, tools that move partitions need not know of it,
// and it also works on a node that is only a controller, and while partitions are offline.
//
// A node appends its entries to files in its data directory (file.go), and then copies them to the voters of the
// metadata quorum (copy.go). Entries never change and have no order across nodes, so the copies need no leader. A reader
// merges the logs of all nodes that answer. failures.go sums up repeated failures. Begin with Log.Record.
package audit

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
	"github.com/moldau-broker/moldau/internal/units"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

const (
	// writePatience is how long a request waits for its entries. A disk that hangs must not stop administration.
	writePatience = time.Second
	// retryInterval is the pause after a write or a copy has failed.
	retryInterval = 10 * time.Second
	// maxQueuedBytes bounds the memory of the entries of one kind that wait for the disk.
	maxQueuedBytes = 8 << 20

	// A client chooses most texts of an entry, so these limits bound its size.
	maxTextBytes   = 512
	maxValuesBytes = 4 << 10
)

// Log is the audit log of a node. Any goroutine may call its methods.
type Log struct {
	node     int32
	maxBytes int64
	logger   *slog.Logger

	wakeWriter, wakeCopier chan struct{}
	rechecks               atomic.Int64 // The calls of RecheckVoters.
	copies                 copyProgress
	// turn holds a value while a goroutine uses the field files. It is held over I/O. It is a channel, so that a
	// request can stop waiting for a disk that hangs.
	turn  chan struct{}
	files *fileSet // Nil before Start, and after the stop.

	mu struct {
		sync.Mutex

		queues   map[auditlog.Kind]*queue
		failures failureCounter
		// attempted is closed when the writer has tried to write what is in the queues now.
		attempted chan struct{}
		// isStuck is true while requests need not wait for the writer, because it does not run or is too slow.
		isStuck bool
	}
}

// queue holds the entries of one kind that are not written yet.
type queue struct {
	entries []auditlog.Entry
	bytes   int
	dropped int64 // The entries that found the queue full.
}

// New returns a log that keeps at most maxBytes of each kind of entries on disk. It queues entries until Start is called.
// If maxBytes is 0, it only logs the changes, and Start must not be called.
func New(node int32, maxBytes int64, logger *slog.Logger) *Log {
	l := &Log{
		node: node, maxBytes: maxBytes, logger: logger,
		wakeWriter: make(chan struct{}, 1), wakeCopier: make(chan struct{}, 1), turn: make(chan struct{}, 1),
	}
	l.mu.queues, l.mu.attempted, l.mu.isStuck = map[auditlog.Kind]*queue{}, make(chan struct{}), true
	for _, kind := range auditlog.Kinds {
		l.mu.queues[kind] = new(queue)
	}
	return l
}

// Record adds entries, and sets their time and node. For a change it waits until they are on disk and another voter
// has them, but at most for a second. For a failure it never waits.
func (l *Log) Record(entries ...auditlog.Entry) {
	now, mustWait := time.Now().UTC(), false
	for i := range entries {
		// The entries of a request differ in time, because a reader gets the next page by the time of the last entry.
		entries[i].Time, entries[i].Node = now.Add(time.Duration(i)), l.node
		entries[i] = shorten(entries[i])
		l.logChange(&entries[i])
	}
	if l.maxBytes == 0 {
		return
	}
	l.mu.Lock()
	for _, e := range entries {
		if e.Kind != auditlog.Failure || l.mu.failures.add(e) {
			l.enqueueLocked(e)
			mustWait = e.Kind != auditlog.Failure && !l.mu.isStuck
			wake(l.wakeWriter)
		}
	}
	attempted := l.mu.attempted
	l.mu.Unlock()
	if !mustWait {
		return
	}
	timeout := time.After(writePatience)
	select {
	case <-attempted:
		l.copies.awaitOneCopy(timeout)
	case <-timeout:
		l.mu.Lock()
		defer l.mu.Unlock()
		select {
		case <-attempted:
		default:
			l.mu.isStuck = true
		}
	}
}

// logChange writes a line to the node's log. Failures and the changes of plug-ins get their lines where they happen.
func (l *Log) logChange(e *auditlog.Entry) {
	if e.Kind != auditlog.Failure && e.Via == "" {
		l.logger.Info("a client changed the cluster", slog.String("action", e.Action), slog.String("resource", e.Resource()),
			slog.String("principal", e.Principal), slog.String("host", e.Address), slog.String("client_id", e.Client), slog.String("details", e.Details()))
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (l *Log) enqueueLocked(e auditlog.Entry) {
	q := l.mu.queues[e.Kind]
	if q.bytes >= maxQueuedBytes {
		q.dropped++
		return
	}
	q.entries, q.bytes = append(q.entries, e), q.bytes+memoryBytes(e)
}

// memoryBytes estimates the memory of an entry.
func memoryBytes(e auditlog.Entry) int {
	n := 300 + len(e.Principal) + len(e.Client) + len(e.Name) + len(e.Topic) + len(e.Note)
	for _, values := range []map[string]string{e.Before, e.After} {
		for name, value := range values {
			n += 50 + len(name) + len(value)
		}
	}
	return n
}

// shorten returns an entry within the size limits. It shortens long texts, and replaces the last values of a long list
// by their count.
func shorten(e auditlog.Entry) auditlog.Entry {
	for _, text := range []*string{&e.Action, &e.Principal, &e.Address, &e.Client, &e.Name, &e.Topic, &e.Note} {
		*text = shortenText(*text)
	}
	e.Before, e.After = shortenValues(e.Before), shortenValues(e.After)
	return e
}

func shortenText(text string) string {
	const ellipsis = "..."
	if len(text) <= maxTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxTextBytes-len(ellipsis)], "") + ellipsis
}

func shortenValues(values map[string]string) map[string]string {
	if len(values) == 0 {
		return nil
	}
	kept, bytes := map[string]string{}, 0
	for i, name := range slices.SortedFunc(maps.Keys(values), auditlog.CompareNames) {
		if bytes > maxValuesBytes {
			kept["values left out"] = strconv.Itoa(len(values) - i)
			break
		}
		short, value := shortenText(name), shortenText(values[name])
		kept[short], bytes = value, bytes+len(short)+len(value)
	}
	return kept
}

// Start begins to write the entries to files in dir. origin is the id of that directory. The function stop writes the
// remaining entries, and returns when the files are no longer used.
func (l *Log) Start(fsys vfs.FS, dir, origin string) (stop func()) {
	l.turn <- struct{}{}
	l.files = newFileSet(fsys, dir, l.maxBytes, l.logger)
	<-l.turn
	l.setStuck(false)
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		l.writeUntil(stopping, origin)
	}()
	return func() {
		close(stopping)
		<-stopped
		l.setStuck(true)
		l.turn <- struct{}{}
		l.files = nil
		<-l.turn
	}
}

func (l *Log) setStuck(isStuck bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.isStuck = isStuck
}

func (l *Log) withFiles(ctx context.Context, use func(*fileSet) error) error {
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return errors.New("its disk does not respond")
	}
	switch {
	case l.maxBytes == 0:
		return errors.New("it is turned off")
	case l.files == nil:
		return errors.New("the node is starting or stopping")
	}
	return use(l.files)
}

// writeUntil is the loop of the writer. It has no timer while nothing happens.
func (l *Log) writeUntil(stopping <-chan struct{}, origin string) {
	var retry, sumUp <-chan time.Time
	hasWarned := false
	for isLast := false; !isLast; {
		endsWindow := false
		select {
		case <-l.wakeWriter:
		case <-retry:
		case <-sumUp:
			endsWindow, sumUp = true, nil
		case <-stopping:
			endsWindow, isLast = true, true
		}
		l.mu.Lock()
		if endsWindow {
			for _, e := range l.mu.failures.endWindow() {
				l.enqueueLocked(e)
			}
		}
		if sumUp == nil && !l.mu.failures.isEmpty() {
			sumUp = time.After(failureWindow)
		}
		l.mu.Unlock()

		err := l.writeQueues(origin)
		if retry = nil; err != nil {
			retry = time.After(retryInterval)
		}
		if err != nil && !hasWarned {
			l.logger.Warn("the audit log could not be written; its entries wait in memory", slog.Any("err", err))
		}
		hasWarned = err != nil
	}
}

// writeQueues writes the queued entries. Those that it cannot write stay in their queue.
func (l *Log) writeQueues(origin string) (failure error) {
	l.mu.Lock()
	attempted, taken := l.mu.attempted, map[auditlog.Kind]queue{}
	l.mu.attempted = make(chan struct{})
	for kind, q := range l.mu.queues {
		taken[kind] = *q
	}
	l.mu.Unlock()

	for _, kind := range auditlog.Kinds {
		q := taken[kind]
		entries := slices.Clone(q.entries)
		if q.dropped > 0 {
			entries = append(entries, auditlog.Entry{
				Time: time.Now().UTC(), Node: l.node, Kind: kind, Action: "EntriesLost",
				Note: "the disk was too slow or refused writes, so the log lacks " + units.Count(q.dropped, "event"),
			})
		}
		if len(entries) == 0 {
			continue
		}
		written := 0
		err := l.withFiles(context.Background(), func(files *fileSet) (err error) {
			written, err = files.of(kind).appendOwn(origin+"/"+string(kind), entries)
			return err
		})
		failure = errors.Join(failure, err)
		l.dequeue(kind, q, written)
		l.copies.countWrite()
		wake(l.wakeCopier)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.isStuck = false
	close(attempted)
	return failure
}

// dequeue removes the first entries of a queue. taken is the queue as the writer has seen it. If the writer has
// written more than its entries, it has also reported the dropped ones.
func (l *Log) dequeue(kind auditlog.Kind, taken queue, written int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.mu.queues[kind]
	if written > len(taken.entries) {
		q.dropped, written = q.dropped-taken.dropped, len(taken.entries)
	}
	for _, e := range q.entries[:written] {
		q.bytes -= memoryBytes(e)
	}
	q.entries = slices.Clone(q.entries[written:])
}

// Read returns the entries of this node's files that match a query. They include the copies from other nodes.
func (l *Log) Read(ctx context.Context, q auditlog.Query) (reply auditlog.Reply) {
	var readers []openFile
	err := l.withFiles(ctx, func(files *fileSet) (err error) {
		for _, kind := range auditlog.Kinds {
			if q.Kind == "" || q.Kind == kind {
				opened, failure := files.of(kind).open()
				readers, err = append(readers, opened...), errors.Join(err, failure)
			}
		}
		return err
	})
	// Most lines lack the name of the topic, and need not be decoded.
	needle, _ := json.Marshal(q.Topic) // A string always has an encoding.
	if q.Topic == "" {
		needle = nil
	}
	var found []auditlog.Entry
	for _, r := range readers {
		err = errors.Join(err, r.readAndClose(ctx, needle, func(e *auditlog.Entry) {
			if q.Matches(e) {
				found = append(found, *e)
			}
			if len(found) == auditlog.MaxLimit {
				reply.Merge(auditlog.Reply{Entries: found}, q)
				found = found[:0]
			}
		}))
	}
	reply.Merge(auditlog.Reply{Entries: found}, q)
	if err != nil {
		reply.MarkUnread(l.node, err.Error())
	}
	return reply
}
