package columns

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"strings"
	"unicode/utf8"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schema/typed"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/protocol/batch"
)

const (
	// maxCachedBytes limits each of a converter's three caches: registry schemas, their decoders (schema.Reader), and the mappings
	// from fields to columns (plan). A cache that exceeds the limit is emptied.
	maxCachedBytes = 32 << 20
	maxErrorBytes  = 1000
	// maxEntries limits the column entries (values and nulls) that one record may add, so that their Parquet levels take at most 16 MiB.
	maxEntries = 4 << 20
	// lastMillisecond is the end of the year 9999, in Unix milliseconds.
	lastMillisecond = 253402300799999
)

var (
	errNotText  = errors.New("the value is not UTF-8")
	errTooWide  = fmt.Errorf("with its schema the table would have more than %d columns, or a schema of more than %d bytes", typed.MaxColumns, maxSchemaBytes)
	errTooLarge = errors.New("the value has too many elements for the columns of the table")
)

// Record is a record of a topic. A nil Key or Value is null.
type Record struct {
	Partition  int32
	Offset     int64
	Timestamp  int64 // In milliseconds. It becomes null if it is negative, or after the year 9999.
	Key, Value []byte
	Headers    []batch.RecordHeader
	Err        error // Why the record could not be read whole, or nil. Its row then has that error, and the value as raw bytes.
}

// HasTime reports whether Timestamp lies in the years 1970 to 9999. Otherwise the record's row gets a null timestamp.
func (r *Record) HasTime() bool { return r.Timestamp >= 0 && r.Timestamp <= lastMillisecond }

// Need tells the caller of [Converter.Append] what to do before it calls Append again with the same record.
type Need struct {
	// Wider, if not nil, is the table's schema extended to hold the record. The caller makes it the table's schema and calls
	// [Batch.Widen]. If the table's schema has changed in the meantime, the caller widens the batch to that schema instead.
	Wider *Schema
	// ID applies if Wider is nil. The caller fetches this schema from the registry, and calls [Converter.Learn] or [Converter.Reject].
	ID schemaid.ID
}

// Converter turns the records of one topic into rows. It is not safe for concurrent use.
type Converter struct {
	losses []Loss // Of the last row.

	valueType *typed.Type // Nil for ModeSchema.
	values    typed.Values

	known       map[schemaid.ID]*knownSchema
	knownBytes  int
	readerBytes int

	planned   *Schema // The schema of the plans.
	plans     map[*typed.Type]*plan
	planBytes int
}

type knownSchema struct {
	id     []byte // As text.
	schema *schema.Schema
	err    error // Why there is no schema.
	bytes  int
	reader *schema.Reader // Nil until a record needs it.
}

// NewConverter returns a converter that has no registry schemas yet. [Converter.Append] asks for each when a record needs it.
func NewConverter(mode Mode) *Converter {
	return &Converter{valueType: mode.valueType(), known: map[schemaid.ID]*knownSchema{}, plans: map[*typed.Type]*plan{}}
}

// Learn gives the converter the registry schema that [Converter.Append] has asked for in [Need.ID].
func (c *Converter) Learn(id schemaid.ID, s *schema.Schema) {
	c.remember(id, &knownSchema{schema: s, bytes: s.Size()})
}

// Reject makes the converter turn each record with this schema id into a row that has reason as its error. A committed row cannot
// be corrected, so call Reject only if the registry has said that it has no such schema, or if the schema can never be parsed.
func (c *Converter) Reject(id schemaid.ID, reason string) {
	c.remember(id, &knownSchema{err: errors.New(reason), bytes: 200 + len(reason)})
}

func (c *Converter) remember(id schemaid.ID, s *knownSchema) {
	if c.knownBytes += s.bytes; c.knownBytes > maxCachedBytes {
		c.forgetReaders()
		clear(c.known)
		c.knownBytes = s.bytes
	}
	s.id, c.known[id] = []byte(id.String()), s
}

func (c *Converter) forgetReaders() {
	for _, s := range c.known {
		s.reader = nil
	}
	clear(c.plans) // Their keys are the readers' types.
	c.readerBytes, c.planBytes = 0, 0
}

// ForgetRejected undoes all calls of [Converter.Reject], because somebody may have imported the missing schemas into the registry since.
func (c *Converter) ForgetRejected() {
	maps.DeleteFunc(c.known, func(_ schemaid.ID, s *knownSchema) bool {
		if s.err != nil {
			c.knownBytes -= s.bytes
		}
		return s.err != nil
	})
}

// Size returns an estimate of the converter's memory, in bytes.
func (c *Converter) Size() int { return c.knownBytes + c.readerBytes + c.planBytes }

// Append adds the record to the batch as one row, and returns nil. If it lacks a registry schema or a column for the record, it
// adds nothing and returns a [Need]. It keeps no reference to the record's memory.
func (c *Converter) Append(b *Batch, r *Record) *Need {
	var id []byte
	v := &c.values
	defer v.Reset()
	c.losses = c.losses[:0]
	t, err := c.valueType, r.Err
	switch {
	case r.Value == nil, err != nil:
		t = nil
	case t != nil && t.Kind == typed.String && !utf8.Valid(r.Value):
		err = errNotText
	case t == nil:
		var data schemaid.Data
		if data, err = findSchemaID(r); err != nil {
			break
		}
		s := c.known[data.ID]
		if s == nil {
			return &Need{ID: data.ID}
		}
		if id, err = s.id, s.err; err == nil {
			t, err = c.read(s, data)
		}
	}
	if t != nil && err == nil {
		switch p, wider := c.findPlan(b.schema, t); {
		case wider != nil:
			return &Need{Wider: wider}
		case p == nil:
			err = errTooWide
		case c.valueType != nil:
			p.addWhole(b, r.Value)
		default:
			if err = p.addTop(b, v, t, len(r.Value)); err == nil {
				c.noteLosses(p, t)
			}
		}
	}
	if t == nil || err != nil {
		addNoValue(b)
	}
	var raw []byte
	if err != nil || len(v.Losses) > 0 {
		raw = r.Value
	}
	addKafka(b, r, id, err, raw)
	b.rows++
	return nil
}

// UnknownID reports whether [Converter.Append] would ask for a registry schema for this record, and returns the id of that schema.
func (c *Converter) UnknownID(r *Record) (_ schemaid.ID, isNeeded bool) {
	data, err := findSchemaID(r)
	return data.ID, c.valueType == nil && r.Value != nil && err == nil && c.known[data.ID] == nil
}

func (c *Converter) read(s *knownSchema, data schemaid.Data) (*typed.Type, error) {
	if c.readerBytes > maxCachedBytes {
		c.forgetReaders()
	}
	if s.reader == nil {
		s.reader = s.schema.NewReader()
	} else {
		c.readerBytes -= s.reader.Size()
	}
	t, err := s.reader.Read(&c.values, data)
	c.readerBytes += s.reader.Size()
	return t, err
}

func findSchemaID(r *Record) (schemaid.Data, error) {
	var header []byte
	for _, h := range r.Headers {
		if string(h.Key) == schemaid.ValueHeader {
			header = h.Value
		}
	}
	data, err := schemaid.Find(r.Value, header)
	if err == nil && !data.ID.IsGUID && data.ID.Number <= 0 { // Registries refuse the question for such an id in many ways.
		err = schemaid.ErrNoID
	}
	return data, err
}

// findPlan returns the mapping from the fields of t to the columns of s. If s cannot hold t, it returns a wider schema that
// can. Both results are nil if that schema would have too many columns or bytes.
func (c *Converter) findPlan(s *Schema, t *typed.Type) (_ *plan, wider *Schema) {
	if c.planned != s || c.planBytes > maxCachedBytes {
		clear(c.plans)
		c.planned, c.planBytes = s, 0
	}
	if p, ok := c.plans[t]; ok {
		return p, nil
	}
	const leafBytes = 100
	c.planBytes += leafBytes * len(s.leaves)
	if p, ok := planFields(s.valueFields(), topFields(t)); ok {
		c.plans[t] = &p
		return &p, nil
	}
	if wider = unite(s, t); !wider.isTooWide() && !wider.isTooLong() {
		if _, helps := planFields(wider.valueFields(), topFields(t)); helps { // Otherwise the caller would widen again and again.
			return nil, wider
		}
	}
	c.plans[t] = nil
	return nil, nil
}

// addWhole stores a record's value undecoded in one column, as ModeRaw and ModeText do. The other value columns get a null.
func (p *plan) addWhole(b *Batch, value []byte) {
	b.columns[p.parts[0].column.first].addOptional(0, 1, value)
	for _, f := range p.absent {
		b.addEmpty(f, 0, 0)
	}
}

// addTop adds a record's decoded value v to the batch. size is the length of the encoded value. After an error the batch is unchanged.
func (p *plan) addTop(b *Batch, v *typed.Values, t *typed.Type, size int) error {
	first := 0
	if isRecord(t) {
		if first = 1; v.Items[0].IsNull() {
			addNoValue(b)
			return nil
		}
	}
	// Limit the column entries, because a null list element takes at most a byte in the record, but an entry in each of up to 2,000 columns.
	if limit := min(1<<20+16*size, maxEntries); len(v.Items)*len(b.columns) > limit {
		if entries, _ := p.countEntries(v, first); entries > limit {
			return errTooLarge
		}
	}
	p.addFields(b, v, first, 0)
	return nil
}

func addNoValue(b *Batch) {
	for _, f := range b.schema.valueFields() {
		b.addEmpty(f, 0, 0)
	}
}

// addOptional appends a String or Binary value at the given definition level. A nil value becomes a null, one level lower.
func (c *Column) addOptional(repetition, definition uint8, value []byte) {
	if value == nil {
		c.AddLevels(repetition, definition-1, 1)
		return
	}
	c.AddLevels(repetition, definition, 1)
	c.addBytes(value)
}

func addKafka(b *Batch, r *Record, id []byte, err error, raw []byte) {
	const set, headerSet = 2, 5 // The definition levels of a field of _kafka, and of a field of a header.
	k := b.kafka()
	k[partitionLeaf].AddLevels(0, set, 1)
	k[partitionLeaf].Data = binary.LittleEndian.AppendUint32(k[partitionLeaf].room(4), uint32(r.Partition))
	k[offsetLeaf].AddLevels(0, set, 1)
	k[offsetLeaf].Data = binary.LittleEndian.AppendUint64(k[offsetLeaf].room(8), uint64(r.Offset))
	if c := &k[timestampLeaf]; !r.HasTime() {
		c.AddLevels(0, set-1, 1)
	} else {
		c.AddLevels(0, set, 1)
		c.Data = binary.LittleEndian.AppendUint64(c.room(8), uint64(r.Timestamp*1000))
	}
	k[keyLeaf].addOptional(0, set, r.Key)
	if len(r.Headers) == 0 {
		k[headerKeyLeaf].AddLevels(0, set, 1)
		k[headerValueLeaf].AddLevels(0, set, 1)
	}
	for i, h := range r.Headers {
		repetition, key := uint8(min(i, 1)), h.Key
		if !utf8.Valid(key) {
			key = bytes.ToValidUTF8(key, []byte("\uFFFD"))
		}
		k[headerKeyLeaf].AddLevels(repetition, headerSet, 1)
		k[headerKeyLeaf].addBytes(key)
		k[headerValueLeaf].addOptional(repetition, headerSet, h.Value)
	}
	k[schemaIDLeaf].addOptional(0, set, id)
	var reason []byte
	if err != nil {
		text := err.Error()
		reason = []byte(strings.ToValidUTF8(text[:min(len(text), maxErrorBytes)], "\uFFFD"))
	}
	k[errorLeaf].addOptional(0, set, reason)
	k[rawLeaf].addOptional(0, set, raw)
}
