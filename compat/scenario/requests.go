package scenario

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AdvertisedVersions returns the range of versions that the broker advertises for an API.
func (t *T) AdvertisedVersions(key kmsg.Key) kmsg.ApiVersionsResponseApiKey {
	return t.target.versions[key.Int16()]
}

// HasAPIVersion reports whether the broker advertises this version of an API.
func (t *T) HasAPIVersion(key kmsg.Key, version int16) bool {
	k, ok := t.target.versions[key.Int16()]
	return ok && k.MinVersion <= version && version <= k.MaxVersion
}

// NewestAPIVersion returns the highest advertised version of an API that does not exceed the given
// limit. If there is none, it skips the scenario.
func (t *T) NewestAPIVersion(key kmsg.Key, limit int16) int16 {
	t.RequireAPIs(key)
	k := t.AdvertisedVersions(key)
	if k.MinVersion > limit {
		t.SkipNotOffered("%s up to version %d is not advertised", key.Name(), limit)
	}
	return min(limit, k.MaxVersion)
}

// RequireAPIs skips the scenario unless the broker advertises all these APIs. A scenario needs it only for
// requests that a client library sends, or that are raw bytes.
func (t *T) RequireAPIs(keys ...kmsg.Key) {
	for _, key := range keys {
		if _, ok := t.target.versions[key.Int16()]; !ok {
			t.SkipNotOffered("%s is not advertised", key.Name())
		}
	}
}

// RequireAPIVersion skips the scenario unless the broker advertises this version of an API.
func (t *T) RequireAPIVersion(key kmsg.Key, version int16) {
	t.RequireAPIs(key)
	if !t.HasAPIVersion(key, version) {
		t.SkipNotOffered("%s version %d is not advertised", key.Name(), version)
	}
}

// ForEachAPIVersion runs f for every advertised API version in the range [lo, hi]. If there is none, it skips the
// scenario, unless an earlier call has tested something. Otherwise a broker without the newest version could fail
// the scenario but never pass it.
func (t *T) ForEachAPIVersion(key kmsg.Key, lo, hi int16, f func(version int16)) {
	outer := t.part
	for v := lo; v <= hi; v++ {
		if t.HasAPIVersion(key, v) {
			t.ranVersions = true
			t.part = strings.TrimPrefix(fmt.Sprintf("%s, %s v%d", outer, key.Name(), v), ", ")
			f(v)
		}
	}
	t.part = outer
	if !t.ranVersions {
		t.RequireAPIs(key)
		t.SkipNotOffered("%s versions %d to %d are not advertised", key.Name(), lo, hi)
	}
}

// RoundTrip sends a request on the scenario's default connection (T.Conn) and returns the response.
// It skips the scenario if the broker does not advertise the API version. If the request changes the
// cluster metadata, RoundTrip waits until all brokers have applied the change.
func RoundTrip[R kmsg.Response](t *T, version int16, req kmsg.Request) R {
	return RoundTripOnConn[R](t, t.Conn(), version, req)
}

// RoundTripOnConn sends a request on the given connection and returns the response. See RoundTrip
// for details.
func RoundTripOnConn[R kmsg.Response](t *T, c *Conn, version int16, req kmsg.Request) R {
	resp := ReceiveResponse[R](t, c, t.SendRequest(c, version, req))
	t.target.barrier.awaitPropagation(t, req)
	return resp
}

// ReceiveResponse reads the response of a request that SendRequest has sent.
func ReceiveResponse[R kmsg.Response](t *T, c *Conn, p PendingRequest) R {
	resp, err := c.Receive(p)
	if err != nil {
		t.Fatalf("%s: %s", kmsg.NameForKey(p.Request.Key()), describeError(err))
	}
	return resp.(R)
}

// SendRequest sends a request and does not wait for the response. It skips the scenario if the broker does not
// advertise the API version.
func (t *T) SendRequest(c *Conn, version int16, req kmsg.Request) PendingRequest {
	t.RequireAPIVersion(kmsg.Key(req.Key()), version)
	req.SetVersion(version)
	p, err := c.Send(req)
	if err != nil {
		t.Fatalf("send %s: %s", kmsg.NameForKey(req.Key()), describeError(err))
	}
	return p
}
