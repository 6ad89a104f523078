package testcluster

import (
	"context"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// topicFilter finds a topic in requests of any API. It uses reflection, and relies on kmsg using the
// same field names, such as Topic and TopicID, in all APIs.
type topicFilter struct {
	name string
	id   [16]byte // Zero if the topic does not exist.
}

func (r Rule) resolveTopicFilter(ctx context.Context) topicFilter {
	t, _ := r.c.readTopicMetadata(ctx, r.topic) // A request can name a topic that does not exist.
	return topicFilter{r.topic, t.TopicID}
}

// matchesMessage reports whether a request or a part of it names the topic.
func (f topicFilter) matchesMessage(message reflect.Value) bool {
	for info, field := range message.Fields() {
		found := false
		switch value := field.Interface().(type) {
		case string:
			found = info.Name == "Topic" && value == f.name
		case *string:
			found = info.Name == "Topic" && value != nil && *value == f.name
		case [16]byte:
			found = info.Name == "TopicID" && value == f.id && value != [16]byte{}
		case []string:
			found = (info.Name == "TopicNames" || info.Name == "SubscribedTopicNames") && slices.Contains(value, f.name)
		default:
			for i := 0; isStructList(field) && i < field.Len() && !found; i++ {
				found = f.matchesMessage(field.Index(i))
			}
		}
		if found {
			return true
		}
	}
	return false
}

func isStructList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

// respondWithTopicError answers with an error code for the filter's topic, and lets the broker process the
// other topics. If the request has no top-level list of topics, the whole request fails.
func (f topicFilter) respondWithTopicError(ctx context.Context, r *Request, code int16) (kmsg.Response, error) {
	topicsOf := func(message any) reflect.Value { return reflect.ValueOf(message).Elem().FieldByName("Topics") }
	topics := topicsOf(r.Body)
	if !isStructList(topics) || topics.Len() == 0 || !isStructList(topicsOf(r.Body.ResponseKind())) {
		return buildErrorResponse(r.Body, code), nil
	}
	failing, others := reflect.MakeSlice(topics.Type(), 0, 0), reflect.MakeSlice(topics.Type(), 0, 0)
	for _, t := range topics.Seq2() {
		if f.matchesMessage(t) {
			failing = reflect.Append(failing, t)
		} else {
			others = reflect.Append(others, t)
		}
	}
	topics.Set(failing)
	failure := buildErrorResponse(r.Body, code)
	topics.Set(others)
	resp, err := r.Serve(ctx)
	if err != nil || resp == nil {
		return failure, err
	}
	topicsOf(resp).Set(reflect.AppendSlice(topicsOf(resp), topicsOf(failure)))
	return resp, nil
}

// disableFetchSession disables fetch sessions (KIP-227) while a test hook filters Fetch requests by
// topic. The filter would miss incremental fetches, because they omit most topics. For an
// incremental fetch it returns an error response, which makes the client send a full request.
func (x *interceptedCall) disableFetchSession() kmsg.Response {
	fetch, ok := x.req.Body.(*kmsg.FetchRequest)
	if !ok || !slices.ContainsFunc(x.list, func(h *Hook) bool { return h.rule.topic != "" && h.matchesClientAndNode(&x.req) }) {
		return nil
	}
	if fetch.SessionEpoch > 0 {
		return &kmsg.FetchResponse{ErrorCode: kerr.InvalidFetchSessionEpoch.Code}
	}
	fetch.SessionEpoch = -1
	x.reencodeRequest()
	return nil
}
