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

// This file detects a clone: a second process with this broker's identity, started from a copy of the cluster's disks. Each of the
// two would delete the other's table files as unused, and nothing on the disks tells them apart.
//
// So each process repeats a check at regular intervals (rounds). It writes an empty object, named with its node id and a random
// token, to the object store. It then deletes the objects with the same node id and another token. If such an object reappears, a
// clone has written it. If it stays deleted, an earlier run of this broker had left it.
//
// While this process writes no such objects, a clone cannot notice it, and may delete its files. So after each such pause,
// the maintenance job checks that the tables' files still exist.

// quietRounds is how many checks in a row must find no sign of a copy of this broker in the object store, to prove that no copy runs.
const quietRounds = 3

var errClone = keeper.Blame(keeper.CauseCopy, errors.New("another process with the identity of this broker uses "+config.TablesURL+
	", as when a copy of the cluster's disks runs; stop the copy, or start it without that setting"))

// cloneWatch is the result of the periodic checks for a running copy (clone) of this broker. Any goroutine may read it.
type cloneWatch struct {
	// aloneAt is when the last check began that proved that no clone runs. It is nil after a sign of a clone.
	aloneAt  atomic.Pointer[time.Time]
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
	// Even a new broker starts with quietRounds checks to go, so that other brokers have time to warn it of a copy of the cluster.
	token, seen, roundsLeft := rand.Uint64(), map[string]bool{}, quietRounds
	// signedAt is when this process last showed in the object store that it runs, or last had no table and so no need to.
	var signedAt time.Time
	// stored is the key prefix of the objects by which this cluster's brokers show that they run. It is "" if there are none.
	var stored string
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
		// The prefix has the topic id of __moldau_tables, because unrelated clusters with the same cluster id may share the object store.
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
		// An error needs no log entry here, because the tables' jobs report a failing object store.
		if pause = s.cloneRound(); err != nil || len(others) > 0 {
			roundsLeft = quietRounds
			continue
		}
		// This check found no other process's object. A running copy of this broker would have left one, because it writes before it deletes.
		if roundsLeft = max(roundsLeft-1, 0); roundsLeft == 0 {
			clear(seen)
			if s.clones.aloneAt.Store(&began); s.clones.hasClone.Swap(false) {
				s.foreignHints.Add(1)
			}
		}
	}
}

// relayed ends the key of an object by which one broker warns another that a copy of the cluster runs. The receiver does
// not pass such a warning on, or the warnings would never end.
const relayed = "-relayed"

// relayClone warns the other brokers that a copy of the cluster runs, through objects in the store whose keys begin with the
// prefix stored. A broker notices only a copy of itself, so it needs this warning if the copied cluster runs without that broker.
func (s *service) relayClone(stored string) {
	ctx, cancel := context.WithTimeout(s.life, max(s.cloneRound(), 10*time.Second))
	defer cancel()
	for _, id := range s.node.Metadata().Brokers() {
		if id != s.node.ID {
			// Ignore an error, because the next check for a clone sends the warning again.
			_ = objectstore.PutBytes(ctx, s.store.store, fmt.Sprint(stored, id, relayed), nil)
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

// replaceWriters writes an empty object with the key own, unless own is "". It deletes all other objects with the prefix, and returns their keys.
func (s *service) replaceWriters(prefix, own string) (others []string, _ error) {
	ctx, cancel := context.WithTimeout(s.life, max(s.cloneRound(), 10*time.Second))
	defer cancel()
	began := time.Now()
	if own != "" {
		if err := objectstore.PutBytes(ctx, s.store.store, own, nil); err != nil {
			return nil, err
		}
	}
	found, err := s.store.store.List(ctx, prefix, "", 100)
	for _, o := range found {
		if o.Key == own && !o.Modified.IsZero() {
			s.storeClock.Store(&storeReading{o.Modified.Round(0), began})
		}
		// Check the prefix again before deleting, because a faulty object store may list other keys.
		if o.Key != own && strings.HasPrefix(o.Key, prefix) {
			if err := s.store.store.Delete(ctx, o.Key); err != nil {
				s.clones.aloneAt.Store(nil)
				// Do not add this key to others. The object is still there, so in the next round it would seem to have reappeared,
				// like a clone's.
				return others, err
			}
			others = append(others, o.Key)
		}
	}
	return others, err
}
