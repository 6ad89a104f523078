package protocol

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/wire"
)

// MinRequestBytes is the size of the smallest valid request: API key, version,
// correlation id and a null client id.
const MinRequestBytes = 2 + 2 + 4 + 2

// RequestHeader is the header of a request, in header version 1 or 2. Header version 0 is not
// supported, because only the ControlledShutdown API used it, and Kafka 4.0 removed that API.
type RequestHeader struct {
	Key         int16
	Version     int16
	Correlation int32
	// ClientID is the client's client.id. Kafka treats null (nil) as empty. The slice shares
	// the request frame's memory.
	ClientID []byte
}

// RequestHeaderError reports a frame that does not start with a valid request header.
type RequestHeaderError struct {
	Key    int16 // API key from the first two bytes; -1 if the frame is shorter.
	Reason string
}

func (e *RequestHeaderError) Error() string {
	return fmt.Sprintf("malformed request header: %s (best guess of the API: %d %s)", e.Reason, e.Key, kmsg.NameForKey(e.Key))
}

// ReadRequestHeader parses the header of a request frame and returns the header and the body. Both
// share the frame's memory.
//
// An unknown API key is an error, because the header's length then cannot be determined. An unknown
// API version is accepted, and the header is parsed as for the newest known version. The broker can
// therefore still respond to an ApiVersions request that is too new. It can also include the client
// id in its warning about an unsupported version.
func ReadRequestHeader(frame []byte) (h RequestHeader, body []byte, err error) {
	if len(frame) < 2 {
		return h, nil, &RequestHeaderError{Key: -1, Reason: "no API key"}
	}
	h.Key = int16(binary.BigEndian.Uint16(frame))
	if len(frame) < MinRequestBytes {
		return h, nil, &RequestHeaderError{Key: h.Key, Reason: fmt.Sprintf("%d bytes are too few", len(frame))}
	}
	h.Version = int16(binary.BigEndian.Uint16(frame[2:]))
	h.Correlation = int32(binary.BigEndian.Uint32(frame[4:]))
	if !isKnownAPI(h.Key) {
		return h, nil, &RequestHeaderError{Key: h.Key, Reason: "unknown API key"}
	}

	// The client id always has a 2-byte length, even in flexible versions, where other strings have a
	// varint length.
	n := int(int16(binary.BigEndian.Uint16(frame[8:])))
	body = frame[MinRequestBytes:]
	switch {
	case n < -1 || n > len(body):
		return h, nil, &RequestHeaderError{Key: h.Key, Reason: fmt.Sprintf("client id of length %d in %d bytes", n, len(body))}
	case n >= 0:
		h.ClientID, body = body[:n:n], body[n:]
	}
	if !IsFlexibleVersion(h.Key, h.Version) {
		return h, body, nil
	}
	if body, err = skipTaggedFields(body); err != nil {
		return h, nil, &RequestHeaderError{Key: h.Key, Reason: err.Error()}
	}
	return h, body, nil
}

// AppendRequestHeader appends a request header.
func AppendRequestHeader(dst []byte, h RequestHeader) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(h.Key))
	dst = binary.BigEndian.AppendUint16(dst, uint16(h.Version))
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.Correlation))
	n := int16(-1)
	if h.ClientID != nil {
		n = int16(len(h.ClientID))
	}
	dst = binary.BigEndian.AppendUint16(dst, uint16(n))
	dst = append(dst, h.ClientID...)
	if IsFlexibleVersion(h.Key, h.Version) {
		dst = append(dst, 0)
	}
	return dst
}

// AppendResponseHeader appends the header of a response. The header has the correlation id and, in
// flexible versions, an empty set of tagged fields.
//
// The header of an ApiVersions response never has tagged fields (KIP-511). A client sends ApiVersions
// before it knows which versions the broker supports. The broker may answer in version 0 instead of
// the requested version, so the header must be the same in all versions.
func AppendResponseHeader(dst []byte, key, version int16, correlation int32) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(correlation))
	if key != int16(kmsg.ApiVersions) && IsFlexibleVersion(key, version) {
		dst = append(dst, 0)
	}
	return dst
}

// ReadResponseHeader parses the header of a response frame and returns the body after it. The
// caller passes the API key and version of the request. The body shares the frame's memory.
func ReadResponseHeader(frame []byte, key, version int16) (correlation int32, body []byte, err error) {
	if len(frame) < 4 {
		return 0, nil, fmt.Errorf("malformed response header: %d bytes are too few", len(frame))
	}
	correlation, body = int32(binary.BigEndian.Uint32(frame)), frame[4:]
	if key != int16(kmsg.ApiVersions) && IsFlexibleVersion(key, version) {
		if body, err = skipTaggedFields(body); err != nil {
			return correlation, nil, fmt.Errorf("malformed response header: %w", err)
		}
	}
	return correlation, body, nil
}

// IsFlexibleVersion reports whether this version of the API has tagged fields and compact lengths
// (KIP-482). Its requests then have header version 2.
func IsFlexibleVersion(key, version int16) bool {
	return isKnownAPI(key) && version >= firstFlexible[key]
}

func isKnownAPI(key int16) bool {
	return key >= 0 && int(key) < len(firstFlexible)
}

// firstFlexible holds the first flexible version of each API, by its key.
var firstFlexible = firstFlexibleVersions()

func firstFlexibleVersions() (first [kmsg.MaxKey + 1]int16) {
	for key := range first {
		first[key] = math.MaxInt16 // SaslHandshake and OffsetDelete have no flexible version.
		req := kmsg.RequestForKey(int16(key))
		for v := int16(0); v <= req.MaxVersion(); v++ {
			req.SetVersion(v)
			if req.IsFlexible() {
				first[key] = v
				break
			}
		}
	}
	return first
}

// skipTaggedFields skips a set of tagged fields and returns the remaining bytes. Skipping is safe, because
// the protocol defines no tagged fields for headers so far, and Kafka also ignores unknown tags.
func skipTaggedFields(b []byte) ([]byte, error) {
	c := wire.NewReader(b)
	c.Tags()
	return c.Buffer(), c.Err()
}
