package scenario

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestDecodeResponse(t *testing.T) {
	// ApiVersions v3 without APIs, up to its tagged fields.
	const start = "\x00\x00\x01\x00\x00\x00\x00"
	for name, tc := range map[string]struct {
		body  string
		valid bool
	}{
		"no tagged fields":                      {start + "\x00", true},
		"a tagged field with its default value": {start + "\x01\x03\x01\x00", true},
		"a trailing byte":                       {start + "\x00\x00", false},
		"a missing byte":                        {start, false},
	} {
		if err := new(Conn).decodeResponse(&kmsg.ApiVersionsResponse{Version: 3}, []byte(tc.body)); (err == nil) != tc.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}
