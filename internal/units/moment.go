package units

import (
	"strings"
	"time"
)

// MomentExamples is for messages about a text that ParseMoment refuses.
const MomentExamples = `an age such as 15m or "7d ago", or a time with its zone such as 2026-01-31T14:00Z`

// ParseMoment parses an age, or a time with its zone. It refuses times before 1970, because negative timestamps have
// special meanings in ListOffsets.
func ParseMoment(text string, now time.Time) (time.Time, bool) {
	if ms, ok := ParseDurationMs(strings.TrimSuffix(text, " ago")); ok {
		return time.UnixMilli(now.UnixMilli() - ms), ms <= now.UnixMilli()
	}
	for _, layout := range []string{"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04Z07:00"} {
		if at, err := time.Parse(layout, strings.Replace(text, "T", " ", 1)); err == nil {
			return at, at.Unix() >= 0
		}
	}
	return time.Time{}, false
}
