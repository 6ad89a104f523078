package recorder

import (
	"reflect"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// subject is what a request is about, as far as its response does not repeat it.
type subject struct {
	group, transactionalID string
	detail                 string // See activity.Event.
	// topics lists the topics that a traced request asks for or subscribes to.
	topics []string
	// createdTopics lists the topics that a Metadata request has created automatically.
	createdTopics []string
}

// subjectOf returns the subject of a request. It allocates only if isTraced is true.
func subjectOf(req kmsg.Request, isTraced bool) (s subject) {
	switch req := req.(type) {
	case *kmsg.HeartbeatRequest:
		s.group = req.Group
	case *kmsg.JoinGroupRequest:
		s.group = req.Group
	case *kmsg.SyncGroupRequest:
		s.group = req.Group
	case *kmsg.LeaveGroupRequest:
		s.group = req.Group
	case *kmsg.OffsetCommitRequest:
		s.group = req.Group
	case *kmsg.OffsetFetchRequest:
		s.group = req.Group
	case *kmsg.OffsetDeleteRequest:
		s.group = req.Group
	case *kmsg.ConsumerGroupHeartbeatRequest:
		s.group = req.Group
	case *kmsg.StreamsGroupHeartbeatRequest:
		s.group = req.Group
	case *kmsg.StreamsGroupTopologyDescriptionUpdateRequest:
		s.group = req.Group
	case *kmsg.ShareGroupHeartbeatRequest:
		s.group = req.GroupID
	case *kmsg.AlterShareGroupOffsetsRequest:
		s.group = req.GroupID
	case *kmsg.DeleteShareGroupOffsetsRequest:
		s.group = req.GroupID
	case *kmsg.ShareFetchRequest:
		s.group = textOf(req.GroupID)
	case *kmsg.ShareAcknowledgeRequest:
		s.group = textOf(req.GroupID)
	case *kmsg.InitProducerIDRequest:
		s.transactionalID = textOf(req.TransactionalID)
	case *kmsg.AddPartitionsToTxnRequest:
		s.transactionalID = req.TransactionalID
	case *kmsg.AddOffsetsToTxnRequest:
		s.transactionalID, s.group = req.TransactionalID, req.Group
	case *kmsg.TxnOffsetCommitRequest:
		s.transactionalID, s.group = req.TransactionalID, req.Group
	case *kmsg.EndTxnRequest:
		s.transactionalID, s.detail = req.TransactionalID, "abort"
		if req.Commit {
			s.detail = "commit"
		}
	case *kmsg.FindCoordinatorRequest:
		key := req.CoordinatorKey
		if len(req.CoordinatorKeys) == 1 {
			key = req.CoordinatorKeys[0]
		}
		switch req.CoordinatorType {
		case 0:
			s.group = key
		case 1:
			s.transactionalID = key
		}
	}
	if isTraced {
		s.addTracedFields(req)
	}
	return s
}

// addTracedFields adds what is too costly to find for every request.
func (s *subject) addTracedFields(req kmsg.Request) {
	var topics []string
	switch req := req.(type) {
	case *kmsg.MetadataRequest:
		for _, t := range req.Topics {
			if t.Topic != nil {
				topics = append(topics, *t.Topic)
			}
		}
	case *kmsg.ConsumerGroupHeartbeatRequest:
		topics = req.SubscribedTopicNames
	case *kmsg.ShareGroupHeartbeatRequest:
		topics = req.SubscribedTopicNames
	case *kmsg.JoinGroupRequest:
		var subscription kmsg.ConsumerMemberMetadata
		// The size is limited, because the server has reserved no memory for decoding the subscription.
		if req.ProtocolType == "consumer" && len(req.Protocols) > 0 && len(req.Protocols[0].Metadata) <= 4096 &&
			subscription.ReadFrom(req.Protocols[0].Metadata) == nil {
			topics = subscription.Topics
		}
	case *kmsg.ListOffsetsRequest:
		if len(req.Topics) > 0 && len(req.Topics[0].Partitions) > 0 {
			s.detail = map[int64]string{-1: activity.Latest, -2: activity.Earliest}[req.Topics[0].Partitions[0].Timestamp]
		}
	}
	s.topics = append(s.topics, topics[:min(len(topics), maxResults)]...)
}

func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// OutcomeOf returns the errors of a response, also those of its topics and partitions. If the request is traced, it also
// returns a result for each topic and group without an error.
//
// It keeps an error message only if the message is about a topic, a group or a transactional id. Other messages may
// repeat a secret, such as the invalid value of a broker's setting.
func (n *Notes) OutcomeOf(resp kmsg.Response) Outcome {
	if n == nil {
		return nil
	}
	w := responseWalker{
		// A Metadata response may list every topic of the cluster. subject.topics has those that the client asked for.
		keepsSuccesses: n.isTraced && resp.Key() != int16(kmsg.Metadata),
		hasSubject:     n.subject.group != "" || n.subject.transactionalID != "",
	}
	w.walk(reflect.ValueOf(resp).Elem(), Result{})
	return w.outcome
}

// responseWalker reads any response of package kmsg, which gives equal fields the same name in all responses.
type responseWalker struct {
	keepsSuccesses bool
	hasSubject     bool // The request names a group or a transactional id.
	outcome        Outcome
}

// walk adds the results of one struct of a response, and of the lists in it. r has the names of the enclosing structs.
func (w *responseWalker) walk(entry reflect.Value, r Result) {
	fields := fieldsOf(entry.Type())
	var resourceType kmsg.ConfigResourceType
	var resourceName string
	for _, f := range fields.values {
		switch v := reflect.Indirect(entry.Field(f.index)); {
		case !v.IsValid():
		case f.name == "Topic":
			r.Topic = v.String()
		case f.name == "TopicID":
			r.TopicID = kafkaid.ID(v.Bytes())
		case f.name == "Partition":
			r.Partition, r.HasPartition = int32(v.Int()), true
		case f.name == "Group", f.name == "GroupID":
			r.Group = v.String()
		case f.name == "TransactionalID":
			r.TransactionalID = v.String()
		case f.name == "ResourceType":
			resourceType, _ = reflect.TypeAssert[kmsg.ConfigResourceType](v)
		case f.name == "ResourceName":
			resourceName = v.String()
		case f.name == "ErrorMessage":
			r.Message = v.String()
		case r.Code == 0:
			r.Code = int16(v.Int())
		}
	}
	switch resourceType {
	case kmsg.ConfigResourceTypeTopic:
		r.Topic = resourceName
	case kmsg.ConfigResourceTypeGroupConfig:
		r.Group = resourceName
	}
	isNamed := !r.HasSameSubject(Result{})
	if r.Code == 0 || !isNamed && !w.hasSubject {
		r.Message = ""
	}
	before := len(w.outcome)
	for _, i := range fields.lists {
		for list, j := entry.Field(i), 0; j < list.Len(); j++ {
			w.walk(list.Index(j), r) // An entry without a code of its own inherits the error.
		}
	}
	if len(w.outcome) == before && (r.Code != 0 || isNamed && w.keepsSuccesses) {
		w.outcome = w.outcome.Add(r)
	}
}

// responseFields lists the fields of a response struct that a responseWalker reads.
type responseFields struct {
	values []namedField
	lists  []int // The indexes of the slices of structs.
}

type namedField struct {
	name  string
	index int
}

// kindsOfFields has the kind that a field must have to mean what its name says.
var kindsOfFields = map[string]reflect.Kind{
	"Topic": reflect.String, "TopicID": reflect.Array, "Partition": reflect.Int32, "Group": reflect.String, "GroupID": reflect.String,
	"TransactionalID": reflect.String, "ResourceType": reflect.Int8, "ResourceName": reflect.String,
	"ErrorCode": reflect.Int16, "AcknowledgeErrorCode": reflect.Int16, "ErrorMessage": reflect.String,
}

// fieldsByType caches the results of fieldsOf.
var fieldsByType sync.Map

func fieldsOf(t reflect.Type) *responseFields {
	if known, ok := fieldsByType.Load(t); ok {
		return known.(*responseFields)
	}
	fields := new(responseFields)
	for i := range t.NumField() {
		name, typ := t.Field(i).Name, t.Field(i).Type
		if typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		if typ.Kind() == kindsOfFields[name] {
			fields.values = append(fields.values, namedField{name, i})
		} else if t.Field(i).Type.Kind() == reflect.Slice && typ.Elem().Kind() == reflect.Struct {
			fields.lists = append(fields.lists, i)
		}
	}
	fieldsByType.Store(t, fields)
	return fields
}
