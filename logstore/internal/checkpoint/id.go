package checkpoint

import (
	"encoding/base64"
	"fmt"
	"strings"
)

// FormatUUID formats an id as Kafka does: 22 characters of URL-safe base64.
func FormatUUID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// ParseUUID parses a base64-encoded id. Like Kafka, it accepts trailing "=" padding.
func ParseUUID(text string) (id [16]byte, err error) {
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(text, "="))
	if err != nil || len(b) != len(id) || strings.ContainsAny(text, "\r\n") {
		return id, fmt.Errorf("%q is not an id: 22 characters of URL-safe base64", truncateForErrorMessage(text))
	}
	return [16]byte(b), nil
}
