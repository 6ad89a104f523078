package logdir

import (
	"bytes"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// This file finds the directories that were restored from an older copy, or have lost their journal.
// Each start writes its registration
// into all online directories. A directory that was offline misses that, and is not old for this reason. So
// the directory of the metadata log, without which no node starts, also lists when it last saw each of them.

// markBytes is the number of bytes that MarkIncarnation takes from the directory id.
const markBytes = 4

// MarkIncarnation changes a random incarnation id so that it begins like the id of the metadata log's
// directory. The mark promises that the process calls RecordStart before it is unfenced. Apache Kafka may run
// on the same directories in between, and its registrations must not look like starts that they have forgotten.
func (s *Set) MarkIncarnation(id kafkaid.ID) kafkaid.ID {
	copy(id[:markBytes], s.Metadata.ID[:])
	return id
}

// History says how the directories relate to the earlier runs of the broker.
type History struct {
	// RolledBack has the online directories that are older than a run in which they took part.
	RolledBack map[*Dir]bool
	// LostJournal has the online directories that have taken part in a run, and know of none.
	LostJournal map[*Dir]bool
	// Changed is true if there are several directories and one is new, or if one is gone.
	Changed bool
}

// ReadHistory compares the directories with last, the newest registration that the controller has unfenced.
func (s *Set) ReadHistory(last logstore.Start) History {
	hasForgotten := func(start logstore.Start) bool {
		return last.BrokerEpoch > start.BrokerEpoch && last.Incarnation != start.Incarnation &&
			bytes.HasPrefix(last.Incarnation[:], s.Metadata.ID[:markBytes])
	}
	node, _ := s.Metadata.Store.LastStart()
	if hasForgotten(node) {
		s.forgottenEpoch = last.BrokerEpoch
	}
	h := History{RolledBack: map[*Dir]bool{}, LostJournal: map[*Dir]bool{}}
	for id := range node.Dirs {
		h.Changed = h.Changed || s.IndexOf(id) < 0
	}
	for _, d := range s.Online() {
		own, ok := d.Store.LastStart()
		switch seen, listed := node.Dirs[d.ID]; {
		case !ok:
			h.Changed = h.Changed || len(s.Dirs) > 1
			h.LostJournal[d] = listed || hasForgotten(node)
		case listed && !hasForgotten(node):
			h.RolledBack[d] = own.BrokerEpoch < seen
		default:
			h.RolledBack[d] = hasForgotten(own)
		}
	}
	return h
}

// RecordStart stores the registration of the running broker in all online directories.
func (s *Set) RecordStart(brokerEpoch int64, incarnation kafkaid.ID) {
	node := logstore.Start{BrokerEpoch: brokerEpoch, Incarnation: incarnation, Dirs: map[kafkaid.ID]int64{}}
	online := s.Online()
	if len(online) < len(s.Dirs) {
		before, _ := s.Metadata.Store.LastStart()
		for id, seen := range before.Dirs { // If the list is an older copy, an absent directory may be one, too.
			node.Dirs[id] = max(seen, s.forgottenEpoch)
		}
	}
	for _, d := range online {
		if d != s.Metadata {
			d.Store.RecordStart(logstore.Start{BrokerEpoch: brokerEpoch, Incarnation: incarnation})
		}
		if d != s.Metadata && d.Err() == nil {
			node.Dirs[d.ID] = brokerEpoch
		}
	}
	s.Metadata.Store.RecordStart(node) // Last, or a crash would make the others look old.
}
