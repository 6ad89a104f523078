package api

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
)

// This file writes the audit entries of requests, and serves the log. auditchanges.go says what each request changes.
//
// The node that executes a request writes its entries. So the active controller writes those of a forwarded request,
// and misses none if a response is lost. The broker writes them only for a controller that has no audit log.

// AuditLog is the audit log of a node. audit.Log has the details.
type AuditLog interface {
	Record(...auditlog.Entry)
	// Read returns the entries of this node, and those of the voters if the query asks for them.
	Read(context.Context, auditlog.Query) auditlog.Reply
	Accept(context.Context, auditlog.Copy) (auditlog.Positions, error)
}

// serveAuditFields answers the tagged fields of DescribeCluster that concern the audit log. It reports whether the
// request had one.
func (e *HandlerEnv) serveAuditFields(ctx context.Context, c *rpc.Conn, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) bool {
	if e.Audit == nil {
		return false
	}
	if q, ok := auditlog.Ask.Get(&req.UnknownTags); ok {
		reply := auditlog.Reply{IsDenied: true}
		if c.Controller && e.hasClusterActionPermission(c) || e.mayAccessCluster(c, kmsg.ACLOperationAlter) {
			reply = e.Audit.Read(ctx, q)
		}
		auditlog.Answer.Put(&resp.UnknownTags, reply)
		return true
	}
	copied, ok := auditlog.Send.Get(&req.UnknownTags)
	if ok && c.Controller && e.mayAccessCluster(c, kmsg.ACLOperationClusterAction) {
		if positions, err := e.Audit.Accept(ctx, copied); err == nil { // Without the field, the sender tries again later.
			auditlog.Stored.Put(&resp.UnknownTags, positions)
		}
	}
	return ok
}

// auditedRequest collects the audit entries of one request. A nil *auditedRequest writes nothing.
type auditedRequest struct {
	env    *HandlerEnv
	call   *rpc.Request
	req    kmsg.Request
	before *controller.Image
	// offsets has the log start offsets or the group's offsets before the request, if it changes them.
	offsets map[topicPartition]int64

	failure error // Why the response may be incomplete.
	codes   map[resultKey]int16
	entries []*auditlog.Entry
	byName  map[[3]string]*auditlog.Entry
}

// beginAudit is called before a request is executed. It returns nil if the request changes nothing, or is the
// routine work of a node or a consumer.
func (e *HandlerEnv) beginAudit(ctx context.Context, call *rpc.Request, req kmsg.Request) *auditedRequest {
	if e.Audit == nil || e.isOwn || !e.isAdministrative(call, req) {
		return nil
	}
	a := &auditedRequest{env: e, call: call, req: req, before: e.Image()}
	a.readOffsets(ctx)
	return a
}

// beginHandlerAudit is beginAudit for a request that is about to reach its handler. It returns nil for the requests that
// handlers pass to the controller, because callController audits the part that the client is authorized for.
func (e *HandlerEnv) beginHandlerAudit(ctx context.Context, call *rpc.Request, req kmsg.Request) *auditedRequest {
	isForQuorum := call.Key == int16(kmsg.AddRaftVoter) || call.Key == int16(kmsg.RemoveRaftVoter)
	if controllerRoutes[call.Key].forwarded && !isForQuorum {
		return nil
	}
	return e.beginAudit(ctx, call, req)
}

// auditForwarded writes the entries of a forwarded request, if the controller has not. before is the image from before
// the request.
func (e *HandlerEnv) auditForwarded(ctx context.Context, call *rpc.Request, before *controller.Image, envelope *kmsg.EnvelopeResponse, answer rpc.Response) {
	if isRecorded, _ := auditlog.Recorded.Get(&envelope.UnknownTags); isRecorded || e.Audit == nil {
		return
	}
	req, err := decodeRequest(&rpc.Request{Key: call.Key, Version: call.Version, Body: call.Body})
	if err != nil {
		return // The controller has rejected it, too.
	}
	if a := e.beginAudit(ctx, call, req); a != nil {
		a.before = before
		a.finish(decodeForwardedResponse(call, answer))
	}
}

// finish writes the entries, and waits a moment for the disk. resp may be nil if err is not.
func (a *auditedRequest) finish(resp kmsg.Response, err error) {
	if a == nil || a.before == nil {
		return
	}
	if resp == nil || reflect.ValueOf(resp).IsNil() {
		resp = a.req.ResponseKind()
	}
	a.failure, a.codes, a.byName = err, map[resultKey]int16{}, map[[3]string]*auditlog.Entry{}
	a.collectCodes(reflect.ValueOf(resp).Elem(), resultKey{})
	a.describe(resp)
	entries := make([]auditlog.Entry, len(a.entries))
	for i, e := range a.entries {
		entries[i] = *e
	}
	if len(entries) > 0 {
		a.env.Audit.Record(entries...)
	}
}

// auditDenial records that the ACLs have denied an operation.
func (e *HandlerEnv) auditDenial(c *rpc.Conn, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) {
	if e.Audit != nil {
		e.Audit.Record(auditlog.Entry{Principal: c.Principal, Address: c.Host(), Client: c.ClientID}.AsDenial(op, kind, name))
	}
}

// resultKey names what an error code of a response is about. The zero value stands for the whole request.
type resultKey struct {
	name      string
	partition int32
	// No value can stand for an absent field, because a client can send an empty name and a negative partition.
	hasName, hasPartition bool
}

// wholeResource is the partition to pass to outcomeOf for a change that is not about a partition.
const wholeResource = -1

// collectCodes fills a.codes from a part of a response. A request may name something twice, and then a success counts.
func (a *auditedRequest) collectCodes(part reflect.Value, key resultKey) {
	for _, name := range []string{"Topic", "Group", "User", "Feature", "MemberID"} {
		if f := reflect.Indirect(part.FieldByName(name)); f.Kind() == reflect.String {
			key.name, key.hasName = f.String(), true
		}
	}
	if f := part.FieldByName("TopicID"); f.IsValid() && key.name == "" {
		key.name, key.hasName = a.topicName("", f.Interface().([16]byte)), true
	}
	if f := part.FieldByName("ResourceType"); f.IsValid() && f.Type() == reflect.TypeFor[kmsg.ConfigResourceType]() {
		key.name = configResultName(configResource{kmsg.ConfigResourceType(f.Int()), part.FieldByName("ResourceName").String()})
		key.hasName = true
	}
	if f := part.FieldByName("Partition"); f.IsValid() {
		key.partition, key.hasPartition = int32(f.Int()), true
	}
	isWhole := part.FieldByName("Version").IsValid()
	if f := part.FieldByName("ErrorCode"); f.IsValid() && (isWhole || key.hasName) {
		if code, again := a.codes[key]; !again || code != 0 {
			a.codes[key] = int16(f.Int())
		}
	}
	for _, f := range part.Fields() {
		if f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct {
			for _, item := range f.Seq2() {
				a.collectCodes(item, key)
			}
		}
	}
}

func configResultName(r configResource) string { return strconv.Itoa(int(r.kind)) + " " + r.name }

// topicName returns the name of a topic that a request gives by its name or by its id. It is empty for an unknown id.
func (a *auditedRequest) topicName(name string, id [16]byte) string {
	if t, ok := a.before.TopicByID(id); ok && name == "" {
		return t.Name
	}
	return name
}

// outcome is what has become of one change of a request. It is nil after a success.
type outcome error

// outcomeOf returns the outcome for a partition, for wholeResource, or for the whole request if the name is empty.
func (a *auditedRequest) outcomeOf(name string, partition int32) outcome {
	for _, key := range []resultKey{{}, {name: name, hasName: true}, {name, partition, true, true}} {
		if err := kerr.ErrorForCode(a.codes[key]); err != nil {
			return err
		}
	}
	if a.failure != nil {
		return kerr.RequestTimedOut // The client has left, or the controller has not responded.
	}
	return nil
}

// uncertainErrors are the errors after which a change may have happened all the same.
var uncertainErrors = []error{
	kerr.RequestTimedOut, kerr.UnknownServerError, kerr.NotController, kerr.NotCoordinator, kerr.CoordinatorNotAvailable,
	kerr.NotLeaderForPartition, kerr.KafkaStorageError,
}

// entry returns the entry of the request for a resource, to which the caller adds values. If the change was rejected,
// it returns an entry that is never written.
func (a *auditedRequest) entry(result outcome, kind auditlog.Kind, resourceType, name, topic string) *auditlog.Entry {
	if result != nil && !slices.Contains(uncertainErrors, error(result)) {
		return new(auditlog.Entry)
	}
	key := [3]string{resourceType, name, topic}
	e := a.byName[key]
	if e == nil {
		e = &auditlog.Entry{
			Kind: kind, Action: kmsg.NameForKey(a.req.Key()), Type: resourceType, Name: name, Topic: topic,
			Principal: a.call.Conn.Principal, Address: a.call.Conn.Host(), Client: a.call.ClientIDOrEmpty(),
		}
		a.byName[key], a.entries = e, append(a.entries, e)
	}
	if known, ok := errors.AsType[*kerr.Error](result); ok {
		e.Note = auditlog.UnknownOutcome + known.Message
	}
	return e
}
