package api

import (
	"cmp"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// This file is where the handlers meet the recorder. serializeResponse finds the outcome of most requests in their
// responses. Produce, Fetch and ShareFetch encode their responses themselves, so they use the functions here.

// These errors explain codes of Produce that have several causes.
var (
	errNoSuchPartition = errors.New("the topic has no partition with this number")
	errInternalTopic   = errors.New("only the brokers may write to this internal topic")
)

// addToOutcome tells the recorder what has happened to a batch of the given size. cause may be nil.
func (p *produceOperation) addToOutcome(topic string, part *producePartitionResult, bytes int, cause error) {
	r := recorder.Result{Topic: topic, Partition: part.index, HasPartition: true, Bytes: int64(bytes), Code: part.code, Err: cause}
	if cause == nil && part.message != nil {
		r.Message = *part.message
	}
	if p.q.txnID != nil {
		r.TransactionalID = *p.q.txnID
	}
	if p.q.acks == 0 {
		r.Detail = activity.NoAcks
	}
	p.outcome = p.outcome.Add(r)
}

func (r *partitionFetchState) recordedResult() recorder.Result {
	return recorder.Result{
		Topic: r.out.topic.name, TopicID: r.out.topic.id, Partition: r.out.index, HasPartition: true,
		Bytes: int64(r.out.recordsSize()), Code: r.out.code, Err: r.cause,
	}
}

// outcomeOf returns the outcome of a ShareFetch request with the given results.
func (c *shareFetchOperation) outcomeOf(topics [][]*sharePartitionResult) (outcome recorder.Outcome) {
	for _, results := range topics {
		for _, r := range results {
			if err := cmp.Or(r.Err, r.ackErr); err != nil || c.call.Notes().IsTraced() {
				outcome = outcome.Add(recorder.Result{
					TopicID: r.TopicID, Partition: r.Partition, HasPartition: true, Bytes: int64(r.Records.Len()), Code: errorCodeOf(err), Err: err,
				})
			}
		}
	}
	return outcome
}

// Upper estimates of the memory for one client and one event of a report, with their JSON.
const reportedClientBytes, reportedEventBytes = 2 << 10, 2 << 10

// serveActivity answers the query of package activity, if the request has one.
func (e *HandlerEnv) serveActivity(call *rpc.Request, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) error {
	q, isAsked := activity.Ask.Get(&req.UnknownTags)
	if !isAsked || e.Recorder == nil {
		return nil
	}
	var report activity.Report
	switch {
	case q != activity.Query{Group: q.Group} && !e.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationDescribe):
		report.ErrorCode, report.Refusal = kerr.ClusterAuthorizationFailed.Code, "the ACLs do not allow DESCRIBE on the cluster"
	case q.Group != nil && !e.isAuthorizedNoAudit(call.Conn, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, *q.Group):
		report.ErrorCode, report.Refusal = kerr.GroupAuthorizationFailed.Code, "the ACLs do not allow DESCRIBE on the group"
	default:
		report = e.Recorder.Report(q)
		report.Events = slices.DeleteFunc(report.Events, func(event activity.Event) bool { return !e.mayDescribeEvent(call.Conn, &event) })
	}
	if err := call.Charge(int64(len(report.Clients)*reportedClientBytes + len(report.Events)*reportedEventBytes)); err != nil {
		return err
	}
	activity.Answer.Put(&resp.UnknownTags, report)
	return nil
}

// mayDescribeEvent reports whether the client may describe every resource that an event names.
func (e *HandlerEnv) mayDescribeEvent(conn *rpc.Conn, event *activity.Event) bool {
	may := func(kind kmsg.ACLResourceType, name string) bool {
		return name == "" || e.isAuthorizedNoAudit(conn, kmsg.ACLOperationDescribe, kind, name)
	}
	return may(kmsg.ACLResourceTypeTopic, event.Topic) && may(kmsg.ACLResourceTypeGroup, event.Group) &&
		may(kmsg.ACLResourceTypeTransactionalId, event.TransactionalID)
}
