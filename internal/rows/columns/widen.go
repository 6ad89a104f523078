package columns

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/schema/typed"
)

// These limit the memory for the nulls that Widen puts into new columns: the first for a batch of one row, the second for a
// larger batch. Even one row can need much, because a new field in a list needs a null for each element of the list.
const maxWidenedRowBytes, maxWidenedBytes = 256 << 20, 16 << 20

// ErrTooLarge means that the rows would take too much memory in the wider schema. The caller should write them with their old schema.
var ErrTooLarge = errors.New("the rows would take too much memory with the new columns")

// Widen gives the batch a later schema of its table. Existing rows get nulls in the new columns. After an error the batch is unchanged.
func (b *Batch) Widen(s *Schema) error {
	if s == b.schema {
		return nil
	}
	w := widener{old: b.columns, columns: make([]Column, len(s.leaves)), freeBytes: maxWidenedBytes}
	if b.rows == 1 {
		w.freeBytes = maxWidenedRowBytes - b.Used() // Each merge may widen the row again, and a reader must still accept it.
	}
	var nulls Column
	nulls.AddLevels(0, 0, b.rows)
	if err := w.widenFields(b.schema.Fields, s.Fields, func() Column { return nulls }); err != nil {
		return fmt.Errorf("rows of the schema %d do not fit the schema %d: %w", b.schema.ID, s.ID, err)
	}
	b.schema, b.columns = s, w.columns
	return nil
}

// Widened is like [Batch.Widen], but yields the rows as several batches if one would take too much memory. It consumes b.
// A single row that is too large comes in its old schema, with an error that wraps [ErrTooLarge]. Any other error ends the sequence.
func (b *Batch) Widened(s *Schema) iter.Seq2[*Batch, error] {
	return func(yield func(*Batch, error) bool) {
		for stack := []*Batch{b}; len(stack) > 0; {
			part := stack[len(stack)-1]
			stack = slices.Delete(stack, len(stack)-1, len(stack))
			switch err := part.Widen(s); {
			case errors.Is(err, ErrTooLarge) && part.rows > 1:
				first, rest := part.split(part.rows / 2)
				stack = append(stack, rest, first)
			case err != nil && !errors.Is(err, ErrTooLarge):
				yield(nil, err)
				return
			case !yield(part, err):
				return
			}
		}
	}
}

// split returns a batch with the first rows of b, and a batch with the remaining rows. Both use the memory of b's values, so b must be dropped.
func (b *Batch) split(rows int) (first, rest *Batch) {
	first, rest = NewBatch(b.schema), NewBatch(b.schema)
	first.rows, rest.rows = rows, b.rows-rows
	for i, leaf := range b.schema.leaves {
		begun, data, width := 0, b.columns[i].Data, Width(leaf.Kind)
		for _, run := range b.columns[i].Levels {
			inFirst := int(run.Count)
			if run.Repetition == 0 {
				inFirst, begun = min(inFirst, max(rows-begun, 0)), begun+inFirst
			} else if begun > rows {
				inFirst = 0
			}
			first.columns[i].AddLevels(run.Repetition, run.Definition, inFirst)
			rest.columns[i].AddLevels(run.Repetition, run.Definition, int(run.Count)-inFirst)
			for ; inFirst > 0 && run.Definition == leaf.MaxDefinition; inFirst-- {
				_, data, _ = cutValue(data, width)
			}
		}
		cut := len(b.columns[i].Data) - len(data)
		first.columns[i].Data, rest.columns[i].Data = b.columns[i].Data[:cut:cut], data // Join must not write over the rest.
	}
	return first, rest
}

type widener struct {
	old, columns []Column
	freeBytes    int
}

// widenFields converts the columns of sibling fields from the old schema to the new one. nulls returns the entries for a newly added sibling.
func (w *widener) widenFields(old, fields []*Field, nulls func() Column) error {
	left := map[int32]*Field{}
	for _, f := range old {
		left[f.ID] = f
	}
	var empty Column
	for _, f := range fields {
		if from := left[f.ID]; from != nil {
			if err := w.widen(from, f); err != nil {
				return err
			}
			delete(left, f.ID)
			continue
		}
		if empty.Levels == nil {
			empty = nulls()
		}
		for i := f.first; i < f.end; i++ {
			if w.freeBytes -= runBytes*len(empty.Levels) + empty.Entries/8; w.freeBytes < 0 {
				return ErrTooLarge
			}
			w.columns[i] = Column{Levels: slices.Clone(empty.Levels), Entries: empty.Entries}
		}
	}
	if i := slices.IndexFunc(old, func(f *Field) bool { return left[f.ID] != nil }); i >= 0 {
		return fmt.Errorf("it lacks the field %q", old[i].Name)
	}
	return nil
}

func (w *widener) widen(from, to *Field) error {
	isSame := from.Kind == to.Kind && from.Precision == to.Precision
	if from.Name != to.Name || from.Scale != to.Scale || !isSame && !isNarrower(from, to.Kind, to.Precision) {
		return fmt.Errorf("the field with the id %d is %q of the type %s, and was %q of the type %s", to.ID, to.Name, to.Kind, from.Name, from.Kind)
	}
	c := w.old[from.first]
	if to.Kind >= typed.Struct {
		// A new field of this struct is null wherever the struct occurs. The levels of any old column in the struct, here c, show those places.
		return w.widenFields(from.Fields, to.Fields, func() (nulls Column) {
			for _, run := range c.Levels {
				if run.Repetition <= from.repetition {
					nulls.AddLevels(run.Repetition, min(run.Definition, from.definition), int(run.Count))
				}
			}
			return nulls
		})
	}
	if from.Kind != to.Kind {
		wide := make([]byte, 0, 2*len(c.Data))
		for v := range c.Values(from.Kind) {
			if n := binary.LittleEndian.Uint32(v); to.Kind == typed.Long {
				wide = binary.LittleEndian.AppendUint64(wide, uint64(int32(n)))
			} else {
				wide = binary.LittleEndian.AppendUint64(wide, math.Float64bits(float64(math.Float32frombits(n))))
			}
		}
		c.Data = wide
	}
	w.columns[to.first] = c
	return nil
}
