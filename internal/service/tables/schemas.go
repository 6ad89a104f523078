package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/schemaid"
)

const (
	registryTimeout = 5 * time.Second
	// registryRest is how long jobs fail at once after the registry has not answered in time. Each would else hold a
	// thread for registryTimeout, also against tables that need no registry.
	registryRest = 15 * time.Second
	// schemaLifetime bounds the harm of a registry that was replaced by one with other ids.
	schemaLifetime = 10 * time.Minute
	// mirrorPatience is how long a running mirror may take to bring a schema. Garbage can name any id, so the wait must
	// end. For mirrorRest after that the topic waits for no other id, or much garbage would stop its table.
	mirrorPatience, mirrorRest = 5 * time.Minute, time.Minute
	// maxMissing bounds the ids that are waited for. There is about one for each partition.
	maxMissing = 10_000
)

var errNoRegistry = errors.New("there is no schema registry; set " + config.RegistryListener + " or " + config.TablesRegistry +
	", or choose " + config.Table + "=raw or text")

// schemaSource fetches schemas, and remembers them. Any goroutine may use it.
type schemaSource struct {
	client   *schemas.Client
	exists   func() bool
	link     func() config.MirrorLink // Of the registry's topic.
	maxBytes int

	mu struct {
		sync.Mutex

		known     map[schemaKey]*schema.Schema
		bytes     int
		clearedAt time.Time
		failedAt  time.Time
		failure   error

		missingSince map[schemaKey]time.Time
		gaveUpAt     map[string]time.Time // By topic.
	}
}

// schemaKey has the topic, because its subject chooses the context of an id.
type schemaKey struct {
	id    schemaid.ID
	topic string
}

func newSchemaSource(node broker.TablesAccess, maxBytes int) (*schemaSource, error) {
	s := &schemaSource{maxBytes: maxBytes, exists: func() bool { return true }, link: func() (none config.MirrorLink) { return none }}
	o := schemas.Options{URL: node.Settings(config.TablesRegistry)}
	if o.URL == "" {
		// An empty registry denies each id. If the producers use another one, all rows would be errors for ever.
		o.Handler, s.exists = node.OwnRegistry, func() bool {
			_, ok := node.Metadata().Topic(node.Settings(config.RegistryTopic))
			return ok
		}
		s.link = func() (l config.MirrorLink) {
			if t, ok := node.Metadata().Topic(node.Settings(config.RegistryTopic)); ok {
				l = config.ParseMirrorLink(t.Settings(config.Mirror))
			}
			return l
		}
	}
	var err error
	if s.client, err = schemas.New(o); err != nil {
		return nil, fmt.Errorf("setting %s: %w", config.TablesRegistry, err)
	}
	return s, nil
}

func (s *schemaSource) fetch(ctx context.Context, id schemaid.ID, topic string) (*schema.Schema, error) {
	key := schemaKey{id, topic}
	if found, err := s.recall(key); found != nil || err != nil {
		return found, err
	}
	if !s.exists() {
		return nil, errNoRegistry
	}
	asking, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	found, err := serde.FetchSchema(asking, s.client, id, topic+"-value")

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.mu.known[key], s.mu.bytes = found, s.mu.bytes+found.Size()
		delete(s.mu.missingSince, key)
	case errors.Is(err, serde.ErrNoSchema):
		err = cmp.Or(s.awaitMirrorLocked(key), err)
	case asking.Err() != nil && ctx.Err() == nil:
		s.mu.failedAt, s.mu.failure = time.Now(), fmt.Errorf("the schema registry has not answered within %v", registryTimeout)
		err = s.mu.failure
	}
	return found, err
}

// awaitMirrorLocked returns an error while a schema that the registry lacks may still come. A mirror copies each topic
// by itself, so a record can arrive before its schema.
func (s *schemaSource) awaitMirrorLocked(key schemaKey) error {
	link := s.link()
	if !link.IsSet() {
		return nil
	}
	if link.Paused || s.mu.missingSince == nil || len(s.mu.missingSince)+len(s.mu.gaveUpAt) > maxMissing {
		s.mu.missingSince, s.mu.gaveUpAt = map[schemaKey]time.Time{}, map[string]time.Time{}
	}
	since, isMissing := s.mu.missingSince[key]
	switch {
	case link.Paused:
		return fmt.Errorf("the registry lacks the schema %s, and the mirror of its topic is paused; see: moldau mirror resume %s", key.id, link.Source)
	case time.Since(s.mu.gaveUpAt[key.topic]) < mirrorRest:
		delete(s.mu.missingSince, key)
		return nil
	case !isMissing:
		s.mu.missingSince[key] = time.Now()
	case time.Since(since) >= mirrorPatience:
		delete(s.mu.missingSince, key)
		s.mu.gaveUpAt[key.topic] = time.Now()
		return nil
	}
	return fmt.Errorf("the registry lacks the schema %s, which its mirror may still bring; after %v the records become rows with an error; see: moldau mirror status", key.id, mirrorPatience)
}

func (s *schemaSource) recall(key schemaKey) (*schema.Schema, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.bytes > s.maxBytes || time.Since(s.mu.clearedAt) > schemaLifetime {
		s.mu.known, s.mu.bytes, s.mu.clearedAt = map[schemaKey]*schema.Schema{}, 0, time.Now()
	}
	if found := s.mu.known[key]; found != nil || time.Since(s.mu.failedAt) > registryRest {
		return found, nil
	}
	return nil, s.mu.failure
}
