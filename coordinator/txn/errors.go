package txn

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// The first request versions that support the error PRODUCER_FENCED. Older clients get
// INVALID_PRODUCER_EPOCH, which they handle in the same way.
const (
	initFenced = 4
	endFenced  = 2
)

// fencedErrorCodeForVersion replaces PRODUCER_FENCED with INVALID_PRODUCER_EPOCH for old request versions.
// since is the first version that supports PRODUCER_FENCED.
func fencedErrorCodeForVersion(code, version, since int16) int16 {
	if code == kerr.ProducerFenced.Code && version < since {
		return kerr.InvalidProducerEpoch.Code
	}
	return code
}

// errorCodeForFailedAppend returns the error code for a record that the log refused. If the record is
// too large, a retry cannot help. Kafka answers UNKNOWN_SERVER_ERROR in that case.
func errorCodeForFailedAppend(err error) int16 {
	if _, ok := errors.AsType[*batch.TooLargeError](err); ok {
		return kerr.UnknownServerError.Code
	}
	return kerr.CoordinatorNotAvailable.Code
}

// replyWithError answers a request with an error.
func (s *Shard) replyWithError(q pendingRequest, code int16) {
	switch in := q.in.(type) {
	case AddPartitionsRequest:
		s.reply(q.ticket, newAddPartitionsResponse(in, func(string, int32) int16 { return code }))
	case ClientRequest:
		switch req := in.Body.(type) {
		case *kmsg.InitProducerIDRequest:
			s.replyInitProducerID(q, req, noID, noEpoch, code)
		case *kmsg.EndTxnRequest:
			s.replyEndTxn(q, req, noID, noEpoch, code)
		}
	}
}
