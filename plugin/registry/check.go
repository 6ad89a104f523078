package registry

import (
	"context"
	"fmt"

	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/plugin/internal/journal"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
)

// CheckSchemaID implements host.SchemaRegistry.
func (r *registry) CheckSchemaID(ctx context.Context, use schemaid.Use) (allowed bool, err error) {
	summaries := func(key state.ParseKey, summarize func() (*state.Summary, error)) (*state.Summary, error) {
		return r.summarizeForProducer(ctx, key, summarize)
	}
	if v := r.follower.Newest(); v != nil {
		if allowed, err := v.State.Allows(use, summaries); allowed || err != nil {
			return allowed, err
		}
	}
	// Another node may have given the id a moment ago. There is only one try, because the producer retries.
	asking, cancel := context.WithTimeout(ctx, journal.AskTimeout)
	defer cancel()
	v, err := r.follower.CatchUp(asking)
	if err == nil {
		if allowed, err = v.State.Allows(use, summaries); !allowed && err == nil {
			err = r.topic.ConfirmLeader(asking, v.Partition)
		}
	}
	if err != nil {
		return false, fmt.Errorf("the topic %s is not available: %w", r.topic.Name, err)
	}
	return allowed, nil
}

// summarizeForProducer parses a schema only once, and only while the producer is connected. All producers together
// have one share of the processors.
func (r *registry) summarizeForProducer(ctx context.Context, key state.ParseKey, summarize func() (*state.Summary, error)) (s *state.Summary, err error) {
	if s, found := r.parsed.summaries.get(key); found {
		return s, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if !r.parsers.Run(ctx, "producers", func() { s, err = r.parsed.summaries.until(ctx)(key, summarize) }) {
		return nil, errBusy
	}
	return s, err
}
