package serde

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/protocol/schemaid"
)

// ErrNoSchema is wrapped by the error for an id that the registry does not have, or whose schema cannot be parsed.
var ErrNoSchema = errors.New("no usable schema")

// FetchSchema returns the schema of an id, for callers that store the outcome, such as tables. subject may be empty.
//
// Only an error that wraps [ErrNoSchema] says something about the records with this id. After any other error the
// caller must ask again later. That includes a refused login, and a status 404 without the registry's code, which may
// come from a proxy or a wrong URL.
func FetchSchema(ctx context.Context, registry *schemas.Client, id schemaid.ID, subject string) (*schema.Schema, error) {
	const subjectNotFound, versionNotFound, schemaNotFound = 40401, 40402, 40403
	hasCode := func(err error, code int) bool {
		e, ok := errors.AsType[*schemas.Error](err)
		return ok && e.Status == http.StatusNotFound && e.Code == code
	}
	v, err := registry.ByID(ctx, id, subject)
	switch {
	case hasCode(err, schemaNotFound):
		return nil, fmt.Errorf("%w: the registry does not have the id %s", ErrNoSchema, id)
	case err != nil:
		return nil, fmt.Errorf("fetching the schema %s: %w", id, err)
	case v.Source().Text == "":
		return nil, fmt.Errorf("fetching the schema %s: the answer is not that of a schema registry", id)
	}
	var fetchErr error
	parsed, err := schema.ParseStored(v.Source(), func(r schema.Reference) (schema.Source, error) {
		found, err := registry.Version(ctx, r.Subject, r.Version)
		if err != nil && !hasCode(err, subjectNotFound) && !hasCode(err, versionNotFound) {
			fetchErr = err
		}
		return found.Source(), err
	})
	switch {
	case fetchErr != nil:
		return nil, fmt.Errorf("fetching a reference of the schema %s: %w", id, fetchErr)
	case err != nil:
		return nil, fmt.Errorf("%w: the schema %s cannot be read: %w", ErrNoSchema, id, err)
	}
	return parsed, nil
}
