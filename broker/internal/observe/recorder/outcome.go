package recorder

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// maxResults limits an Outcome, because one request can name a hundred thousand topics.
const maxResults = 16

// Outcome lists what a request did to each topic or group. It is nil for a request that has no error and is not traced.
type Outcome []Result

// Result is what a request did to one topic, group or transactional id, or to the request as a whole.
type Result struct {
	Topic                  string
	TopicID                kafkaid.ID // It stands for Topic if that is empty.
	Partition              int32
	HasPartition           bool
	Group, TransactionalID string
	Detail                 string // See activity.Event.
	Bytes                  int64
	withRecords            activity.PartitionSet // The partitions that Bytes counts. Outcome.Add sets it.

	Code int16
	// Message or Err explains the code. Neither may contain records or secrets.
	Message string
	Err     error
	// IsClosed means that the broker has closed the connection instead of sending a code.
	IsClosed   bool
	IsInjected bool
}

func (r *Result) hasFailed() bool { return r.Code != 0 || r.IsClosed }

// HasSameSubject reports whether two results are about the same topic, group and transactional id.
func (r *Result) HasSameSubject(other Result) bool {
	return r.Topic == other.Topic && (r.Topic != "" || r.TopicID == other.TopicID) &&
		r.Group == other.Group && r.TransactionalID == other.TransactionalID
}

// Add returns the outcome with one more result. The partitions of a topic share one result for each error, which
// keeps the first partition and its reason. An error replaces the success of the same topic. If the outcome is
// full, an error replaces the success of another topic.
func (o Outcome) Add(r Result) Outcome {
	if r.HasPartition && r.Bytes > 0 {
		r.withRecords = r.withRecords.With(r.Partition)
	}
	for i := range o {
		switch old := &o[i]; {
		case !old.HasSameSubject(r):
		case old.Code == r.Code || !r.hasFailed():
			old.Bytes, old.withRecords = old.Bytes+r.Bytes, old.withRecords|r.withRecords
			return o
		case !old.hasFailed():
			r.Bytes, r.withRecords = old.Bytes+r.Bytes, old.withRecords|r.withRecords
			*old = r
			return o
		}
	}
	if len(o) < maxResults {
		return append(o, r)
	}
	if i := slices.IndexFunc(o, func(old Result) bool { return !old.hasFailed() }); i >= 0 && r.hasFailed() {
		o[i] = r
	}
	return o
}

// withSubject returns the results, completed with the names of their topics and with what only the request knows.
// It returns at least one result.
func (o Outcome) withSubject(s subject, topicName func(kafkaid.ID) string) Outcome {
	var all Outcome
	for _, r := range o {
		if r.Topic == "" && r.TopicID != (kafkaid.ID{}) {
			r.Topic = topicName(r.TopicID)
		}
		all = append(all, r)
	}
	// An error of the whole request applies to each of its topics.
	var whole Result
	if len(all) == 1 && all[0].HasSameSubject(whole) {
		whole, all = all[0], nil
	}
	for _, topic := range s.topics {
		if !slices.ContainsFunc(all, func(r Result) bool { return r.Topic == topic }) {
			r := whole
			r.Topic = topic
			all = append(all, r)
		}
	}
	if len(all) == 0 {
		all = append(all, whole)
	}
	for i := range all {
		r := &all[i]
		r.Group, r.TransactionalID, r.Detail = cmp.Or(r.Group, s.group), cmp.Or(r.TransactionalID, s.transactionalID), cmp.Or(r.Detail, s.detail)
		if slices.Contains(s.createdTopics, r.Topic) {
			r.Code, r.Detail = 0, activity.AutoCreated // The client asks again, and then finds the topic.
		}
	}
	return all
}

// explainDenial names the missing permission in a result that has an authorization error. It also makes the resource
// the result's subject, so that only those who may describe the resource see the event.
func (r *Result) explainDenial(denials []denial) {
	var kind kmsg.ACLResourceType
	name := new("")
	switch r.Code {
	case kerr.TopicAuthorizationFailed.Code:
		kind, name = kmsg.ACLResourceTypeTopic, &r.Topic
	case kerr.GroupAuthorizationFailed.Code:
		kind, name = kmsg.ACLResourceTypeGroup, &r.Group
	case kerr.TransactionalIDAuthorizationFailed.Code:
		kind, name = kmsg.ACLResourceTypeTransactionalId, &r.TransactionalID
	case kerr.ClusterAuthorizationFailed.Code:
		kind = kmsg.ACLResourceTypeCluster
	default:
		return
	}
	for _, d := range denials {
		if d.kind == kind && (*name == "" || *name == d.name) {
			*name = d.name
			r.Message = fmt.Sprintf("the ACLs do not allow %v on the %s", d.operation, strings.ReplaceAll(strings.ToLower(kind.String()), "_", " "))
			return
		}
	}
}
