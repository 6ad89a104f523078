package settings

import (
	"fmt"

	"github.com/moldau-broker/moldau/logstore/objectstore"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Remote holds the settings of the object store.
type Remote struct {
	URL string // Empty for none. It has no secret.
}

func (s parser) parseRemote() error {
	s.Remote = Remote{URL: s.Values(config.RemoteURL)}
	if s.Remote.URL == "" {
		return nil
	}
	if _, err := objectstore.Open(s.Remote.URL, nil); err != nil {
		return fmt.Errorf("setting %s: %w", config.RemoteURL, err) // Without the value, which may have a secret.
	}
	return nil
}
