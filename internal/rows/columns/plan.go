package columns

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/schema/typed"
)

// plan maps the fields of one decoded type to the columns of one table schema. It is a tree with a node for each nested field of the type.
type plan struct {
	column *Field
	parts  []plan
	absent []*Field // The fields of a struct for which the type has no value.
}

// planFields maps the fields of a struct to existing columns. ok is false if the table's schema must change first to hold the fields.
func planFields(columns []*Field, fields []typed.Field) (p plan, ok bool) {
	isUsed := map[*Field]bool{}
	for i, m := range match(columns, fields) {
		c := m.column
		if c == nil || len(m.before)+len(m.after) > 0 {
			return p, false
		}
		part, ok := planValue(c, fields[i].Type)
		if !ok {
			return p, false
		}
		isUsed[c], p.parts = true, append(p.parts, part)
	}
	p.absent = slices.DeleteFunc(slices.Clone(columns), func(c *Field) bool { return isUsed[c] })
	return p, true
}

func planValue(c *Field, t *typed.Type) (p plan, ok bool) {
	switch c.Kind {
	case typed.Struct:
		p, ok = planFields(c.Fields, t.Fields)
	case typed.List, typed.Map:
		p.parts = make([]plan, len(c.Fields))
		for i := range p.parts {
			if p.parts[i], ok = planValue(c.Fields[i], t.Fields[i].Type); !ok {
				break
			}
		}
	default:
		ok = !isNarrower(c, t.Kind, t.Precision)
	}
	p.column = c
	return p, ok
}

// add appends v.Items[i] and the values nested in it to the batch. The first entry that it adds to each column gets the given repetition level.
func (p *plan) add(b *Batch, v *typed.Values, i int, repetition uint8) {
	item, f := v.Items[i], p.column
	switch {
	case item.IsNull():
		b.addEmpty(f, repetition, f.definition-1)
	case f.Kind < typed.Struct:
		c := &b.columns[f.first]
		c.AddLevels(repetition, f.definition, 1)
		switch f.Kind {
		case typed.String, typed.Binary:
			c.addBytes(v.BytesOf(item))
		case typed.Decimal:
			c.Data = append(c.room(16), v.BytesOf(item)...)
		case typed.Boolean:
			c.Data = append(c.room(1), byte(item.Number))
		case typed.Int, typed.Date:
			c.Data = binary.LittleEndian.AppendUint32(c.room(4), uint32(item.Number))
		case typed.Float:
			c.Data = binary.LittleEndian.AppendUint32(c.room(4), math.Float32bits(float32(math.Float64frombits(uint64(item.Number)))))
		default:
			c.Data = binary.LittleEndian.AppendUint64(c.room(8), uint64(item.Number))
		}
	case f.Kind == typed.Struct:
		p.addFields(b, v, i+1, repetition)
	case item.Number == 0:
		b.addEmpty(f, repetition, f.definition)
	default:
		i++
		for range item.Number {
			i, repetition = p.addFields(b, v, i, repetition), f.repetition+1
		}
	}
}

// addFields appends one value for each of p.parts, starting at v.Items[i], and a null for each of p.absent. It returns the next index in v.Items.
func (p *plan) addFields(b *Batch, v *typed.Values, i int, repetition uint8) int {
	for k := range p.parts {
		p.parts[k].add(b, v, i, repetition)
		i = v.Next(i)
	}
	for _, f := range p.absent {
		b.addEmpty(f, repetition, f.definition-1)
	}
	return i
}

// countEntries is a dry run of addFields. It returns the number of column entries that addFields would add, and the next index in v.Items.
func (p *plan) countEntries(v *typed.Values, i int) (entries, next int) {
	for k := range p.parts {
		part, repeats := &p.parts[k], int64(0)
		switch item := v.Items[i]; {
		case item.IsNull():
		case part.column.Kind == typed.Struct:
			repeats = 1
		case part.column.Kind > typed.Struct:
			repeats = item.Number
		}
		if repeats == 0 {
			entries += part.column.end - part.column.first
		}
		for inner, n := i+1, 0; repeats > 0; repeats-- {
			n, inner = part.countEntries(v, inner)
			entries += n
		}
		i = v.Next(i)
	}
	for _, f := range p.absent {
		entries += f.end - f.first
	}
	return entries, i
}
