package registry

import (
	"context"
	"fmt"

	"github.com/moldau-broker/moldau/protocol/schemaid"
)

// CheckSchemaID implements broker.Registry.
func (r *registry) CheckSchemaID(use schemaid.Use) (allowed bool, err error) {
	cache := r.parsed.until(r.life)
	if v := r.follower.newest.Load(); v != nil {
		if allowed, err := v.Allows(use, cache); allowed || err != nil {
			return allowed, err
		}
	}
	// Another node may have given the id a moment ago. There is only one try, because the producer retries.
	ctx, cancel := context.WithTimeout(r.life, askTimeout)
	defer cancel()
	v, err := r.follower.catchUp(ctx)
	if err == nil {
		if allowed, err = v.Allows(use, cache); !allowed && err == nil {
			err = r.follower.topic.confirmLeader(ctx, v.partition)
		}
	}
	if err != nil {
		return false, fmt.Errorf("the topic %s is not available: %w", r.follower.topic.name, err)
	}
	return allowed, nil
}
