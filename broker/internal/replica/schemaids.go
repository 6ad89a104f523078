package replica

import (
	"context"
	"fmt"

	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// SchemasUnavailableError means that the schema id of a record could not be checked now. Nothing was appended.
type SchemasUnavailableError struct{ Err error }

func (e *SchemasUnavailableError) Error() string {
	return "the schema id cannot be checked now: " + e.Err.Error()
}

// rules returns the rules for one batch. check is Options.CheckSchemaID.
func (c SchemaIDConfig) rules(topic string, o ProduceOptions, check func(context.Context, schemaid.Use) (bool, error)) *batch.SchemaIDRules {
	ctx := o.Connection
	if ctx == nil || o.Acks == AcksNone { // Such a client may send its records and leave.
		ctx = context.Background()
	}
	accepted := map[schemaid.Use]bool{} // The records may alternate between schemas.
	return &batch.SchemaIDRules{Key: c.Key, Value: c.Value, Check: func(id schemaid.ID, isKey bool) (string, error) {
		if check == nil {
			return host.MissingError("the validation of schema ids", "registry").Error(), nil
		}
		use := schemaid.Use{ID: id, Topic: topic, IsKey: isKey, Strategy: c.ValueStrategy}
		if isKey {
			use.Strategy = c.KeyStrategy
		}
		if accepted[use] {
			return "", nil
		}
		switch allowed, err := check(ctx, use); {
		case err != nil:
			return "", &SchemasUnavailableError{err}
		case allowed:
			accepted[use] = true
			return "", nil
		}
		return fmt.Sprintf("the schema %v is not registered under the subject %s", id, use.Subject("RECORD_NAME")), nil
	}}
}
