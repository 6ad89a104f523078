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

// A clone is this broker, running from a copy of the cluster's disks. Each of the two would delete the other's files as
// garbage, and nothing on the disks tells them apart. So in each round, a process stores an empty object with a random
// name, and deletes the objects of other processes with its node id. An object that reappears belongs to a clone. An
// object that stays deleted was left by an earlier run.
//
// While this process stores no objects, a clone cannot notice it, and may delete files. So after each such pause, upkeep
// checks that the tables' files still exist.

// quietRounds is how many rounds without a foreign object prove that no clone runs.
const quietRounds = 3

var errClone = keeper.Blame(keeper.CauseCopy, errors.New("another process with the identity of this broker uses "+config.TablesURL+
	", as when a copy of the cluster's disks runs; stop the copy, or start it without that setting"))

// cloneWatch is the result of the last rounds. Any goroutine may read it.
type cloneWatch struct {
	aloneAt  atomic.Pointer[time.Time] // The start of the last round, if that round proved that no clone runs.
	hasClone atomic.Bool
}

func (s *service) cloneRound() time.Duration {
	return time.Duration(s.keeper.Rules.Grace) * time.Millisecond / 60
}

func (s *service) isAlone() bool {
	at := s.clones.aloneAt.Load()
	return at != nil && time.Since(*at) < quietRounds*s.cloneRound()
}

func (s *service) mayDelete(ctx context.Context) error {
	if !s.isAlone() {
		return keeper.Blame(keeper.CauseStore, errors.New("old files stay until it is sure that no copy of this cluster uses them"))
	}
	return s.node.Backup().CheckGeneration(ctx)
}

func (s *service) watchForClone() {
	// Even a new broker waits for quiet rounds, so that the other brokers have time to report their clones.
	token, seen, roundsLeft := rand.Uint64(), map[string]bool{}, quietRounds
	var signedAt time.Time // When this process last stored its object, or last owned no table.
	var stored string      // The prefix of this cluster's objects, if there may be any.
	for pause := time.Duration(0); retry.Sleep(s.life, pause) == nil; {
		journal, ok := s.node.Metadata().Topic(config.TablesTopic)
		if pause = tick; ok && s.journal.known() == nil {
			continue
		}
		if !ok || len(s.journal.known()) == 0 {
			roundsLeft = 0 // The cluster has no table, so no existing clone can share one with it.
		}
		if !ok || !s.ownsTable() {
			if signedAt = time.Now(); stored == "" {
				continue
			}
			s.clones.hasClone.Store(false)
			if _, err := s.replaceWriters(stored, ""); err != nil {
				pause = s.cloneRound()
			} else {
				stored = ""
			}
			continue
		}
		// The prefix has the journal's topic id, because clusters with the same cluster id may share the store.
		stored = fmt.Sprintf("_writers/%x-%d-", journal.ID[:], s.keeper.Generation)
		prefix, began := fmt.Sprintf("%s%d-", stored, s.node.ID), time.Now()
		others, err := s.replaceWriters(prefix, fmt.Sprintf("%s%016x", prefix, token))
		if len(others) > 0 || err == nil && time.Since(signedAt) >= quietRounds*s.cloneRound() {
			s.foreignHints.Add(1)
		}
		if err == nil {
			signedAt = began
		}
		for _, key := range others {
			s.clones.aloneAt.Store(nil)
			if seen[key] {
				s.clones.hasClone.Store(true)
			}
			if seen[key] && !strings.HasSuffix(key, relayed) {
				s.relayClone(stored)
			}
			seen[key] = true
		}
		if pause = s.cloneRound(); err != nil || len(others) > 0 { // The jobs report errors of the store.
			roundsLeft = quietRounds
			continue
		}
		// A process stores its own object before it deletes others, so no round is quiet while a clone runs.
		if roundsLeft = max(roundsLeft-1, 0); roundsLeft == 0 {
			clear(seen)
			if s.clones.aloneAt.Store(&began); s.clones.hasClone.Swap(false) {
				s.foreignHints.Add(1)
			}
		}
	}
}

// relayed is the suffix of an object that another node has stored as a warning. It is not relayed again, or the warnings
// would never end.
const relayed = "-relayed"

// relayClone warns the other brokers. A cloned broker whose original is down could not notice the copy otherwise.
func (s *service) relayClone(stored string) {
	ctx, cancel := context.WithTimeout(s.life, max(s.cloneRound(), 10*time.Second))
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

// replaceWriters stores the object own, unless that is "". It deletes all other objects with the prefix, and returns their keys.
func (s *service) replaceWriters(prefix, own string) (others []string, _ error) {
	ctx, cancel := context.WithTimeout(s.life, max(s.cloneRound(), 10*time.Second))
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
				s.clones.aloneAt.Store(nil)
				return others, err // Omit this key from others, because it would look like a clone's in the next round.
			}
			others = append(others, o.Key)
		}
	}
	return others, err
}
