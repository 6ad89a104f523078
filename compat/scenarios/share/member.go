package share

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// The types of acknowledgements.
const (
	gap int8 = iota
	accept
	release
	reject
	renew
)

// finalEpoch is the session epoch that closes a share session.
const finalEpoch = -1

type (
	acknowledgement  = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch
	acquiredRange    = kmsg.ShareFetchResponseTopicPartitionAcquiredRecord
	fetchedPartition = kmsg.ShareFetchResponseTopicPartition
	fetchOption      = func(*kmsg.ShareFetchRequest)
)

// newAcknowledgement returns an acknowledgement for the offsets first to last. Pass either one
// acknowledge type for the whole range, or one type for each offset.
func newAcknowledgement(first, last int64, types ...int8) acknowledgement {
	return acknowledgement{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// member is a consumer in a share group. Each member uses a separate connection for its share
// session.
type member struct {
	*groupFixture
	id           string
	epoch        int32
	conn         *scenario.Conn
	version      int16 // The API version of ShareFetch and ShareAcknowledge.
	sessionEpoch int32 // The share session epoch for the next request.
}

// newMember returns a consumer that has not joined the group. It can still fetch, because
// partition leaders do not check membership.
func (q *groupFixture) newMember() *member {
	var id [16]byte
	_, _ = rand.Read(id[:]) // It never fails.
	return &member{groupFixture: q, id: base64.RawURLEncoding.EncodeToString(id[:]), conn: q.t.Dial(), version: 2}
}

// joinNewMember adds a member to the group, and waits until it has an assignment. By that time, the broker
// has initialized the share state of the assigned partitions.
func (q *groupFixture) joinNewMember() *member {
	m := q.newMember()
	q.t.Cleanup(m.leave)
	q.t.WaitUntil("an assignment", func() bool {
		resp := m.heartbeat()
		q.t.RequireNoErrorCode("ShareGroupHeartbeat", resp.ErrorCode)
		return resp.Assignment != nil && len(resp.Assignment.TopicPartitions) > 0
	})
	return m
}

func (m *member) heartbeat() *kmsg.ShareGroupHeartbeatResponse {
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: m.id, MemberEpoch: m.epoch}
	if m.epoch == 0 {
		req.SubscribedTopicNames = []string{m.topic}
	}
	resp := scenario.RetryWhileCoordinatorBusy(m.t, 1, req, func(r *kmsg.ShareGroupHeartbeatResponse) []int16 { return []int16{r.ErrorCode} })
	if resp.ErrorCode == 0 {
		m.epoch = resp.MemberEpoch
	}
	return resp
}

// leave leaves the group, if the member is still in it.
func (m *member) leave() {
	m.epoch = -1
	m.heartbeat()
}

// newFetchRequest returns a ShareFetch request for all partitions of the topic. The request has a
// short maximum wait.
func (m *member) newFetchRequest(options ...fetchOption) *kmsg.ShareFetchRequest {
	topic := kmsg.ShareFetchRequestTopic{TopicID: m.t.TopicID(m.topic)}
	for p := range m.partitions {
		topic.Partitions = append(topic.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p})
	}
	req := &kmsg.ShareFetchRequest{
		GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.sessionEpoch, Topics: []kmsg.ShareFetchRequestTopic{topic},
		MaxWaitMillis: 30, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 500, BatchSize: 500,
	}
	for _, option := range options {
		option(req)
	}
	return req
}

func withMaxRecords(count int32) fetchOption {
	return func(r *kmsg.ShareFetchRequest) { r.MaxRecords = count }
}

// withRecordLimit selects the acquire mode in which MaxRecords is a strict limit.
func withRecordLimit(count int32) fetchOption {
	return func(r *kmsg.ShareFetchRequest) { r.MaxRecords, r.ShareAcquireMode = count, 1 }
}

func withSessionEpoch(epoch int32) fetchOption {
	return func(r *kmsg.ShareFetchRequest) { r.ShareSessionEpoch = epoch }
}

func withAcknowledgement(a acknowledgement) fetchOption {
	return func(r *kmsg.ShareFetchRequest) {
		p := &r.Topics[0].Partitions[0]
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(a))
	}
}

func withoutTopics(r *kmsg.ShareFetchRequest) { r.Topics = nil }

// tryFetch sends one ShareFetch request. The response may have an error.
func (m *member) tryFetch(options ...fetchOption) *kmsg.ShareFetchResponse {
	req := m.newFetchRequest(options...)
	resp := scenario.RoundTripOnConn[*kmsg.ShareFetchResponse](m.t, m.conn, m.version, req)
	if resp.ErrorCode == 0 {
		m.sessionEpoch = req.ShareSessionEpoch + 1
	}
	return resp
}

// fetch sends one ShareFetch request and returns the partitions of the response.
func (m *member) fetch(options ...fetchOption) []fetchedPartition {
	return m.partitionsFromResponse(m.tryFetch(options...))
}

func (m *member) partitionsFromResponse(resp *kmsg.ShareFetchResponse) (all []fetchedPartition) {
	m.t.RequireNoErrorCode("ShareFetch", resp.ErrorCode)
	for _, topic := range resp.Topics {
		all = append(all, topic.Partitions...)
	}
	return all
}

// fetchOnePartition sends one ShareFetch request and returns the only partition of the response. Any
// other number of partitions fails the scenario.
func (m *member) fetchOnePartition(options ...fetchOption) fetchedPartition {
	return scenario.RequireOneElement(m.t, "partitions", m.fetch(options...))
}

// fetchUntilAcquired repeats ShareFetch until the member acquires records, and returns the first
// partition that has some. It must retry because a leader that is still loading a partition's share
// state may return no records or a retriable error.
func (m *member) fetchUntilAcquired(options ...fetchOption) (found fetchedPartition) {
	m.t.WaitUntil("acquired records", func() bool {
		for _, found = range m.fetch(options...) {
			if !kerr.IsRetriable(kerr.ErrorForCode(found.ErrorCode)) {
				m.t.RequireNoErrorCode("the partition of ShareFetch", found.ErrorCode)
			}
			if len(found.AcquiredRecords) > 0 {
				return true
			}
		}
		return false
	})
	return found
}

// requireAcquiredRanges fetches until the member acquires records, and checks that their offsets and
// delivery counts match want. See formatAcquiredRanges for the format of want.
func (m *member) requireAcquiredRanges(want string, options ...fetchOption) fetchedPartition {
	p := m.fetchUntilAcquired(options...)
	scenario.RequireEqual(m.t, "acquired records", formatAcquiredRanges(p.AcquiredRecords), want)
	return p
}

// acquireUpToOffset fetches until the member has acquired the given offset, and returns the records of
// all these fetches.
func (m *member) acquireUpToOffset(offset int64) (sum fetchedPartition) {
	for !containsOffset(sum.AcquiredRecords, offset) {
		p := m.fetchUntilAcquired()
		sum.AcquiredRecords, sum.Records = append(sum.AcquiredRecords, p.AcquiredRecords...), append(sum.Records, p.Records...)
	}
	return sum
}

func (m *member) requireNothingToAcquire(options ...fetchOption) {
	for _, p := range m.fetch(options...) {
		m.t.RequireNoErrorCode("the partition of ShareFetch", p.ErrorCode)
		scenario.RequireEqual(m.t, "acquired records", formatAcquiredRanges(p.AcquiredRecords), "")
	}
}

func containsOffset(ranges []acquiredRange, offset int64) bool {
	return slices.ContainsFunc(ranges, func(r acquiredRange) bool { return r.FirstOffset <= offset && offset <= r.LastOffset })
}

// formatAcquiredRanges formats each range as FIRST-LAST#DELIVERY_COUNT, for example "0-2#1 5#2". It
// merges adjacent ranges that have the same delivery count, because brokers may split the same
// offsets into ranges in different ways.
func formatAcquiredRanges(ranges []acquiredRange) string {
	var words []string
	for i := 0; i < len(ranges); i++ {
		r := ranges[i]
		for ; i+1 < len(ranges) && ranges[i+1].FirstOffset == r.LastOffset+1 && ranges[i+1].DeliveryCount == r.DeliveryCount; i++ {
			r.LastOffset = ranges[i+1].LastOffset
		}
		if r.FirstOffset == r.LastOffset {
			words = append(words, fmt.Sprintf("%d#%d", r.FirstOffset, r.DeliveryCount))
		} else {
			words = append(words, fmt.Sprintf("%d-%d#%d", r.FirstOffset, r.LastOffset, r.DeliveryCount))
		}
	}
	return strings.Join(words, " ")
}

// newAcknowledgeRequest returns a request for partition 0.
func (m *member) newAcknowledgeRequest(batches ...acknowledgement) *kmsg.ShareAcknowledgeRequest {
	return &kmsg.ShareAcknowledgeRequest{
		GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.sessionEpoch,
		IsRenewAck: slices.ContainsFunc(batches, func(a acknowledgement) bool { return slices.Contains(a.AcknowledgeTypes, renew) }),
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID: m.t.TopicID(m.topic), Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: batches}},
		}},
	}
}

func (m *member) tryAcknowledge(req *kmsg.ShareAcknowledgeRequest) *kmsg.ShareAcknowledgeResponse {
	resp := scenario.RoundTripOnConn[*kmsg.ShareAcknowledgeResponse](m.t, m.conn, m.version, req)
	if resp.ErrorCode == 0 {
		m.sessionEpoch = req.ShareSessionEpoch + 1
	}
	return resp
}

// sendAcknowledgeRequest sends the request and returns the error code of its only partition.
func (m *member) sendAcknowledgeRequest(req *kmsg.ShareAcknowledgeRequest) int16 {
	resp := m.tryAcknowledge(req)
	m.t.RequireNoErrorCode("ShareAcknowledge", resp.ErrorCode)
	return scenario.RequireOneElement(m.t, "partitions", scenario.RequireOneElement(m.t, "topics", resp.Topics).Partitions).ErrorCode
}

func (m *member) acknowledge(batches ...acknowledgement) { m.requireAcknowledgeError(nil, batches...) }

func (m *member) requireAcknowledgeError(want *kerr.Error, batches ...acknowledgement) {
	m.t.RequireErrorCode("acknowledge "+scenario.FormatValue(batches), m.sendAcknowledgeRequest(m.newAcknowledgeRequest(batches...)), want)
}

// newMemberWithAcquiredRecords creates a topic and a share group with one member, and returns that member.
// The member has already acquired one batch with the given number of records.
func newMemberWithAcquiredRecords(t *scenario.T, count int, groupSettings ...string) *member {
	m := newGroupFixture(t, 1, groupSettings...).produce(count).joinNewMember()
	m.requireAcquiredRanges(formatAcquiredRanges([]acquiredRange{{LastOffset: int64(count) - 1, DeliveryCount: 1}}))
	return m
}
