package scenario

import (
	"fmt"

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
	k, ok := t.target.versions[key.Int16()]
	if !ok || k.MinVersion > limit {
		t.SkipNotApplicable("%s up to version %d is not advertised", key.Name(), limit)
	}
	return min(limit, k.MaxVersion)
}

// ForEachAPIVersion runs f for every advertised API version in the range [lo, hi]. If there is none,
// it skips the scenario.
func (t *T) ForEachAPIVersion(key kmsg.Key, lo, hi int16, f func(version int16)) {
	any := false
	for v := lo; v <= hi; v++ {
		if !t.HasAPIVersion(key, v) {
			continue
		}
		any = true
		t.part = fmt.Sprintf("%s v%d", key.Name(), v)
		f(v)
	}
	t.part = ""
	if !any {
		t.SkipNotApplicable("%s %d to %d is not advertised", key.Name(), lo, hi)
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
	if !t.HasAPIVersion(kmsg.Key(req.Key()), version) {
		t.SkipNotApplicable("%s version %d is not advertised", kmsg.NameForKey(req.Key()), version)
	}
	req.SetVersion(version)
	resp, err := c.RoundTrip(req)
	if err != nil {
		t.Fatalf("%s version %d: %v", kmsg.NameForKey(req.Key()), version, err)
	}
	t.target.barrier.awaitPropagation(t, req)
	return resp.(R)
}

// ReceiveResponse reads the response of a request that SendRequest has sent.
func ReceiveResponse[R kmsg.Response](t *T, c *Conn, p PendingRequest) R {
	resp, err := c.Receive(p)
	if err != nil {
		t.Fatalf("%s: %v", kmsg.NameForKey(p.Request.Key()), err)
	}
	return resp.(R)
}

// SendRequest sends a request and does not wait for the response.
func (t *T) SendRequest(c *Conn, version int16, req kmsg.Request) PendingRequest {
	req.SetVersion(version)
	p, err := c.Send(req)
	if err != nil {
		t.Fatalf("send %s: %v", kmsg.NameForKey(req.Key()), err)
	}
	return p
}
