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
)

const (
	// maxCachedBytes bounds each of the schemas, the readers and the plans that a converter remembers. At the limit it
	// forgets all of that kind.
	maxCachedBytes = 32 << 20
	maxErrorBytes  = 1000
	// maxEntries bounds the levels of one value at 16 MiB.
	maxEntries = 4 << 20
	// lastMillisecond is the end of the year 9999.
	lastMillisecond = 253402300799999
)

var (
	errNotText  = errors.New("the value is not UTF-8")
	errTooWide  = fmt.Errorf("with its schema the table would have more than %d columns, or a schema of more than %d bytes", typed.MaxColumns, maxSchemaBytes)
	errTooLarge = errors.New("the value has too many elements for the columns of the table")
)

// Header is a header of a record. A nil Value is null.
type Header struct {
	Key   string
	Value []byte
}

// Record is a record of a topic. A nil Key or Value is null.
type Record struct {
	Partition  int32
	Offset     int64
	Timestamp  int64 // In milliseconds. It becomes null if it is negative, or after the year 9999.
	Key, Value []byte
	Headers    []Header
	Err        error // Why the record could not be read whole, or nil. Its row then has that error, and the value as raw bytes.
}

// HasTime reports whether the timestamp of the record's row is not null.
func (r *Record) HasTime() bool { return r.Timestamp >= 0 && r.Timestamp <= lastMillisecond }

// Need says what the caller must do before it appends the same record again.
type Need struct {
	// Wider, if it is not nil, is a schema with the columns for the record. The caller makes it the table's schema,
	// and calls [Batch.Widen]. If the table has got another schema meanwhile, the caller takes that.
	Wider *Schema
	// Else the caller fetches the schema with this id, and calls [Converter.Learn] or [Converter.Reject].
	ID schemaid.ID
}

// Converter turns the records of one topic into rows. The owner only may use it, one call at a time.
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

// NewConverter returns a converter that knows no schema.
func NewConverter(mode Mode) *Converter {
	return &Converter{valueType: mode.valueType(), known: map[schemaid.ID]*knownSchema{}, plans: map[*typed.Type]*plan{}}
}

// Learn gives the converter the schema that it has asked for.
func (c *Converter) Learn(id schemaid.ID, s *schema.Schema) {
	c.remember(id, &knownSchema{schema: s, bytes: s.Size()})
}

// Reject makes the records with the id rows with an error. That cannot be undone for a committed row. So call it only
// if the registry has said that it has no such schema, or if the schema can never be parsed.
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

// ForgetRejected lets the converter ask again for the rejected ids, because somebody may have imported them since.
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

// Append adds one row to the batch and returns nil. Or it adds nothing, and returns what it needs first. It keeps no
// part of the record.
func (c *Converter) Append(b *Batch, r *Record) *Need {
	var id []byte
	v := &c.values
	defer v.Reset()
	c.losses = c.losses[:0]
	t, err := c.valueType, r.Err
	switch {
	case r.Value == nil, err != nil:
		t = nil
	case t != nil && t.Kind == String && !utf8.Valid(r.Value):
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

// UnknownID returns the id that Append would ask for, if there is one.
func (c *Converter) UnknownID(r *Record) (_ schemaid.ID, isNeeded bool) {
	data, err := findSchemaID(r)
	return data.ID, c.valueType == nil && r.Value != nil && err == nil && c.known[data.ID] == nil
}

// read decodes a value into c.values.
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
		if h.Key == schemaid.ValueHeader {
			header = h.Value
		}
	}
	data, err := schemaid.Find(r.Value, header)
	if err == nil && !data.ID.IsGUID && data.ID.Number <= 0 { // Registries refuse the question for such an id in many ways.
		err = schemaid.ErrNoID
	}
	return data, err
}

// findPlan returns the plan for a type, or else the schema that it needs. Both are nil if that would be too wide.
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

// addWhole adds the bytes of a value to the plan's only column.
func (p *plan) addWhole(b *Batch, value []byte) {
	b.columns[p.parts[0].column.first].addOptional(0, 1, value)
	for _, f := range p.absent {
		b.addEmpty(f, 0, 0)
	}
}

// addTop adds the values of a record of size bytes. After an error it has added nothing.
func (p *plan) addTop(b *Batch, v *typed.Values, t *typed.Type, size int) error {
	first := 0
	if isRecord(t) {
		if first = 1; v.Items[0].IsNull() {
			addNoValue(b)
			return nil
		}
	}
	// A null in a list takes a byte or less in a record, and an entry in each of up to 2,000 columns.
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

// addOptional adds a String or a Binary with the definition level, or a null for nil.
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
		repetition, key := uint8(min(i, 1)), []byte(h.Key)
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
