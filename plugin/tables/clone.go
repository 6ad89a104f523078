package tables

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A twin is this broker in a copy of the cluster's disks. Each would take the other's files for garbage, and nothing on
// the disks tells them apart. So each process stores an empty object with a random name in each round, and deletes those
// of other processes of its node. An object that comes back belongs to a twin, and one that does not to an earlier run.
//
// A copy that runs while this process gives no sign cannot be told from a cluster that has moved, and may delete files.
// So after each such time, upkeep checks that the files are there.

// quietRounds without another object prove that there is no twin.
const quietRounds = 3

var errTwin = keeper.Blame(keeper.CauseCopy, errors.New("another process with the identity of this broker uses "+config.TablesURL+
	", as when a copy of the cluster's disks runs; stop the copy, or start it without that setting"))

// twinWatch is what the rounds have shown. Any goroutine may read it.
type twinWatch struct {
	aloneAt atomic.Pointer[time.Time] // When the last round began, if it has proven that there is no twin.
	hasTwin atomic.Bool
}

func (s *service) twinRound() time.Duration {
	return time.Duration(s.keeper.Rules.Grace) * time.Millisecond / 60
}

func (s *service) isAlone() bool {
	at := s.twins.aloneAt.Load()
	return at != nil && time.Since(*at) < quietRounds*s.twinRound()
}

func (s *service) mayDelete(ctx context.Context) error {
	if !s.isAlone() {
		return keeper.Blame(keeper.CauseStore, errors.New("old files stay until it is sure that no copy of this cluster uses them"))
	}
	return s.node.Backup().CheckGeneration(ctx)
}

func (s *service) watchForTwin() {
	// A new broker has no twin itself, and must wait until the others can have told it of theirs.
	token, seen, doubt := rand.Uint64(), map[string]bool{}, quietRounds
	var signedAt time.Time // Or when there was no table.
	var stored string      // The prefix of this cluster's objects, if there may be any.
	for pause := time.Duration(0); retry.Sleep(s.life, pause) == nil; {
		journal, ok := s.node.Metadata().Topic(config.TablesTopic)
		if pause = tick; ok && s.journal.known() == nil {
			continue
		}
		if !ok || len(s.journal.known()) == 0 {
			doubt = 0 // A copy from before now has none of the tables to come.
		}
		if !ok || !s.ownsTable() {
			if signedAt = time.Now(); stored == "" {
				continue
			}
			s.twins.hasTwin.Store(false)
			if _, err := s.replaceWriters(stored, ""); err != nil {
				pause = s.twinRound()
			} else {
				stored = ""
			}
			continue
		}
		// Other clusters may share the place, also with the same cluster id.
		stored = fmt.Sprintf("_writers/%x-%d-", journal.ID, s.keeper.Generation)
		prefix, began := fmt.Sprintf("%s%d-", stored, s.node.ID), time.Now()
		others, err := s.replaceWriters(prefix, fmt.Sprintf("%s%016x", prefix, token))
		if len(others) > 0 || err == nil && time.Since(signedAt) >= quietRounds*s.twinRound() {
			s.foreignHints.Add(1)
		}
		if err == nil {
			signedAt = began
		}
		for _, key := range others {
			s.twins.aloneAt.Store(nil)
			if seen[key] {
				s.twins.hasTwin.Store(true)
			}
			if seen[key] && !strings.HasSuffix(key, relayed) {
				s.relayTwin(stored)
			}
			seen[key] = true
		}
		if pause = s.twinRound(); err != nil || len(others) > 0 { // The jobs report the troubles of the store.
			doubt = quietRounds
			continue
		}
		// Whoever deletes an object has stored its own before, so a twin leaves no round quiet.
		if doubt = max(doubt-1, 0); doubt == 0 {
			clear(seen)
			if s.twins.aloneAt.Store(&began); s.twins.hasTwin.Swap(false) {
				s.foreignHints.Add(1)
			}
		}
	}
}

// relayed ends the name of an object that another node has stored. It is not relayed again, or the alarm would never end.
const relayed = "-relayed"

// relayTwin tells the other brokers of a twin. One of the copy has none if its original is down.
func (s *service) relayTwin(stored string) {
	ctx, cancel := context.WithTimeout(s.life, max(s.twinRound(), 10*time.Second))
	defer cancel()
	for _, id := range s.node.Metadata().Brokers() {
		if id != s.node.ID {
			_ = objectstore.PutBytes(ctx, s.store.store, fmt.Sprint(stored, id, relayed), nil) // The next round tries again.
		}
	}
}

func (s *service) ownsTable() bool {
	for _, h := range s.journal.known() {
		if s.keeper.CheckAdoption(h) == nil {
			return true
		}
	}
	return false
}

// replaceWriters stores the own object unless that is "", and deletes the others with the prefix. It returns those that it has seen.
func (s *service) replaceWriters(prefix, own string) (others []string, _ error) {
	ctx, cancel := context.WithTimeout(s.life, max(s.twinRound(), 10*time.Second))
	defer cancel()
	if own != "" {
		if err := objectstore.PutBytes(ctx, s.store.store, own, nil); err != nil {
			return nil, err
		}
	}
	found, err := s.store.store.List(ctx, prefix, "", 100)
	for _, o := range found {
		if o.Key != own && strings.HasPrefix(o.Key, prefix) { // The store may list any key.
			if err := s.store.store.Delete(ctx, o.Key); err != nil {
				s.twins.aloneAt.Store(nil)
				return others, err // If it counted as seen, it would look like a twin's in the next round.
			}
			others = append(others, o.Key)
		}
	}
	return others, err
}
