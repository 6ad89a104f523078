package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
)

const (
	// maxCopyBytes is about the size of one Copy. It is far below the limit of a request.
	maxCopyBytes = 256 << 10
	// copyTimeout limits one exchange with a voter.
	copyTimeout = 5 * time.Second
	// recheckInterval is how often a node asks each voter for its positions. A voter may lack the entries of a node that is gone.
	recheckInterval = time.Minute
)

// Voter is a connection to another node that keeps copies. One goroutine at a time uses it.
type Voter interface {
	// Send passes c to Log.Accept of that node, and returns the result.
	Send(ctx context.Context, c auditlog.Copy) (auditlog.Positions, error)
	Close()
}

// Accept stores the entries of another node that this node lacks, and returns its positions after that.
func (l *Log) Accept(ctx context.Context, c auditlog.Copy) (positions auditlog.Positions, _ error) {
	err := l.withFiles(ctx, func(files *fileSet) (err error) {
		if positions, err = files.positions(); err != nil {
			return err
		}
		next, byKind := maps.Clone(positions), map[auditlog.Kind][]storedEntry{}
		for _, text := range c.Entries {
			var e storedEntry
			var oneLine bytes.Buffer
			if json.Unmarshal(text, &e) != nil || json.Compact(&oneLine, text) != nil || oneLine.Len() >= maxLineBytes-checksumBytes {
				continue
			}
			if e.Seq > next[e.Stream] && positions[e.Stream] >= c.After[e.Stream] {
				e.text, next[e.Stream] = oneLine.Bytes(), e.Seq
				byKind[e.Kind] = append(byKind[e.Kind], e)
			}
		}
		for _, kind := range auditlog.Kinds {
			if _, err := files.of(kind).appendEntries(byKind[kind]); err != nil {
				return err
			}
		}
		positions, err = files.positions()
		return err
	})
	return positions, err
}

// CopyToVoters keeps the other voters supplied with all entries of this node's files, until ctx ends. voters returns their
// node ids, and connect returns a connection to one of them. Each voter has its own goroutine, so that one which is
// down delays no other.
func (l *Log) CopyToVoters(ctx context.Context, voters func() []int32, connect func(id int32) Voter) {
	type sender struct {
		wake chan struct{}
		stop context.CancelFunc
	}
	senders := map[int32]sender{}
	var running sync.WaitGroup
	defer running.Wait()
	review := time.NewTicker(retryInterval)
	defer review.Stop()
	for {
		ids := voters()
		for id, s := range senders {
			if !slices.Contains(ids, id) {
				s.stop()
				delete(senders, id)
			}
		}
		for _, id := range ids {
			if _, ok := senders[id]; !ok {
				life, stop := context.WithCancel(ctx)
				s := sender{make(chan struct{}, 1), stop}
				senders[id] = s
				progress := l.copies.addVoter()
				running.Go(func() {
					defer l.copies.removeVoter(progress)
					l.supply(life, s.wake, progress, func() Voter { return connect(id) })
				})
			}
			wake(senders[id].wake)
		}
		select {
		case <-l.wakeCopier:
		case <-review.C:
		case <-ctx.Done():
			return
		}
	}
}

// RecheckVoters makes CopyToVoters ask each voter at once what it lacks. Call it when a voter has restarted. That voter may
// have a new disk, and an operator may replace the next disk as soon as the cluster is healthy.
func (l *Log) RecheckVoters() {
	l.rechecks.Add(1)
	wake(l.wakeCopier)
}

// supply sends one voter what it lacks, whenever it is woken. It keeps the connection only while entries keep coming.
func (l *Log) supply(ctx context.Context, woken <-chan struct{}, progress *voterProgress, connect func() Voter) {
	var (
		voter     Voter
		has       auditlog.Positions // Nil if the voter must be asked.
		checkedAt time.Time
		rechecks  int64
	)
	disconnect := func() {
		if voter != nil {
			voter.Close()
			voter = nil
		}
	}
	defer disconnect()
	send := func(c auditlog.Copy) (auditlog.Positions, error) {
		if voter == nil {
			voter = connect()
		}
		ctx, cancel := context.WithTimeout(ctx, copyTimeout)
		defer cancel()
		return voter.Send(ctx, c)
	}
	for {
		select {
		case <-woken:
		case <-ctx.Done():
			return
		}
		if n := l.rechecks.Load(); n != rechecks || time.Since(checkedAt) >= recheckInterval {
			has, checkedAt, rechecks = nil, time.Now(), n
		}
		var sent bool
		var err error
		writes := l.copies.currentWrites()
		has, sent, err = l.sendMissing(ctx, has, send)
		l.copies.report(progress, writes, err)
		if err != nil || !sent {
			disconnect()
		}
		if err != nil {
			select {
			case <-time.After(time.Second): // New entries must not cause a connection each.
			case <-ctx.Done():
			}
		}
	}
}

// sendMissing sends entries until the voter lacks none, or accepts none. It returns the voter's positions, or nil after an
// error. An empty log causes no request.
func (l *Log) sendMissing(
	ctx context.Context, has auditlog.Positions, send func(auditlog.Copy) (auditlog.Positions, error),
) (_ auditlog.Positions, sent bool, _ error) {
	for {
		c, isEmpty := auditlog.Copy{After: has}, false
		err := l.withFiles(ctx, func(files *fileSet) error {
			own, err := files.positions()
			isEmpty = len(own) == 0
			for _, kind := range auditlog.Kinds {
				if err == nil && has != nil {
					var entries []json.RawMessage
					entries, err = files.of(kind).entriesAfter(has, maxCopyBytes/int64(len(auditlog.Kinds)))
					c.Entries = append(c.Entries, entries...)
				}
			}
			return err
		})
		if err != nil {
			return nil, sent, err
		}
		if isEmpty || has != nil && c.Entries == nil {
			return has, sent, nil
		}
		after, err := send(c)
		if err != nil {
			return nil, sent, err
		}
		if has != nil && maps.Equal(has, after) {
			return has, true, nil
		}
		has, sent = after, true
	}
}
