package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	// registryTimeout limits one request to the registry. schemaTimeout limits all requests for a schema and the schemas it refers to.
	registryTimeout, schemaTimeout = 5 * time.Second, 30 * time.Second
	// If a request to the registry takes longer than slowFailure to fail, all further requests fail at once for the time
	// registryRest. Otherwise each job would hold one of the maxAppends slots while it waits, and delay even the tables that need no registry.
	registryRest, slowFailure = 15 * time.Second, 500 * time.Millisecond
	// schemaRest is how long requests for one schema fail at once, after fetching that schema has taken longer than schemaTimeout.
	schemaRest = 2 * time.Minute
	// Cached schemas must expire, because a new schema context, an import or another registry can change the meaning of an id. The
	// cache is cleared after lifetimeFactor times the time that it took to fill, and at the latest after maxLifetime. So jobs spend
	// only about a tenth of their time on fetching schemas again.
	lifetimeFactor = 10
	maxLifetime    = 10 * time.Minute
)

var errNoRegistry = errors.New("there is no schema registry; set " + config.RegistryListener + " or " + config.TablesRegistry +
	", or choose " + config.Table + "=raw or text")

var errSlowSchema = errors.New("the schema registry needs over " + schemaTimeout.String() + " for a schema of this topic with its references")

// schemaSource fetches schemas from the schema registry, and caches them. It is safe for concurrent use.
type schemaSource struct {
	client *schemas.Client
	node   host.Node
	// isOwn means that the schemas come from this cluster's built-in registry.
	isOwn    bool
	maxBytes int

	mu struct {
		sync.Mutex

		known     map[schemaKey]*schema.Schema
		bytes     int
		clearedAt time.Time
		fetchTime time.Duration // The total time that fetching the known schemas took.
		failedAt  time.Time
		failure   error
		rests     map[schemaKey]rest
		// registryID is the id of the topic in which the cluster's own registry stored the cached schemas. If it changes, the cache is cleared.
		registryID kafkaid.ID

		mirror mirrorReport
		waits  map[partitionKey]wait
	}
}

// A rest is a pause after a slow failure to fetch one schema. Until it ends, each fetch of that schema returns err at once.
type rest struct {
	until time.Time
	err   error
}

// schemaKey identifies a cached schema. It has the topic, because the topic's subject decides in which schema context an id is looked up.
type schemaKey struct {
	id             schemaid.ID
	topic, context string
}

func newSchemaSource(node host.Node, maxBytes int) (*schemaSource, error) {
	o := schemas.Options{URL: node.Settings(config.TablesRegistry), Timeout: registryTimeout}
	s := &schemaSource{node: node, isOwn: o.URL == "", maxBytes: maxBytes}
	s.mu.rests = map[schemaKey]rest{}
	if s.isOwn {
		o.Handler = node.SchemaRegistry().OwnHandler()
	}
	var err error
	if s.client, err = schemas.New(o); err != nil {
		return nil, fmt.Errorf("setting %s: %w", config.TablesRegistry, err)
	}
	return s, nil
}

func (s *schemaSource) fetch(ctx context.Context, id schemaid.ID, by keeper.Use) (*schema.Schema, error) {
	r, err := s.checkRegistry(ctx, by.Topic)
	if err != nil {
		return nil, err
	}
	key := schemaKey{id, by.Topic, by.Context}
	if found, err := s.recall(key, r.id); found != nil || err != nil {
		return found, err
	}
	asking, cancel := context.WithTimeout(ctx, schemaTimeout)
	defer cancel()
	var found *schema.Schema
	var took time.Duration
	var hasTimedOut, hasFailedSlowly, isOnlyThisSchema bool
	ask := func() {
		began := time.Now()
		found, err = serde.FetchSchema(asking, s.client, id, by.Context, by.Topic+"-value")
		took, hasTimedOut = time.Since(began), asking.Err() != nil
		hasFailedSlowly = !hasTimedOut && took > slowFailure && isOutage(err)
		isOnlyThisSchema = hasFailedSlowly && s.works(ctx)
	}
	if by.Idle == nil {
		ask()
	} else if err := by.Idle(ask); err != nil {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil && r.id == s.mu.registryID:
		s.mu.known[key], s.mu.bytes = found, s.mu.bytes+found.Size()
		s.mu.fetchTime += took
	case errors.Is(err, serde.ErrWhichContext):
		err = fmt.Errorf("%w; give the topic the setting %s, which is . for the default", err, config.TableContext)
	case errors.Is(err, serde.ErrNoSchema):
		err = cmp.Or(s.awaitLocked(id, by, r), err)
	case err == nil || ctx.Err() != nil:
	case hasTimedOut:
		s.mu.rests[key], err = rest{time.Now().Add(schemaRest), errSlowSchema}, errSlowSchema
	case isOnlyThisSchema && len(s.mu.rests) < 2:
		// Pause only the requests for this schema. If more than two schemas fail, the cases below pause all requests instead.
		s.mu.rests[key] = rest{time.Now().Add(max(registryRest, schemaRest/schemaTimeout*took)), err}
	case errors.Is(err, context.DeadlineExceeded):
		s.mu.failedAt, s.mu.failure = time.Now(), fmt.Errorf("the schema registry has not responded within %v", took.Round(time.Second))
		err = s.mu.failure
	case hasFailedSlowly:
		// Do not cache err itself, because it may name a subject of this topic, and users of other tables will see the cached error.
		s.mu.failedAt, s.mu.failure = time.Now(), errors.New("the schema registry has just failed for another request")
	}
	return found, err
}

func (s *schemaSource) works(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, registryTimeout/4)
	defer cancel()
	return s.client.Works(ctx)
}

// isOutage reports whether an error shows a problem of the whole registry or of the network, and not only of one request.
func isOutage(err error) bool {
	_, isOfNetwork := errors.AsType[*url.Error](err)
	return isOfNetwork || errors.Is(err, context.DeadlineExceeded) || schemas.StatusOf(err) >= http.StatusInternalServerError
}

func (s *schemaSource) recall(key schemaKey, registryID kafkaid.ID) (*schema.Schema, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.bytes > s.maxBytes || time.Since(s.mu.clearedAt) > min(lifetimeFactor*s.mu.fetchTime, maxLifetime) || registryID != s.mu.registryID {
		s.mu.known, s.mu.bytes, s.mu.clearedAt, s.mu.registryID = map[schemaKey]*schema.Schema{}, 0, time.Now(), registryID
		s.mu.fetchTime = 0
	}
	maps.DeleteFunc(s.mu.rests, func(_ schemaKey, r rest) bool { return time.Now().After(r.until) })
	switch found := s.mu.known[key]; {
	case found != nil:
		return found, nil
	case s.mu.rests[key].err != nil:
		return nil, s.mu.rests[key].err
	case time.Since(s.mu.failedAt) <= registryRest:
		return nil, s.mu.failure
	}
	return nil, nil
}
