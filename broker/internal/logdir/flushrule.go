package logdir

import (
	"encoding/json"
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/logstore"
)

// FlushRule says which topics have flush.messages=1, and so sync their records before they commit them. Each directory
// stores the rule of the running broker. The settings at a start do not tell what a power cut has taken: an operator may
// well turn the sync on because of that power cut.
type FlushRule struct {
	ByDefault bool     `json:"by_default"`
	Except    []string `json:"except,omitempty"` // Sorted.
}

func (r FlushRule) covers(topic string) bool {
	_, isException := slices.BinarySearch(r.Except, topic)
	return r.ByDefault != isException
}

// intersect returns the rule for the topics that both rules cover.
func (r FlushRule) intersect(other FlushRule) FlushRule {
	both := FlushRule{ByDefault: r.ByDefault && other.ByDefault}
	for _, topic := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Except, other.Except)))) {
		if both.ByDefault != (r.covers(topic) && other.covers(topic)) {
			both.Except = append(both.Except, topic)
		}
	}
	return both
}

func (r FlushRule) encode() []byte {
	text, _ := json.Marshal(r) // It cannot fail.
	return text
}

// readFlushRule returns the zero rule if the fact does not exist.
func (d *Dir) readFlushRule(fact logstore.Fact) (r FlushRule, exists bool) {
	text, exists := d.Store.Fact(fact)
	if json.Unmarshal(text, &r) != nil {
		r = FlushRule{}
	}
	return r, exists
}

// RecordFlushRule durably stores a rule in each online directory. Call it after NotePowerCut, and before a replica follows the rule.
func (s *Set) RecordFlushRule(r FlushRule) {
	for _, d := range s.Online() {
		if err := d.Store.SetFact(logstore.FlushedTopics, r.encode()); err != nil {
			s.opt.Logger.Warn("the topics with flush.messages=1 are not recorded in the journal yet; check the disk",
				slog.String("dir", d.Path), slog.Any("err", err))
		}
	}
}
