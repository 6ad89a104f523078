package mirror

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/plugin/internal/journal"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

var errTermEnded = errors.New("this broker is no longer the coordinator of mirrors")

// A term is one broker's time as the mirror coordinator, in one leader epoch of __moldau_mirrors. It reads that topic once, and is then
// its only writer. It ends if a write fails, so that the next term reads what was really stored.
type term struct {
	*service

	life     context.Context
	end      context.CancelCauseFunc
	at       coordinator
	local    *client.Client
	records  *records
	follower *journal.Follower[map[string][]byte]
	writer   *journal.Writer[map[string][]byte]
	runners  map[string]*runner // By source name. The map never changes after newTerm.
	running  sync.WaitGroup
	jobs     verifyJobs
}

func (s *service) newTerm(ctx context.Context, at coordinator) (t *term, err error) {
	t = &term{service: s, at: at, records: &records{byKey: map[string][]byte{}}, runners: map[string]*runner{}}
	if t.local, err = s.connectToOwnCluster(); err != nil {
		return nil, err
	}
	t.life, t.end = context.WithCancelCause(ctx)
	topic := &journal.Topic{Name: config.MirrorsTopic, Cluster: journal.ClusterOf(s.node)}
	topic.Cluster.Request = t.request
	t.follower = journal.NewFollower(t.life, topic, t.records)
	t.writer = journal.NewWriter(t.follower, journal.WriterOptions{})
	for _, source := range s.sources {
		t.runners[source.Name] = newRunner(t, source.Name)
	}
	return t, nil
}

// request sends a request to a broker of this cluster, without retries. For host.AnyBroker it chooses this broker, so that this
// broker's metadata already has the requested change when the response arrives.
func (t *term) request(ctx context.Context, to int32, req kmsg.Request) (kmsg.Response, error) {
	if to == host.AnyBroker {
		to = t.node.ID
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return t.local.Raw.Broker(int(to)).Request(ctx, req)
}

// promotions returns the cluster's count of mirror promotions, to be sent in a request as mirrorstate.IfPromotions. The controller
// rejects the request if the count has changed by then.
//
// If this broker is no longer the coordinator, promotions ends the term and returns -1, which the controller always rejects. The new
// coordinator may have promoted mirrors that this one does not know of.
func (t *term) promotions() int64 {
	m := t.node.Metadata()
	if findCoordinator(m) != t.at {
		t.end(errTermEnded)
		return -1
	}
	return m.MirrorPromotions()
}

func (t *term) close() {
	t.end(errTermEnded)
	t.jobs.close()
	t.running.Wait()
	for _, r := range t.runners {
		r.turn <- struct{}{} // Wait until a running command has ended, and keep new ones out.
		r.disconnect()
	}
	t.follower.Wait()
	t.local.Close()
}

func (s *service) coordinate(ctx context.Context, at coordinator) error {
	t, err := s.newTerm(ctx, at)
	if err != nil {
		return err
	}
	defer t.close()
	if err := t.load(); err != nil {
		return err
	}
	s.term.Store(t)
	defer s.term.Store(nil)
	for _, r := range t.runners {
		t.running.Go(r.run)
	}
	for retry.Sleep(t.life, leadershipInterval) == nil {
		if findCoordinator(s.node.Metadata()) != at {
			return errTermEnded
		}
	}
	return context.Cause(t.life)
}

// records is the journal.Machine that loads __moldau_mirrors. The key of a record is KIND/SOURCE/NAME, and its value is JSON.
type records struct {
	byKey    map[string][]byte
	isLoaded atomic.Bool
}

func (r *records) Apply(_, _ int64, record *batch.Record) {
	switch {
	case r.isLoaded.Load():
		r.byKey = nil
	case record.Value == nil:
		delete(r.byKey, string(record.Key))
	default:
		r.byKey[string(record.Key)] = slices.Clone(record.Value)
	}
}

func (r *records) Notice(e journal.Event) {
	if e.Kind == journal.Deleted || e.Kind == journal.Diverged || e.Kind == journal.Absent {
		clear(r.byKey)
	}
}

func (r *records) Publish() map[string][]byte {
	if r.isLoaded.Load() {
		return nil
	}
	return maps.Clone(r.byKey)
}

func (t *term) load() error {
	ctx, cancel := context.WithTimeout(t.life, mirrorstate.MaxCommandTime)
	defer cancel()
	v, err := t.follower.CatchUp(ctx)
	if err != nil {
		return err
	}
	if !t.isOwn(v.Partition) {
		return errTermEnded
	}
	t.records.isLoaded.Store(true)
	for key, value := range v.State {
		kind, rest, _ := strings.Cut(key, "/")
		source, name, _ := strings.Cut(rest, "/")
		if r := t.runners[source]; r != nil {
			if err := r.load(kind, name, value); err != nil {
				return fmt.Errorf("the record %q cannot be read: %w", key, err)
			}
		}
	}
	for _, r := range t.runners {
		r.publish()
	}
	return nil
}

func (t *term) isOwn(p journal.Partition) bool {
	return p.Exists && p.TopicID == t.at.TopicID && p.Epoch == t.at.Epoch
}

// maxStoreBytes is the approximate size of one write to __moldau_mirrors, far below that topic's max.message.bytes.
const maxStoreBytes = 1 << 20

// store writes values to __moldau_mirrors, not atomically. A nil value deletes its key. It takes no context from the caller, because a
// canceled write has an unknown outcome, and the coordinator would then have to reload its state.
func (t *term) store(values map[string]any) error {
	var all []journal.Record
	for _, key := range slices.Sorted(maps.Keys(values)) {
		r := journal.Record{Key: []byte(key)}
		if values[key] != nil {
			r.Value, _ = json.Marshal(values[key]) // The stored types always marshal.
		}
		all = append(all, r)
	}
	for len(all) > 0 {
		n, size := 0, 0
		for ; n < len(all) && size < maxStoreBytes; n++ {
			size += len(all[n].Key) + len(all[n].Value)
		}
		ctx, cancel := context.WithTimeout(t.life, requestTimeout)
		err := t.writer.Write(ctx, func(v *journal.View[map[string][]byte]) ([]journal.Record, error) {
			if !t.isOwn(v.Partition) {
				return nil, errTermEnded
			}
			return all[:n], nil
		})
		if cancel(); err != nil {
			t.end(err)
			return fmt.Errorf("%w: %w", errTermEnded, err)
		}
		all = all[n:]
	}
	return nil
}

func (t *term) createTopic(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return t.writer.Write(ctx, func(*journal.View[map[string][]byte]) ([]journal.Record, error) { return nil, nil })
}

// serve executes a command, and cancels it if the term ends.
func (t *term) serve(ctx context.Context, c mirrorstate.Command, reply *mirrorstate.Reply) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.life, cancel)()
	var err error
	switch c.Action {
	case mirrorstate.Status:
		for _, source := range t.sources {
			if source.Name == cmp.Or(c.Source, source.Name) {
				reply.Sources = append(reply.Sources, t.runners[source.Name].status(ctx, false))
			}
		}
	case mirrorstate.Verify:
		err = t.runners[c.Source].verify(ctx, c, reply)
	default:
		err = t.runners[c.Source].serve(ctx, c, reply)
	}
	if err != nil && t.life.Err() != nil {
		return errTermEnded
	}
	return err
}
