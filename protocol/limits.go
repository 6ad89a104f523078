package protocol

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Defaults of FrameSizeLimits, in bytes.
const (
	DefaultProduceBytes         = 100 << 20
	DefaultOtherBytes           = 8 << 20
	DefaultUnauthenticatedBytes = 512 << 10
)

// DecodeFactor is the maximum ratio of a decoded request's memory to its size on the wire. The kmsg
// decoder allocates a whole array in advance, and checks only that the element count does not
// exceed the remaining bytes. The worst case is the topic array of Produce v12, with a ratio of 88.
const DecodeFactor = 90

// FrameSizeLimits bounds the size of request frames in bytes, without the 4 bytes of the size
// field. A zero field means its default.
type FrameSizeLimits struct {
	// Produce bounds Produce requests. Default 100 MiB. Kafka's socket.request.max.bytes.
	Produce int
	// Other is the maximum size of any request except Produce. The default of 8 MiB is far more than
	// clients send. It is lower than Kafka's limit (socket.request.max.bytes), because a request can
	// use much more memory after decoding. The server may lower it further to fit
	// queued.max.request.bytes.
	Other int
	// Unauthenticated bounds requests before authentication. Default 512 KiB. Kafka's
	// sasl.server.max.receive.size.
	Unauthenticated int
}

// WithDefaults returns the limits with defaults instead of zeros.
func (l FrameSizeLimits) WithDefaults() FrameSizeLimits {
	return FrameSizeLimits{
		Produce:         cmp.Or(l.Produce, DefaultProduceBytes),
		Other:           min(cmp.Or(l.Other, DefaultOtherBytes), cmp.Or(l.Produce, DefaultProduceBytes)),
		Unauthenticated: cmp.Or(l.Unauthenticated, DefaultUnauthenticatedBytes),
	}
}

// FrameSizeError reports a frame whose size field is out of range. Nothing after the size
// field was read.
type FrameSizeError struct {
	Key  int16 // API key; -1 if the size is invalid for all APIs.
	Size int64 // The size in the frame's size field.
	Max  int64 // The largest allowed size.
}

func (e *FrameSizeError) Error() string {
	what := "a request"
	if e.Key >= 0 {
		what = "a " + kmsg.NameForKey(e.Key) + " request"
	}
	if e.Size < MinRequestBytes {
		return fmt.Sprintf("%s of %d bytes, fewer than a request has%s", what, e.Size, e.wrongProtocolHint())
	}
	setting := " (socket.request.max.bytes)"
	if e.Key >= 0 {
		setting = " (a share of queued.max.request.bytes)"
	}
	return fmt.Sprintf("%s of %d bytes, more than the %d allowed%s%s", what, e.Size, e.Max, setting, e.wrongProtocolHint())
}

// wrongProtocolHint returns a hint for the error message if the size field is really the first bytes of
// another protocol, such as TLS or HTTP. That is the most common cause of an invalid size.
func (e *FrameSizeError) wrongProtocolHint() string {
	first := string([]byte{byte(e.Size >> 24), byte(e.Size >> 16), byte(e.Size >> 8), byte(e.Size)})
	switch {
	case first[0] == 0x16 && first[1] == 3, first[0] == 0x15 && first[1] == 3:
		return " (they are the beginning of a TLS handshake: is the client's security.protocol SSL, and this listener's not?)"
	case first == "GET " || first == "POST" || first == "HEAD" || first == "PUT ":
		return " (they are the beginning of an HTTP request: this port speaks Kafka's protocol)"
	}
	return ""
}

// CheckOverallLimit returns an error if size is outside the limits that apply to all requests, regardless
// of their API.
func (l FrameSizeLimits) CheckOverallLimit(size int64, authenticated bool) error {
	most := int64(max(l.Produce, l.Other))
	if !authenticated {
		most = int64(l.Unauthenticated)
	}
	if size < MinRequestBytes || size > most {
		return &FrameSizeError{Key: -1, Size: size, Max: most}
	}
	return nil
}

// CheckPerAPILimit returns an error if size exceeds the request size limit of the given API.
func (l FrameSizeLimits) CheckPerAPILimit(key int16, size int64) error {
	if key != int16(kmsg.Produce) && size > int64(l.Other) {
		return &FrameSizeError{Key: key, Size: size, Max: int64(l.Other)}
	}
	return nil
}
