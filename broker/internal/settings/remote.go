package settings

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Remote holds the settings of the object store.
type Remote struct {
	URL string // Empty for none. It has no secret.

	Backup          bool
	BackupInterval  time.Duration
	BackupRetention time.Duration // 0 without a backup.

	DailyRetention, WeeklyRetention time.Duration  // 0 without such restore points.
	LeftOut                         *regexp.Regexp // Matches the topics that the backup leaves out; nil for none.
}

func (s parser) parseRemote() error {
	s.Remote = Remote{URL: s.Values(config.RemoteURL)}
	if s.Values.Bool(config.BackupEnable) && s.Roles.Broker {
		if s.Remote.URL == "" {
			return &Error{config.BackupEnable, "true", "a backup needs a store; set " + config.RemoteURL}
		}
		s.Remote.Backup = true
		s.Remote.BackupInterval, s.Remote.BackupRetention = s.Values.DurationFromMillis(config.BackupInterval), s.Values.DurationFromMillis(config.BackupRetention)
		s.Remote.DailyRetention = s.Values.DurationFromMillis(config.BackupDailyRetention)
		s.Remote.WeeklyRetention = s.Values.DurationFromMillis(config.BackupWeeklyRetention)
		if pattern := s.Values(config.BackupExclude); pattern != "" {
			var err error
			if _, err = regexp.Compile(pattern); err == nil { // Alone first, because a)(b would pass in brackets.
				s.Remote.LeftOut, err = regexp.Compile("^(?:" + pattern + ")$")
			}
			if err != nil {
				return &Error{config.BackupExclude, pattern, err.Error()}
			}
			if strings.Contains(pattern, ",") && !strings.Contains(pattern, "{") {
				return &Error{config.BackupExclude, pattern, "topic names cannot contain commas; separate the names with |"}
			}
		}
	}
	if s.Remote.URL == "" {
		return nil
	}
	if err := objectstore.CheckURL(s.Remote.URL); err != nil {
		return invalidValue(config.RemoteURL, fmt.Errorf("setting %s: %w", config.RemoteURL, err))
	}
	return nil
}
