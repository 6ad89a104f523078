package checkpoint

import (
	"fmt"
	"strings"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// ParseUUID parses a base64-encoded id. Like Kafka, it accepts trailing "=" padding.
func ParseUUID(text string) (id kafkaid.ID, err error) {
	id, ok := kafkaid.Parse(strings.TrimRight(text, "="))
	if !ok {
		return id, fmt.Errorf("%q is not an id: 22 characters of URL-safe base64", truncateForErrorMessage(text))
	}
	return id, nil
}
