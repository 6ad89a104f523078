package console

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/protocol/config"
)

const noRegistryMessage = "There is no schema registry. Set " + config.RegistryListener + " to run one in this broker, or " +
	config.ConsoleRegistry + " to use another one."

func (s *server) hasForeignRegistry() bool { return s.node.Settings(config.ConsoleRegistry) != "" }

// ownRegistry returns the REST API of the node's schema registry, or nil if it is off.
func (s *server) ownRegistry() http.Handler {
	if r := s.node.SchemaRegistry(); r != nil {
		return r.Handler()
	}
	return nil
}

func (s *server) hasRegistry() bool { return s.hasForeignRegistry() || s.ownRegistry() != nil }

// holdsSchemas reports whether a topic is a registry's storage. The registry may run on other nodes than this one.
func (s *server) holdsSchemas(topic string) bool {
	return topic == s.node.Settings(config.RegistryTopic)
}

// mayChangeSchemas is false for a foreign registry in a cluster with users. All of them share one login there, so
// their ACLs would not apply.
func (s *server) mayChangeSchemas() bool {
	return s.mayChange && (!s.hasForeignRegistry() || !s.usesSASL())
}

// registry returns a client of the schema registry, or nil if there is none. Only the node's own registry gets
// the user's password.
func (v *userRequest) registry() (_ *schemas.Client, err error) {
	switch {
	case v.schemas != nil:
	case v.hasForeignRegistry():
		v.schemas, err = schemas.New(schemas.Options{URL: v.node.Settings(config.ConsoleRegistry)})
	case v.hasRegistry():
		v.schemas, err = schemas.New(schemas.Options{Handler: v.ownRegistry(), User: v.user.name, Password: v.user.password})
	}
	return v.schemas, err
}

func (v *userRequest) closeRegistry() {
	if v.schemas != nil {
		v.schemas.Close()
	}
}

// registryTimeout limits the wait for a schema, without which a page of records is still useful.
func (v *userRequest) registryTimeout() time.Duration {
	if len(v.brokers.silent) > 0 || v.brokers.fenced > 0 && !v.hasForeignRegistry() {
		return outageTimeout / 4
	}
	return kafkaTimeout
}

// withRegistry calls work for a page or an action that needs the registry, and explains its error.
func (v *userRequest) withRegistry(work func(context.Context, *schemas.Client) error) error {
	registry, err := v.registry()
	if err != nil {
		return newHTTPError(http.StatusServiceUnavailable, "%s is not valid: %v.", config.ConsoleRegistry, err)
	} else if registry == nil {
		return newHTTPError(http.StatusNotFound, noRegistryMessage)
	}
	timeout := pageTimeout
	if !v.brokers.areAllUp() && !v.hasForeignRegistry() { // The registry's topic may have no leader.
		timeout = outageTimeout
	}
	ctx, cancel := context.WithTimeout(v.ctx, timeout)
	defer cancel()
	err = work(ctx, registry)
	_, isOwn := errors.AsType[*httpError](err)
	_, isNetwork := errors.AsType[*url.Error](err)
	switch status := schemas.StatusOf(err); {
	case err == nil || isOwn:
		return err
	case isNetwork || status >= 500:
		return &registryFailure{err}
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return newHTTPError(http.StatusForbidden, "The schema registry does not allow this: %v", err)
	default:
		return newHTTPError(max(status, http.StatusBadRequest), "%v", err)
	}
}

// registryFailure says that the registry gave no answer. A change may then have been made.
type registryFailure struct{ error }
