package testcluster

import (
	"context"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file finds a topic, a partition or a group in the messages of any API. It uses reflection, and relies on kmsg
// using the same field names, such as Topic and TopicID, in all APIs.

// hasPart reports whether accept is true for a message, or for a struct in one of its lists at any depth.
func hasPart(message reflect.Value, accept func(reflect.Value) bool) bool {
	if accept(message) {
		return true
	}
	for _, field := range message.Fields() {
		for i := 0; isStructList(field) && i < field.Len(); i++ {
			if hasPart(field.Index(i), accept) {
				return true
			}
		}
	}
	return false
}

func isStructList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

// hasValue reports whether one of the named fields of a struct is the value, points to it, or lists it.
func hasValue[T comparable](part reflect.Value, want T, fields ...string) bool {
	return slices.ContainsFunc(fields, func(name string) bool {
		field := part.FieldByName(name)
		if !field.IsValid() {
			return false
		}
		switch value := field.Interface().(type) {
		case *T:
			return value != nil && *value == want
		case []T:
			return slices.Contains(value, want)
		case T:
			return value == want
		}
		return false
	})
}

// namesGroup reports whether a request names a group.
func namesGroup(req kmsg.Request, group string) bool {
	if find, ok := req.(*kmsg.FindCoordinatorRequest); ok {
		return find.CoordinatorType == 0 && (find.CoordinatorKey == group || slices.Contains(find.CoordinatorKeys, group))
	}
	return hasPart(reflect.ValueOf(req).Elem(), func(part reflect.Value) bool {
		return hasValue(part, group, "Group", "GroupID", "Groups", "GroupIDs")
	})
}

// topicFilter selects a topic, or one partition of it.
type topicFilter struct {
	name      string
	id        [16]byte // Zero if the topic does not exist.
	partition *int32   // Nil selects the whole topic.
}

func (r Rule) resolveTopicFilter(ctx context.Context) topicFilter {
	t, _ := r.c.readTopicMetadata(ctx, r.topic) // A request can name a topic that does not exist.
	return topicFilter{r.topic, t.TopicID, r.partition}
}

// selects reports whether a struct is about the filter's topic, and lists the filter's partition.
func (f topicFilter) selects(part reflect.Value) bool {
	return f.isTopic(part) && (f.partition == nil || hasPart(part, f.isPartition))
}

func (f topicFilter) isTopic(part reflect.Value) bool {
	return hasValue(part, f.name, "Topic", "TopicNames", "SubscribedTopicNames") || f.id != [16]byte{} && hasValue(part, f.id, "TopicID")
}

func (f topicFilter) isPartition(part reflect.Value) bool {
	return hasValue(part, *f.partition, "Partition", "Partitions")
}

func topicsOf(message any) reflect.Value {
	return reflect.ValueOf(message).Elem().FieldByName("Topics")
}

// canSplit reports whether a request and its response have a top-level list of topics, so that some of them can fail.
func canSplit(req kmsg.Request) bool {
	return isStructList(topicsOf(req)) && topicsOf(req).Len() > 0 && isStructList(topicsOf(req.ResponseKind()))
}

// split divides the topics of a request or of a response into what the filter selects and the rest. If the filter has a
// partition, its topic can be in both results.
func (f topicFilter) split(topics reflect.Value) (selected, rest reflect.Value) {
	selected, rest = splitList(topics, f.selects)
	for i := 0; f.partition != nil && i < selected.Len(); i++ {
		topic := selected.Index(i)
		partitions := topic.FieldByName("Partitions")
		if !isStructList(partitions) {
			continue
		}
		chosen, others := splitList(partitions, f.isPartition)
		if others.Len() > 0 {
			partitions.Set(others)
			rest = reflect.Append(rest, topic) // This copies the struct.
		}
		partitions.Set(chosen)
	}
	return selected, rest
}

func splitList(list reflect.Value, accept func(reflect.Value) bool) (accepted, rest reflect.Value) {
	accepted, rest = reflect.MakeSlice(list.Type(), 0, 0), reflect.MakeSlice(list.Type(), 0, 0)
	for _, item := range list.Seq2() {
		if accept(item) {
			accepted = reflect.Append(accepted, item)
		} else {
			rest = reflect.Append(rest, item)
		}
	}
	return accepted, rest
}

// failSelected answers with an error code for what the filter selects, and lets the broker answer for the other topics
// and partitions. With processAll, the broker also processes the selected part, and only its answer is replaced.
func (f topicFilter) failSelected(ctx context.Context, r *Request, code int16, processAll bool) (kmsg.Response, error) {
	topics := topicsOf(r.Body)
	all := reflect.ValueOf(topics.Interface())
	selected, rest := f.split(all)
	topics.Set(selected)
	failure := buildErrorResponse(r.Body, code)
	if topics.Set(rest); processAll {
		topics.Set(all)
	}
	resp, err := r.Serve(ctx)
	if err != nil || resp == nil {
		return failure, err
	}
	_, answered := f.split(topicsOf(resp))
	for _, failed := range topicsOf(failure).Seq2() {
		answered = f.addFailure(answered, failed)
	}
	topicsOf(resp).Set(answered)
	return resp, nil
}

// addFailure adds a failed topic to the topics of a response. Clients expect each topic only once, so if the response
// has other partitions of the topic, the failed partition joins them.
func (f topicFilter) addFailure(topics, failed reflect.Value) reflect.Value {
	for _, topic := range topics.Seq2() {
		if partitions := topic.FieldByName("Partitions"); f.isTopic(topic) && isStructList(partitions) {
			partitions.Set(reflect.AppendSlice(partitions, failed.FieldByName("Partitions")))
			return topics
		}
	}
	return reflect.Append(topics, failed)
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
