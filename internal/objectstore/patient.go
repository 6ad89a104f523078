package objectstore

import (
	"context"
	"io"

	"github.com/moldau-broker/moldau/internal/retry"
)

// Patient returns a store that makes each call of s up to tries times, with the pauses of [Retries].
func Patient(s Store, tries int) Store { return patientStore{s, Retries(tries)} }

type patientStore struct {
	store   Store
	retries retry.Policy
}

// Unwrap is for backendOf.
func (p patientStore) Unwrap() Store { return backendOf(p.store) }

func (p patientStore) Put(ctx context.Context, key string, body io.ReaderAt, size int64) error {
	return p.retries.Do(ctx, func() error { return p.store.Put(ctx, key, body, size) })
}

func (p patientStore) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	err = p.retries.Do(ctx, func() error {
		data, err = p.store.Get(ctx, key, offset, length)
		return err
	})
	return data, err
}

func (p patientStore) List(ctx context.Context, prefix, after string, limit int) (found []Object, err error) {
	err = p.retries.Do(ctx, func() error {
		found, err = p.store.List(ctx, prefix, after, limit)
		return err
	})
	return found, err
}

func (p patientStore) Delete(ctx context.Context, key string) error {
	return p.retries.Do(ctx, func() error { return p.store.Delete(ctx, key) })
}
