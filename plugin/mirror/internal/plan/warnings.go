package plan

import (
	"cmp"
	"maps"
	"slices"
)

// A FailoverWarning is a finding at the source that may make a group skip records after a promotion, or leave records uncopied.
type FailoverWarning struct {
	Kind  WarningKind `json:"kind"`
	Name  string      `json:"name"` // The group, or the topic if Kind is Uncopied.
	Topic string      `json:"topic,omitempty"`
	Index int32       `json:"index,omitempty"`
	From  int64       `json:"from,omitempty"`
}

// WarningKind says what a FailoverWarning is about. The values are stored, so they must not change.
type WarningKind string

// The kinds of failover warnings. Only BeyondEpoch uses the fields Topic, Index and From.
const (
	BeyondEpoch WarningKind = "beyond-epoch" // The source has lost records that the group had read, from the offset From on.
	Orphan      WarningKind = "orphan"       // The source has deleted the group's offsets, but their copies remain.
	Rewound     WarningKind = "rewound"      // The group's offset was set back at the source.
	Strayed     WarningKind = "strayed"      // The group still commits at the source in a topic that is no longer copied.
	Uncopied    WarningKind = "uncopied"     // The topic has partitions at the source that have no mirror.
)

// FailoverWarnings remembers the risks that the coordinator has found at the source, so that a promotion can report them when the
// source is gone. A warning about a group ends only when a snapshot of all groups no longer shows it, and the offsets of that snapshot
// or a later one are committed here. So a partial answer from a failing source cannot end a warning. The zero value is empty.
type FailoverWarnings struct {
	goneIn map[FailoverWarning]int // The number of the first round that no longer found the warning, or 0.
}

// LoadFailoverWarnings restores the warnings from a result of FailoverWarnings.Stored.
func LoadFailoverWarnings(stored []FailoverWarning) (d FailoverWarnings) {
	d.add(stored)
	return d
}

func (d *FailoverWarnings) add(found []FailoverWarning) {
	for _, warning := range found {
		if d.goneIn == nil {
			d.goneIn = map[FailoverWarning]int{}
		}
		d.goneIn[warning] = 0
	}
}

// Note takes in found, the complete list of warnings of one kind in round, a snapshot of the source. OnEnded later drops the others of that kind.
func (d *FailoverWarnings) Note(round *Round, kind WarningKind, found []FailoverWarning) {
	for warning, goneIn := range d.goneIn {
		if warning.Kind == kind && goneIn == 0 && round.Incomplete == nil {
			d.goneIn[warning] = round.Number
		}
	}
	d.add(found)
}

// NoteNames is like Note, for warnings that consist of a name only.
func (d *FailoverWarnings) NoteNames(round *Round, kind WarningKind, names []string) {
	var found []FailoverWarning
	for _, name := range names {
		found = append(found, FailoverWarning{Kind: kind, Name: name})
	}
	d.Note(round, kind, found)
}

// NoteUncopied replaces the warnings about topics that are not fully mirrored (the kind Uncopied). They end at once, unlike warnings about
// groups, which last until the corrected offsets are committed here.
func (d *FailoverWarnings) NoteUncopied(w World) {
	maps.DeleteFunc(d.goneIn, func(warning FailoverWarning, _ int) bool { return warning.Kind == Uncopied })
	d.NoteNames(&Round{}, Uncopied, w.Uncopied())
}

// OnEnded drops the warnings that the source no longer showed in the snapshot round. Call it once round's group offsets are committed here.
func (d *FailoverWarnings) OnEnded(round *Round) {
	maps.DeleteFunc(d.goneIn, func(_ FailoverWarning, goneIn int) bool {
		return round.Incomplete == nil && 0 < goneIn && goneIn <= round.Number
	})
}

// A WarningView selects whether to include the warnings whose cause is already fixed at the source.
type WarningView bool

// The values of WarningView.
const (
	AtSource WarningView = false // Only the warnings that the source still shows.
	Here     WarningView = true  // Also those whose corrected offsets have not been copied yet.
)

// Of returns the warnings of one kind, sorted.
func (d *FailoverWarnings) Of(kind WarningKind, view WarningView) (list []FailoverWarning) {
	for warning, goneIn := range d.goneIn {
		if warning.Kind == kind && (goneIn == 0 || view == Here) {
			list = append(list, warning)
		}
	}
	slices.SortFunc(list, func(a, b FailoverWarning) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index), cmp.Compare(a.From, b.From))
	})
	return list
}

// Names returns the names in the warnings of one kind, sorted.
func (d *FailoverWarnings) Names(kind WarningKind, view WarningView) (names []string) {
	for _, warning := range d.Of(kind, view) {
		names = append(names, warning.Name)
	}
	return slices.Compact(names)
}

// maxStoredBytes limits the size of the stored warnings of one kind. The operator is shown only the first few anyway.
const maxStoredBytes = 32 << 10

// Stored returns the warnings to store for the next coordinator, in a fixed order.
func (d *FailoverWarnings) Stored() (stored []FailoverWarning) {
	const fieldsBytes = 64
	for _, kind := range []WarningKind{BeyondEpoch, Orphan, Rewound, Strayed, Uncopied} {
		size := 0
		for _, warning := range d.Of(kind, Here) {
			stored = append(stored, warning)
			if size += len(warning.Name) + len(warning.Topic) + fieldsBytes; size > maxStoredBytes {
				break
			}
		}
	}
	return stored
}
