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

// DecodeFactor is an upper bound on how many times larger a request can be in memory than on the
// wire. The factor is high because the kmsg decoder allocates a whole array before it reads the
// elements. The decoder checks only that the element count does not exceed the number of remaining
// bytes. The worst case is the topic array of Produce v12, with a factor of 88.
const DecodeFactor = 90

// FrameSizeLimits holds the maximum sizes of request frames in bytes. The sizes do not include the
// frame's 4-byte length prefix. A limit of 0 means that the default applies.
type FrameSizeLimits struct {
	// Produce is the maximum size of a Produce request (Kafka's socket.request.max.bytes). The
	// default is 100 MiB.
	Produce int
	// Other is the maximum size of any request except Produce. The default is 8 MiB, which is far
	// more than clients send. This limit is lower than Kafka's socket.request.max.bytes, because a
	// request can use much more memory after decoding. The server may lower the limit further, so
	// that a decoded request fits into queued.max.request.bytes.
	Other int
	// Unauthenticated is the maximum size of a request before the client has authenticated (Kafka's
	// sasl.server.max.receive.size). The default is 512 KiB.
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
	// BeforeAuthentication is true if Max is the limit for clients that have not authenticated.
	BeforeAuthentication bool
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
	switch {
	case e.BeforeAuthentication:
		setting = " before authentication (sasl.server.max.receive.size)"
	case e.Key >= 0:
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
		return &FrameSizeError{Key: -1, Size: size, Max: most, BeforeAuthentication: !authenticated}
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
