package marker

import (
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// errorCodeAction says what to do with a marker after its WriteTxnMarkers error code is received.
type errorCodeAction int8

const (
	markerDone     errorCodeAction = iota // The marker is written or not needed.
	markerRetry                           // Retry: it may succeed later, or on another broker.
	markerRejected                        // The partition knows a newer coordinator or producer epoch.
)

// classifyErrorCode returns the action for an error code in a WriteTxnMarkers response. An
// unknown code causes a retry, because a marker must never be lost.
func classifyErrorCode(code int16) errorCodeAction {
	switch code {
	case 0,
		// These errors mean that the partition does not support transactions, so it needs no marker.
		kerr.UnsupportedForMessageFormat.Code, kerr.UnsupportedVersion.Code:
		return markerDone
	case kerr.InvalidProducerEpoch.Code, kerr.TransactionCoordinatorFenced.Code:
		return markerRejected
	}
	return markerRetry
}

// markerKey identifies a marker in a response.
type markerKey struct {
	producerID int64
	topicPartition
}

// onResponse handles the response to a request. Markers that the response does not mention
// are retried. See resendToNewLeaders for what a second marker does.
func (s *Sender) onResponse(now time.Time, a ResponseEvent) {
	f := s.requests[a.Request]
	if f == nil {
		return
	}
	delete(s.requests, a.Request)
	s.brokers[f.broker].inFlight--
	codes := errorCodesByMarker(a.Response)
	for _, it := range f.items {
		if s.isTxnStillPending(it.job) {
			s.handleErrorCodes(now, f.broker, it, codes)
		}
	}
}

// handleErrorCodes handles the error codes that a broker returned for the partitions of one
// transaction.
func (s *Sender) handleErrorCodes(now time.Time, broker int32, it queuedMarkers, codes map[markerKey]int16) {
	m := &it.job.Markers
	var retry []topicPartition
	for _, p := range it.partitions {
		code, ok := codes[markerKey{m.ProducerID, p}]
		switch {
		case !ok, classifyErrorCode(code) == markerRetry:
			retry = append(retry, p)
		case classifyErrorCode(code) == markerDone:
			delete(it.job.left, p)
		default:
			// The partition is past this transaction. If the coordinator was replaced, it cannot commit the completion.
			// Otherwise its log has lost records, and giving up, as Kafka does, would block the transactional id.
			s.cfg.Logger.Warn("a transaction marker was rejected as outdated, so its producer is fenced",
				slog.String("topic", p.topic), slog.Int("partition", int(p.n)), slog.Int("broker", int(broker)),
				slog.String("transactional_id", m.TransactionalID), slog.Int64("producer_id", m.ProducerID),
				slog.Int("epoch", int(m.Epoch)), slog.String("err", kerr.TypedErrorForCode(code).Message))
			delete(it.job.left, p)
			it.job.outdated = true
		}
	}
	if len(retry) > 0 {
		s.retries = append(s.retries, delayedMarkers{now.Add(s.cfg.Retry), queuedMarkers{it.job, retry}})
	}
	s.completeTxnIfMarkersWritten(it.job)
}

func errorCodesByMarker(resp *kmsg.WriteTxnMarkersResponse) map[markerKey]int16 {
	if resp == nil {
		return nil
	}
	codes := make(map[markerKey]int16)
	for _, m := range resp.Markers {
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				codes[markerKey{m.ProducerID, topicPartition{t.Topic, p.Partition}}] = p.ErrorCode
			}
		}
	}
	return codes
}
