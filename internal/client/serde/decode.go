// Package serde turns the keys and values of records into JSON and back, by the schemas of a registry. It also
// selects records by a field of that JSON. The web console, moldau consume and moldau produce share it.
//
// Start reading at [Decoder]. Records are hostile input: a record that lies about its schema costs one bounded
// attempt, and a topic full of wrong ids costs a bounded number of requests to the registry.
package serde

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/grouprecord"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

const (
	maxCachedBytes = 32 << 20
	// Other binary data can look like an id, such as a timestamp of 8 bytes. After maxMisses ids that gave no
	// schema, the decoder asks for no new id until missLifetime has passed. Then it forgets the misses.
	maxMisses, missLifetime = 100, time.Minute
)

var (
	// ErrRegistry is wrapped by the error of a registry that does not answer, or refuses the login. Such an
	// error says nothing about the record.
	ErrRegistry = errors.New("the schema registry cannot be used")
	// ErrNoRegistry says that a record has a schema id, and the decoder has no registry.
	ErrNoRegistry = errors.New("no schema registry is configured")

	errTooManyMisses = fmt.Errorf("its id was not looked up, because %d other ids of this topic gave no schema", maxMisses)
)

// Part is the key or the value of a record.
type Part int

// The parts of a record.
const (
	Key Part = iota
	Value
)

// String returns "key" or "value".
func (p Part) String() string { return [...]string{"key", "value"}[p] }

// IDHeader returns the name of the header that may hold the part's schema id.
func (p Part) IDHeader() string { return [...]string{schemaid.KeyHeader, schemaid.ValueHeader}[p] }

// Subject returns the subject that serializers use for this part of a topic's records by default.
func (p Part) Subject(topic string) string { return topic + "-" + p.String() }

// Input is a key or a value, with what else the decoder needs of its record.
type Input struct {
	Part     Part
	Bytes    []byte
	IDHeader []byte // The value of the last header with the name Part.IDHeader, or nil.
	Key      []byte // In __consumer_offsets, the key gives the type of the value.
}

// Decoded is a key or a value as JSON.
type Decoded struct {
	JSON    []byte
	Format  string // For people, such as "Avro".
	ID      string // The number or guid of the schema, or empty.
	Message string // The full name of the Protobuf message, or empty.
}

// Decoder decodes the records of one topic. It keeps the schemas that it has fetched, so it must not be shared
// by users with different rights. One goroutine at a time may use it.
type Decoder struct {
	topic    string
	registry *schemas.Client
	timeout  time.Duration

	found       map[schemaid.ID]foundSchema
	foundBytes  int
	misses      map[schemaid.ID]error
	registryErr error // Set instead of a miss, so that only one record waits for a registry that is down.
	forgetAt    time.Time
}

type foundSchema struct {
	*schema.Schema

	id string
}

// NewDecoder returns a decoder. timeout limits the time to fetch one schema with its references. registry may be
// nil. The decoder then knows only __consumer_offsets, and JSON that follows a schema id.
func NewDecoder(topic string, registry *schemas.Client, timeout time.Duration) *Decoder {
	return &Decoder{topic: topic, registry: registry, timeout: timeout, found: map[schemaid.ID]foundSchema{}, misses: map[schemaid.ID]error{}}
}

// Applies reports whether the input claims a format that Decode knows. It reads only the first bytes.
func (d *Decoder) Applies(in Input) bool {
	if d.topic == grouprecord.Topic {
		return len(in.Bytes) > 0
	}
	data, err := schemaid.Find(in.Bytes, in.IDHeader)
	// Ids begin at 1. A small number of 8 bytes, which is a common key, looks like the id 0.
	return in.Bytes != nil && err == nil && (data.ID.IsGUID || data.ID.Number > 0)
}

// Decode decodes an input to which the decoder applies, and appends its JSON to dst. After an error, only
// Decoded.ID is valid. An error may quote the registry or a schema, which are not to be trusted.
func (d *Decoder) Decode(ctx context.Context, dst []byte, in Input) (out Decoded, err error) {
	if d.topic == grouprecord.Topic {
		if out.Format = "group record"; in.Part == Key {
			out.JSON, err = grouprecord.AppendKey(dst, in.Bytes)
		} else {
			out.JSON, err = grouprecord.AppendValue(dst, in.Key, in.Bytes)
		}
		return out, err
	}
	data, err := schemaid.Find(in.Bytes, in.IDHeader)
	if err != nil {
		return out, err
	}
	s, err := d.findSchema(ctx, data.ID, in.Part)
	if err != nil {
		// JSON needs no schema. A bare number is not enough, because one byte of other data may be a digit.
		if p := data.Payload(); len(p) > 0 && (p[0] == '{' || p[0] == '[') && json.Valid(p) {
			return Decoded{JSON: appendCompact(dst, p), Format: "JSON", ID: data.ID.String()}, nil
		}
		return Decoded{ID: data.ID.String()}, err
	}
	out = Decoded{Format: TypeName(s.Type()), ID: s.id, Message: s.MessageOf(data)}
	if out.JSON, err = s.Decode(dst, data); err != nil {
		return out, fmt.Errorf("it does not fit the schema %s: %w", s.id, err)
	}
	return out, nil
}

// RegistryErr returns the error, which wraps [ErrRegistry], if a recent request to the registry has failed.
func (d *Decoder) RegistryErr() error { return d.registryErr }

// appendCompact appends valid JSON without its spaces and line breaks.
func appendCompact(dst, text []byte) []byte {
	out := bytes.NewBuffer(dst)
	_ = json.Compact(out, text)
	return out.Bytes()
}

// TypeName returns the name of a schema language for people.
func TypeName(t schema.Type) string {
	switch t {
	case "", schema.Avro:
		return "Avro"
	case schema.Protobuf:
		return "Protobuf"
	case schema.JSON:
		return "JSON Schema"
	}
	return string(t)
}

func (d *Decoder) findSchema(ctx context.Context, id schemaid.ID, part Part) (foundSchema, error) {
	if s, ok := d.found[id]; ok {
		return s, nil
	}
	if d.registry == nil {
		return foundSchema{}, ErrNoRegistry
	}
	if now := time.Now(); now.After(d.forgetAt) {
		clear(d.misses)
		d.registryErr, d.forgetAt = nil, now.Add(missLifetime)
	}
	switch {
	case d.misses[id] != nil:
		return foundSchema{}, d.misses[id]
	case d.registryErr != nil:
		return foundSchema{}, d.registryErr
	case len(d.misses) >= maxMisses:
		return foundSchema{}, errTooManyMisses
	}
	parsed, err := d.fetchSchema(ctx, id, part)
	if errors.Is(err, ErrRegistry) {
		d.registryErr = err
		return foundSchema{}, err
	} else if err != nil {
		d.misses[id] = err
		return foundSchema{}, err
	}
	if d.foundBytes += parsed.Size(); d.foundBytes > maxCachedBytes {
		clear(d.found)
		d.foundBytes = parsed.Size()
	}
	d.found[id] = foundSchema{parsed, id.String()}
	return d.found[id], nil
}

func (d *Decoder) fetchSchema(ctx context.Context, id schemaid.ID, part Part) (*schema.Schema, error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	v, err := d.registry.ByID(ctx, id, part.Subject(d.topic))
	switch status := schemas.StatusOf(err); {
	case status == http.StatusNotFound:
		return nil, fmt.Errorf("the registry has no schema %s", id)
	case status == http.StatusForbidden:
		return nil, fmt.Errorf("you may not read the schema %s", id)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrRegistry, err)
	}
	parsed, err := d.registry.Parse(ctx, v)
	if _, isNetwork := errors.AsType[*url.Error](err); isNetwork || schemas.StatusOf(err) >= 500 {
		return nil, fmt.Errorf("%w: %w", ErrRegistry, err)
	} else if err != nil {
		return nil, fmt.Errorf("the schema %s cannot be read: %w", id, err)
	}
	return parsed, nil
}
