package client

import (
	"context"
	"errors"

	"github.com/moldau-broker/moldau/protocol/config"
)

// CheckNotProtected returns an error if a topic is protected from deletion. Tools call it before a preview, and before
// a request whose refusal has no message. It cannot tell for a user who may not read settings, but the brokers still refuse.
func (cl *Client) CheckNotProtected(ctx context.Context, topics ...string) (err error) {
	var resources []Resource
	for _, name := range topics {
		resources = append(resources, TopicResource(name))
	}
	settings, _ := cl.ReadSettings(ctx, AnyBroker, resources, config.DeletionProtection)
	for _, r := range resources {
		if config.IsProtected(settings[r][config.DeletionProtection].Value) {
			err = errors.Join(err, errors.New(config.ExplainProtection(r.Name)))
		}
	}
	return err
}
