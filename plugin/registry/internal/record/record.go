// Package record reads and writes the records of the topic _schemas in the format of Confluent's Schema
// Registry, and computes the guid of a schema. docs/internals/format/schemas-topic.md describes the format.
//
// The package never parses a schema. Begin with [Key] and [New].
package record

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/moldau-broker/moldau/internal/schema"
)

// Record is a record of the topic. A nil Value deletes what the key names.
type Record struct {
	Key, Value []byte
	// User is the value of UserHeader: the principal whose limit the record counts against. It may be empty.
	User string
	// HasForeignText says that the record has ForeignHeader.
	HasForeignText bool
}

// UserHeader is the key of the header that has Record.User. Only Moldau writes it, and other registries read no headers.
const UserHeader = "moldau.user"

// ForeignHeader is the key of a header without a value. It marks a version for which Moldau has taken the text
// that another registry had stored.
const ForeignHeader = "moldau.foreign"

// The values of Key.Type.
const (
	TypeSchema        = "SCHEMA"
	TypeDeleteSubject = "DELETE_SUBJECT"
	TypeClearSubject  = "CLEAR_SUBJECT"
	TypeConfig        = "CONFIG"
	TypeMode          = "MODE"
	TypeContext       = "CONTEXT"
	TypeNoop          = "NOOP"
)

// Tenant is the only tenant of a registry.
const Tenant = "default"

// Key is the key of any record. The order of the fields is part of the format, because compaction compares bytes.
type Key struct {
	Type    string `json:"keytype"`
	Tenant  string `json:"tenant,omitempty"`
	Context string `json:"context,omitempty"`
	Subject string `json:"subject,omitempty"` // Empty in the global config and mode.
	Version int    `json:"version,omitempty"`
	Magic   int    `json:"magic"`
	// MaxIDOf names a context in a key of TypeNoop whose value is a [MaxID]. Only Moldau writes it.
	MaxIDOf string `json:"moldauMaxIdOf,omitempty"`
}

// SchemaKey returns the key of a version.
func SchemaKey(subject string, version int) Key {
	return Key{Type: TypeSchema, Subject: subject, Version: version, Magic: 1}
}

// ParseKey reads a key with its fields in any order. It ignores fields that it does not know.
func ParseKey(b []byte) (k Key, err error) {
	if err := json.Unmarshal(b, &k); err != nil {
		return k, fmt.Errorf("the key is not a JSON object of the registry: %w", err)
	}
	if k.Type == "" {
		return k, errors.New("the key has no field keytype")
	}
	return k, nil
}

// Schema is the value of a key of TypeSchema.
type Schema struct {
	Subject string `json:"subject"`
	Version int    `json:"version"`
	ID      int32  `json:"id"`
	Content
	Deleted bool `json:"deleted"` // A soft delete.
}

// Content is what an id stands for.
type Content struct {
	Type       schema.Type        `json:"schemaType,omitempty"` // Old records of Avro have none.
	References []schema.Reference `json:"references,omitempty"`
	Metadata   *Metadata          `json:"metadata,omitempty"`
	RuleSet    *RuleSet           `json:"ruleSet,omitempty"`
	Text       string             `json:"schema"`
}

// Subject is the value of a key of TypeDeleteSubject, and without a version that of TypeClearSubject.
type Subject struct {
	Subject string `json:"subject"`
	Version int    `json:"version,omitempty"` // The highest version that is soft-deleted.
}

// Config is the value of a key of TypeConfig. A zero field is inherited.
type Config struct {
	Subject          string    `json:"subject,omitempty"`
	Alias            string    `json:"alias,omitempty"`
	Normalize        *bool     `json:"normalize,omitempty"`
	ValidateFields   *bool     `json:"validateFields,omitempty"`
	ValidateRules    *bool     `json:"validateRules,omitempty"`
	Level            string    `json:"compatibilityLevel,omitempty"`
	Policy           string    `json:"compatibilityPolicy,omitempty"`
	Group            string    `json:"compatibilityGroup,omitempty"`
	DefaultMetadata  *Metadata `json:"defaultMetadata,omitempty"`
	OverrideMetadata *Metadata `json:"overrideMetadata,omitempty"`
	DefaultRuleSet   *RuleSet  `json:"defaultRuleSet,omitempty"`
	OverrideRuleSet  *RuleSet  `json:"overrideRuleSet,omitempty"`
}

// Mode is the value of a key of TypeMode.
type Mode struct {
	Subject string `json:"subject,omitempty"`
	Mode    string `json:"mode"`
}

// Context is the value of a key of TypeContext.
type Context struct {
	Tenant  string `json:"tenant"`
	Context string `json:"context"`
}

// MaxID remembers the highest id of a context after its schema was deleted for good.
type MaxID struct {
	ID int32 `json:"maxId"`
}

// New returns a record. value is one of this package's types, or nil for a tombstone.
func New(key Key, value any) Record {
	r := Record{Key: Marshal(key)}
	if value != nil {
		r.Value = Marshal(value)
	}
	return r
}

// Marshal writes JSON as Confluent does: without spaces, and without escapes for HTML.
func Marshal(v any) []byte {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		panic(fmt.Sprintf("BUG: a %T cannot be written as JSON: %v", v, err))
	}
	return b.Bytes()[:b.Len()-1] // Without the line break.
}
