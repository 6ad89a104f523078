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

// The kinds of failover warnings. Only a warning of the kind BeyondEpoch sets the fields Topic, Index and From of FailoverWarning.
const (
	BeyondEpoch WarningKind = "beyond-epoch" // The source has lost records that the group had read, from the offset From on.
	Orphan      WarningKind = "orphan"       // The source has deleted the group's offsets, but their copies remain.
	Rewound     WarningKind = "rewound"      // The group's offset was set back at the source.
	Strayed     WarningKind = "strayed"      // The group still commits at the source in a topic that is no longer copied.
	Uncopied    WarningKind = "uncopied"     // The topic has partitions at the source that have no mirror.
)

// FailoverWarnings remembers the risks that the mirror coordinator has found at the source cluster, so that a promotion can report
// them when the source is gone. The zero value is empty.
//
// A warning about a group ends in two steps, so that a partial answer from a failing source cannot end it:
//
//  1. A complete snapshot of the source's groups (a Round) no longer shows the risk. See Note.
//  2. The group offsets of that snapshot, or of a later one, are committed in this cluster. See OnEnded.
type FailoverWarnings struct {
	// goneIn holds all warnings. The value is 0 while the source still shows the risk, and otherwise the number of the first
	// snapshot that no longer showed it.
	goneIn map[FailoverWarning]int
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

// Note records the warnings of one kind that were found in round, a snapshot of the source. If that snapshot is complete, the
// earlier warnings of this kind that are not in found count as fixed at the source. They stay until OnEnded drops them.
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

// NoteUncopied replaces the warnings of the kind Uncopied with one for each topic that w shows as not fully mirrored. So such a
// warning ends at once, while a warning about a group lasts until the corrected offsets are committed in this cluster.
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
	Here     WarningView = true  // Also the warnings that are fixed at the source, but whose corrected offsets are not copied yet.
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
