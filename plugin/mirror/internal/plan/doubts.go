package plan

import (
	"cmp"
	"maps"
	"slices"
)

// A Doubt is a reason, seen at the source, why a promotion may let a group skip records or leave records behind.
type Doubt struct {
	Kind  DoubtKind `json:"kind"`
	Name  string    `json:"name"` // Of the group, or of the topic if the kind is Uncopied.
	Topic string    `json:"topic,omitempty"`
	Index int32     `json:"index,omitempty"`
	From  int64     `json:"from,omitempty"`
}

// DoubtKind is stored.
type DoubtKind string

// The kinds of doubts. Only BeyondEpoch has a partition and an offset.
const (
	BeyondEpoch DoubtKind = "beyond-epoch" // The source has lost the records that the group had read, from that offset on.
	Orphan      DoubtKind = "orphan"       // See Round.Orphans.
	Rewound     DoubtKind = "rewound"      // See Groups.Rewound.
	Strayed     DoubtKind = "strayed"      // See World.Strayed.
	Uncopied    DoubtKind = "uncopied"     // The topic has partitions at the source that have no mirror.
)

// Doubts keeps what looks at the source have found, for the day when it is gone. It has one rule: a doubt about a group stays until a look that has
// read all groups no longer finds it, and the offsets of that look or a later one are here. So neither a source that dies broker by
// broker, nor a mend there that no round has copied, can end it. The zero value has no doubts.
type Doubts struct {
	goneIn map[Doubt]int // The number of the first round without it, or 0.
}

// LoadDoubts takes a result of Doubts.Stored.
func LoadDoubts(stored []Doubt) (d Doubts) {
	d.add(stored)
	return d
}

func (d *Doubts) add(found []Doubt) {
	for _, doubt := range found {
		if d.goneIn == nil {
			d.goneIn = map[Doubt]int{}
		}
		d.goneIn[doubt] = 0
	}
}

// Note takes all doubts of one kind that the look of a round has found.
func (d *Doubts) Note(round *Round, kind DoubtKind, found []Doubt) {
	for doubt, goneIn := range d.goneIn {
		if doubt.Kind == kind && goneIn == 0 && round.Incomplete == nil {
			d.goneIn[doubt] = round.Number
		}
	}
	d.add(found)
}

// NoteNames is Note for doubts that have only a name.
func (d *Doubts) NoteNames(round *Round, kind DoubtKind, names []string) {
	var found []Doubt
	for _, name := range names {
		found = append(found, Doubt{Kind: kind, Name: name})
	}
	d.Note(round, kind, found)
}

// NoteUncopied takes the source's topics. These doubts do not depend on groups, so they end at once.
func (d *Doubts) NoteUncopied(w World) {
	maps.DeleteFunc(d.goneIn, func(doubt Doubt, _ int) bool { return doubt.Kind == Uncopied })
	d.NoteNames(&Round{}, Uncopied, w.Uncopied())
}

// OnEnded says that the offsets of a round are committed here.
func (d *Doubts) OnEnded(round *Round) {
	maps.DeleteFunc(d.goneIn, func(_ Doubt, goneIn int) bool { return round.Incomplete == nil && 0 < goneIn && goneIn <= round.Number })
}

// A DoubtView says which doubts count.
type DoubtView bool

// The views of doubts.
const (
	AtSource DoubtView = false // Those that the source still shows. They count for whoever takes its newest offsets.
	Here     DoubtView = true  // Also those whose mend has not arrived.
)

// Of returns the doubts of one kind, sorted.
func (d *Doubts) Of(kind DoubtKind, view DoubtView) (list []Doubt) {
	for doubt, goneIn := range d.goneIn {
		if doubt.Kind == kind && (goneIn == 0 || view == Here) {
			list = append(list, doubt)
		}
	}
	slices.SortFunc(list, func(a, b Doubt) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index), cmp.Compare(a.From, b.From))
	})
	return list
}

// Names returns the names in the doubts of one kind, sorted.
func (d *Doubts) Names(kind DoubtKind, view DoubtView) (names []string) {
	for _, doubt := range d.Of(kind, view) {
		names = append(names, doubt.Name)
	}
	return slices.Compact(names)
}

// maxStoredBytes bounds the doubts of one kind in the stored record. A warning names only the first few anyway.
const maxStoredBytes = 32 << 10

// Stored returns what the next coordinator must know, in a fixed order.
func (d *Doubts) Stored() (stored []Doubt) {
	const fieldsBytes = 64
	for _, kind := range []DoubtKind{BeyondEpoch, Orphan, Rewound, Strayed, Uncopied} {
		size := 0
		for _, doubt := range d.Of(kind, Here) {
			stored = append(stored, doubt)
			if size += len(doubt.Name) + len(doubt.Topic) + fieldsBytes; size > maxStoredBytes {
				break
			}
		}
	}
	return stored
}
