package txn

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The first versions of InitProducerId and EndTxn that support the error PRODUCER_FENCED. Older
// clients get INVALID_PRODUCER_EPOCH instead, which they treat as being fenced.
const (
	initFenced = 4
	endFenced  = 2
)

// FencedCodeForVersion replaces PRODUCER_FENCED with INVALID_PRODUCER_EPOCH for old request versions.
// since is the first version that supports PRODUCER_FENCED.
func FencedCodeForVersion(code, version, since int16) int16 {
	if code == kerr.ProducerFenced.Code && version < since {
		return kerr.InvalidProducerEpoch.Code
	}
	return code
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
