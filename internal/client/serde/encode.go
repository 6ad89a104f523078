package serde

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

// Encoder turns JSON into keys or values by one schema. It writes the id in front of the payload, because all
// deserializers read it there. Any goroutine may use it.
type Encoder struct {
	schema  *schema.Schema
	id      schemaid.ID
	message string
	first   string // The first Protobuf message, if the schema has several.
}

// NewEncoder fetches a version of a subject, or the newest one for [schemas.Latest]. message names a Protobuf
// message; empty means the first one.
func NewEncoder(ctx context.Context, registry *schemas.Client, subject string, version int, message string) (*Encoder, error) {
	v, err := registry.Version(ctx, subject, version)
	if err != nil {
		return nil, fmt.Errorf("subject %q: %w", subject, err)
	}
	// Clients run the rules, and one may encrypt a field. A record without them could give a secret away.
	var rules struct{ DomainRules, EncodingRules []json.RawMessage }
	if json.Unmarshal(v.RuleSet, &rules) == nil && len(rules.DomainRules)+len(rules.EncodingRules) > 0 {
		return nil, fmt.Errorf("subject %q has rules for its records, which only Confluent's serializers run", subject)
	}
	parsed, err := registry.Parse(ctx, v)
	if err != nil {
		return nil, fmt.Errorf("subject %q, version %d: %w", subject, v.Version, err)
	}
	isNamed := func(full string) bool { return full == message || strings.HasSuffix(full, "."+message) }
	if message != "" && !slices.ContainsFunc(parsed.Messages(), isNamed) {
		return nil, fmt.Errorf("subject %q has no Protobuf message %q; it has %q", subject, message, parsed.Messages())
	}
	e := &Encoder{schema: parsed, id: schemaid.ID{Number: v.ID}, message: message}
	if names := parsed.Messages(); len(names) > 1 {
		e.first = names[0]
	}
	return e, nil
}

// WithDefaultMessage returns an encoder for a Protobuf message, unless NewEncoder was given one. Other schemas ignore it.
func (e *Encoder) WithDefaultMessage(message string) *Encoder {
	named := *e
	named.message = cmp.Or(e.message, message)
	return &named
}

// GuessedMessage returns the Protobuf message that Encode writes if the schema has several and none was named. Otherwise it is "".
func (e *Encoder) GuessedMessage() string {
	if e.message != "" {
		return ""
	}
	return e.first
}

// Example returns JSON with the fields of the schema, or "".
func (e *Encoder) Example() string { return e.schema.Example(e.message) }

// Encode returns the key or the value for one JSON value. The error names the field that does not fit.
func (e *Encoder) Encode(text []byte) ([]byte, error) {
	path, payload, err := e.schema.Encode(text, e.message)
	if err != nil {
		return nil, err
	}
	return slices.Concat(e.id.Append(nil), path, payload), nil
}
