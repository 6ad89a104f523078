package logdir

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/logstore/sidefile"
)

// flushRuleName is the file with the FlushRule of the running broker, as JSON. It is missing for the zero value. The settings at a
// start do not tell what a power cut has taken: an operator may well turn the sync on because of that cut.
const flushRuleName = ".moldau_flushed"

// FlushRule says which topics have flush.messages=1, and so sync their records before they commit them.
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
	if !r.ByDefault && len(r.Except) == 0 {
		return nil
	}
	text, _ := json.Marshal(r) // It cannot fail.
	return text
}

// readFlushRule returns the zero rule for a file that is missing, empty or corrupt. A corrupt file still exists, because
// its name alone tells of a power cut.
func (d *Dir) readFlushRule(name string) (r FlushRule, exists bool) {
	text, err := sidefile.Read(d.set.FS, filepath.Join(d.Path, name))
	if err != nil || json.Unmarshal(text, &r) != nil {
		r = FlushRule{}
	}
	isCorrupt := errors.Is(err, sidefile.ErrCorrupt)
	if isCorrupt {
		d.set.opt.Logger.Warn("a corrupt file was ignored; it has no records, but check the disk", slog.Any("err", err))
	}
	return r, isCorrupt || !errors.Is(err, fs.ErrNotExist)
}

// RecordFlushRule durably stores a rule in each online directory. Call it after NotePowerCut, and before a replica follows the rule.
func (s *Set) RecordFlushRule(r FlushRule) {
	text := r.encode()
	for _, d := range s.Online() {
		if old, exists := d.readFlushRule(flushRuleName); exists == (text != nil) && bytes.Equal(old.encode(), text) {
			continue
		}
		path, err := filepath.Join(d.Path, flushRuleName), error(nil)
		if text != nil {
			err = sidefile.Write(s.FS, path, text)
		}
		if text == nil || err != nil { // The old rule may promise too much.
			err = errors.Join(err, s.FS.Remove(path), s.FS.SyncDir(d.Path))
		}
		if err != nil {
			s.opt.Logger.Warn("the topics with flush.messages=1 are not noted; after a power cut, the broker may assume that they have lost records",
				slog.String("path", path), slog.Any("err", err))
		}
	}
}
