package settings

import (
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/logstore/objectstore"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Remote holds the settings of the object store.
type Remote struct {
	URL string // Empty for none. It has no secret.

	Backup          bool
	BackupInterval  time.Duration
	BackupRetention time.Duration // 0 without a backup.
}

func (s parser) parseRemote() error {
	s.Remote = Remote{URL: s.Values(config.RemoteURL)}
	if s.Values.Bool(config.BackupEnable) && s.Roles.Broker {
		if s.Remote.URL == "" {
			return &Error{config.BackupEnable, "true", "a backup needs a store; set " + config.RemoteURL}
		}
		s.Remote.Backup = true
		s.Remote.BackupInterval, s.Remote.BackupRetention = s.Values.DurationFromMillis(config.BackupInterval), s.Values.DurationFromMillis(config.BackupRetention)
	}
	if s.Remote.URL == "" {
		return nil
	}
	if err := objectstore.CheckURL(s.Remote.URL); err != nil {
		return fmt.Errorf("setting %s: %w", config.RemoteURL, err) // Without the value, which may have a secret.
	}
	return nil
}
