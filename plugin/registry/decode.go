package registry

import (
	"context"
	"errors"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/host"
)

// NewDecodeFunc implements host.RecordDecoder.
func (r *registry) NewDecodeFunc(topic string) (host.DecodeFunc, error) {
	if r.listener == nil {
		return nil, errors.New("the schema registry is off")
	}
	client, err := schemas.New(schemas.Options{Handler: r.OwnHandler()})
	decoder := serde.NewDecoder(topic, client, requestTimeout)
	return func(ctx context.Context, data, idHeader []byte, isKey bool) ([]byte, error) {
		in := serde.Input{Part: serde.Value, Bytes: data, IDHeader: idHeader}
		if isKey {
			in.Part = serde.Key
		}
		if !decoder.Applies(in) {
			return data, nil
		}
		decoded, err := decoder.Decode(ctx, nil, in)
		return decoded.JSON, err
	}, err
}
