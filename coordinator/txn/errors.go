package txn

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// The first versions of InitProducerId and EndTxn that support the error PRODUCER_FENCED. Older
// clients get INVALID_PRODUCER_EPOCH instead, which they treat as being fenced.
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

// errorCodeForFailedAppend returns the error code for a client whose record could not be appended to
// the log. The code is normally COORDINATOR_NOT_AVAILABLE, which clients retry. If the record is too
// large, a retry cannot help, so the code is UNKNOWN_SERVER_ERROR, as in Kafka.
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
		s.reply(q.ticket, NewAddPartitionsResponse(in.AddPartitionsToTxnRequestTransaction, func(string, int32) int16 { return code }))
	case ClientRequest:
		switch req := in.Body.(type) {
		case *kmsg.InitProducerIDRequest:
			s.replyInitProducerID(q, req, noID, noEpoch, code)
		case *kmsg.EndTxnRequest:
			s.replyEndTxn(q, req, noID, noEpoch, code)
		}
	}
}
