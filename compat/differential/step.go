package differential

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// RequestStep is one request of a generated test case. It uses symbolic names, which are resolved to
// real values separately for each broker.
type RequestStep struct {
	// Number is the step's position in the original test case, before shrinking.
	Number int
	// API and Version are the request's API key and version. Both brokers advertise this
	// version.
	API     kmsg.Key
	Version int16
	// Reads is true for a read-only request, which is safe to repeat.
	Reads bool

	build func(v *brokerState) kmsg.Request // Must not use random values, because it is called for each broker.
	learn func(v *brokerState, resp kmsg.Response)
}

// buildRequest returns the request for one broker.
func (s RequestStep) buildRequest(v *brokerState) kmsg.Request {
	req := s.build(v)
	req.SetVersion(s.Version)
	return req
}
