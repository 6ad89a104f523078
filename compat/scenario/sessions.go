package scenario

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// FetchSession is a fetch session on one connection.
type FetchSession struct {
	T       *T
	Topic   string
	Version int16
	ID      int32
	Epoch   int32
}

// SendNextFetch sends the next Fetch request of the session. The first one creates the session.
func (s *FetchSession) SendNextFetch(change func(*kmsg.FetchRequest), parts ...PartitionToFetch) *kmsg.FetchResponse {
	req := s.T.NewFetchRequest(s.Version, s.Topic, parts...)
	if len(parts) == 0 {
		req.Topics = nil
	}
	req.SessionID, req.SessionEpoch = s.ID, s.Epoch
	if change != nil {
		change(req)
	}
	resp := RoundTrip[*kmsg.FetchResponse](s.T, s.Version, req)
	if resp.ErrorCode == 0 {
		s.ID = resp.SessionID
		s.Epoch++
	}
	return resp
}

// NewFetchSession creates a fetch session and returns it with the first response.
func (t *T) NewFetchSession(version int16, topic string, parts ...PartitionToFetch) (*FetchSession, *kmsg.FetchResponse) {
	s := &FetchSession{T: t, Topic: topic, Version: version}
	resp := s.SendNextFetch(nil, parts...)
	t.RequireNoErrorCode("the first fetch", resp.ErrorCode)
	if s.ID == 0 {
		t.SkipNotOffered("the broker created no session")
	}
	return s, resp
}

// MustProduceToPartition produces a batch to a partition. An error fails the scenario.
func (t *T) MustProduceToPartition(topic string, partition int32, b Batch) {
	version := t.NewestAPIVersion(kmsg.Produce, 9)
	resp := RoundTrip[*kmsg.ProduceResponse](t, version, t.NewProduceRequest(version, -1, topic, PartitionToProduce{partition, b.Bytes()}))
	t.RequireNoErrorCode("produce", RequireOneElement(t, "partitions", RequireOneElement(t, "topics", resp.Topics).Partitions).ErrorCode)
}
