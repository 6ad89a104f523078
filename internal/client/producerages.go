package client

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// minAgeToCheck spares a request to the producers whose records have the current time.
	minAgeToCheck = time.Minute
	// maxSecondsAsMs is in April 1970 as milliseconds, and in the year 2286 as seconds.
	maxSecondsAsMs = 10_000_000_000
)

// ageWatch is the state of Producer.warnOfAge.
type ageWatch struct {
	retentionMs                     *int64 // Nil until it is needed. Negative if no timestamp lets a record expire.
	warnedOfExpiry, warnedOfSeconds bool
}

// warnOfAge tells the user if a stored record is already beyond the topic's retention, or seems to have a timestamp in seconds.
func (p *Producer) warnOfAge(ctx context.Context, o Outgoing, now time.Time) {
	w, ageMs := &p.ages, now.UnixMilli()-o.Timestamp.UnixMilli()
	if p.OnWarning == nil || ageMs < minAgeToCheck.Milliseconds() {
		return
	}
	if w.retentionMs == nil {
		w.retentionMs = new(p.Client.readRetentionByTimestamp(ctx, p.Topic))
	}
	expires, isInSeconds := *w.retentionMs >= 0 && ageMs > *w.retentionMs, o.Timestamp.UnixMilli() < maxSecondsAsMs
	if (!expires || w.warnedOfExpiry) && (!isInSeconds || w.warnedOfSeconds) {
		return
	}
	text := fmt.Sprintf("line %d has the timestamp %s", o.Place, o.Timestamp.UTC().Format(time.RFC3339))
	if expires {
		readable, _ := FormatSettingValue(config.RetentionMs, strconv.FormatInt(*w.retentionMs, 10))
		text += fmt.Sprintf(", which is beyond %s (%s), so the topic may delete such records at once", config.RetentionMs, readable)
	}
	if isInSeconds {
		text += "; a number is read as milliseconds, not as seconds"
	}
	w.warnedOfExpiry, w.warnedOfSeconds = w.warnedOfExpiry || expires, w.warnedOfSeconds || isInSeconds
	p.OnWarning(text)
}

// readRetentionByTimestamp returns the age in milliseconds at which a producer's timestamp lets a record expire. It is negative
// if there is none, or if the client may not read it.
func (cl *Client) readRetentionByTimestamp(ctx context.Context, topic string) int64 {
	found, _ := cl.ReadSettings(ctx, AnyBroker, []Resource{TopicResource(topic)}, config.RetentionMs, config.CleanupPolicy, config.MessageTimestampType)
	s := found[TopicResource(topic)]
	if s[config.MessageTimestampType].Value != "CreateTime" || isDefaultRetention(s[config.RetentionMs]) {
		return -1
	}
	return newRetention(config.LayeredSettings{Topic: map[string]string{
		config.RetentionMs: s[config.RetentionMs].Value, config.CleanupPolicy: s[config.CleanupPolicy].Value,
	}}).ms
}
