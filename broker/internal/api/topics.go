package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// serveCreateTopics serves CreateTopics (19), versions 0 to 7. It responds when the topics are
// committed and this broker has applied them. Version 1 adds validate-only requests, version 5
// adds partitions and settings to the response, and version 7 adds topic ids.
func serveCreateTopics(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.CreateTopicsRequest) (*kmsg.CreateTopicsResponse, error) {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	every := env.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationCreate)
	times := make(map[string]int)
	for _, t := range req.Topics {
		times[t.Topic]++
	}
	body := *req
	body.Topics = nil
	var refused []kmsg.CreateTopicsResponseTopic // Unauthorized topics; Kafka lists them last.
	for _, t := range req.Topics {
		// Duplicate topics and the metadata topic need no authorization check, because the controller
		// always rejects them. So no entry of a duplicate may be taken out here: the other would pass unchecked.
		if every || times[t.Topic] > 1 || t.Topic == metadataTopic || env.mayAccessTopic(call.Conn, kmsg.ACLOperationCreate, t.Topic) {
			if refusal := env.checkNewTopic(call.Conn, t); refusal != nil && times[t.Topic] == 1 {
				rt := newCreateTopicErrorResult(t.Topic, refusal.Kerr)
				rt.ErrorMessage = &refusal.Message
				refused = append(refused, rt)
			} else {
				body.Topics = append(body.Topics, t)
			}
			continue
		}
		rt := newCreateTopicErrorResult(t.Topic, kerr.TopicAuthorizationFailed)
		rt.ErrorMessage = kmsg.StringPtr("Authorization failed.")
		refused = append(refused, rt)
	}
	out, err := env.callController(ctx, call, controller.ClientRequest{
		Body: &body, Describable: env.authorizedTopicFilter(call.Conn, kmsg.ACLOperationDescribeConfigs), AllowMutations: call.Meter.MutationChecker(req.Version >= 6),
	})
	if err != nil {
		for _, t := range body.Topics {
			resp.Topics = append(resp.Topics, newCreateTopicErrorResult(t.Topic, kerr.TypedErrorForCode(controllerErrorCode(err))))
		}
		resp.Topics = append(resp.Topics, refused...)
		return resp, ctx.Err()
	}
	resp.Topics = slices.Concat(out.(*kmsg.CreateTopicsResponse).Topics, refused)
	return resp, nil
}

func newCreateTopicErrorResult(name string, err *kerr.Error) kmsg.CreateTopicsResponseTopic {
	rt := kmsg.NewCreateTopicsResponseTopic()
	rt.Topic, rt.ErrorCode, rt.ErrorMessage = name, err.Code, kmsg.StringPtr(err.Description)
	rt.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
	return rt
}

// serveDeleteTopics serves DeleteTopics (20), versions 0 to 6. From version 6 on, clients can
// identify a topic by its id. The response then includes the topic's name only if the client may
// describe the topic.
func serveDeleteTopics(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DeleteTopicsRequest) (*kmsg.DeleteTopicsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	body := *req
	body.TopicNames, body.Topics = nil, nil
	may := env.newTopicDeletionAuthorizer(call.Conn, req)
	for _, name := range req.TopicNames {
		if refused := cmp.Or(may.authorizeByName(name), may.protect(kmsg.DeleteTopicsRequestTopic{Topic: &name})); refused != nil {
			resp.Topics = append(resp.Topics, *refused)
			continue
		}
		body.TopicNames = append(body.TopicNames, name)
	}
	for _, t := range req.Topics {
		if refused := cmp.Or(may.authorizeTopic(t), may.protect(t)); refused != nil {
			resp.Topics = append(resp.Topics, *refused)
			continue
		}
		body.Topics = append(body.Topics, t)
	}
	out, err := env.callController(ctx, call, controller.ClientRequest{Body: &body, AllowMutations: call.Meter.MutationChecker(req.Version >= 5)})
	if err != nil {
		for _, name := range body.TopicNames {
			resp.Topics = append(resp.Topics, newDeleteTopicErrorResult(&name, kafkaid.ID{}, controllerErrorCode(err)))
		}
		for _, t := range body.Topics {
			resp.Topics = append(resp.Topics, newDeleteTopicErrorResult(t.Topic, t.TopicID, controllerErrorCode(err)))
		}
		return resp, ctx.Err()
	}
	resp.Topics = append(resp.Topics, out.(*kmsg.DeleteTopicsResponse).Topics...)
	return resp, nil
}

// topicDeletionAuthorizer checks which topics of a DeleteTopics request the client may delete. It
// skips invalid entries, such as duplicates, because the controller rejects them regardless of
// permissions.
type topicDeletionAuthorizer struct {
	env       *HandlerEnv
	conn      *rpc.Conn
	im        *controller.Image
	every     bool           // The client has DELETE on the cluster, so it may delete every topic.
	names     map[string]int // How often the request names each topic.
	ids       map[kafkaid.ID]int
	protected []string
}

func (e *HandlerEnv) newTopicDeletionAuthorizer(c *rpc.Conn, req *kmsg.DeleteTopicsRequest) topicDeletionAuthorizer {
	d := topicDeletionAuthorizer{env: e, conn: c, im: e.Image(), names: map[string]int{}, ids: map[kafkaid.ID]int{}}
	d.protected = e.protectedTopics(d.im)
	d.every = e.mayAccessClusterNoAudit(c, kmsg.ACLOperationDelete)
	for _, name := range req.TopicNames {
		d.names[name]++
	}
	for _, t := range req.Topics {
		switch {
		case t.Topic == nil:
			d.ids[t.TopicID]++
		case t.TopicID == (kafkaid.ID{}):
			d.names[*t.Topic]++
		}
	}
	return d
}

func (d *topicDeletionAuthorizer) isAllowed(op kmsg.ACLOperation, name string) bool {
	return d.every && !config.IsJournalTopic(name) || d.env.mayAccessTopic(d.conn, op, name)
}

// protect returns the error entry for a topic that is protected from deletion, and nil for other topics.
func (d *topicDeletionAuthorizer) protect(asked kmsg.DeleteTopicsRequestTopic) *kmsg.DeleteTopicsResponseTopic {
	// The controller rejects duplicates, and the client's rights were not checked for them.
	var name string
	if t, ok := d.im.TopicByID(asked.TopicID); ok && asked.Topic == nil && d.ids[t.ID] == 1 {
		name = t.Name
	} else if asked.Topic != nil && d.names[*asked.Topic] == 1 {
		name = *asked.Topic
	}
	refusal := checkMayDelete(d.im, d.protected, name)
	if refusal == nil {
		return nil
	}
	rt := newDeleteTopicErrorResult(&name, asked.TopicID, refusal.Kerr.Code)
	rt.ErrorMessage = &refusal.Message
	return &rt
}

// authorizeTopic returns the error entry for a topic, or nil if the client may delete the topic.
func (d *topicDeletionAuthorizer) authorizeTopic(t kmsg.DeleteTopicsRequestTopic) *kmsg.DeleteTopicsResponseTopic {
	byID := t.TopicID != (kafkaid.ID{})
	switch {
	case t.Topic != nil && !byID:
		return d.authorizeByName(*t.Topic)
	case t.Topic == nil && byID:
		return d.authorizeByID(t.TopicID)
	}
	return nil // The controller rejects a topic with both a name and an id, or with neither.
}

// authorizeByName checks whether the client may delete the topic with this name. It returns nil if
// the deletion can go to the controller, or else an error result. The result reveals that a topic
// does not exist (UNKNOWN_TOPIC_OR_PARTITION) only if the client may describe the topic.
func (d *topicDeletionAuthorizer) authorizeByName(name string) *kmsg.DeleteTopicsResponseTopic {
	if d.names[name] > 1 {
		return nil
	}
	err := kerr.TopicAuthorizationFailed
	if d.isAllowed(kmsg.ACLOperationDescribe, name) {
		if d.isAllowed(kmsg.ACLOperationDelete, name) {
			return nil
		}
		if _, ok := d.im.Topic(name); !ok {
			err = kerr.UnknownTopicOrPartition
		}
	}
	return newDetailedDeleteTopicError(&name, kafkaid.ID{}, err)
}

// authorizeByID checks whether the client may delete the topic with this id. It returns nil if the
// deletion can go to the controller, or else an error result. The result names the topic only if
// the client may describe it.
//
// The broker cannot check the ACLs for an id that it does not know. It rejects such an id, unless
// the client may delete all topics.
func (d *topicDeletionAuthorizer) authorizeByID(id kafkaid.ID) *kmsg.DeleteTopicsResponseTopic {
	t, ok := d.im.TopicByID(id)
	switch {
	case d.ids[id] > 1 || d.every && !ok:
		return nil
	case !ok:
		return newDetailedDeleteTopicError(nil, id, kerr.UnknownTopicID)
	case d.isAllowed(kmsg.ACLOperationDelete, t.Name):
		return nil
	case d.isAllowed(kmsg.ACLOperationDescribe, t.Name):
		return newDetailedDeleteTopicError(&t.Name, id, kerr.TopicAuthorizationFailed)
	}
	return newDetailedDeleteTopicError(nil, id, kerr.TopicAuthorizationFailed)
}

func newDetailedDeleteTopicError(name *string, id kafkaid.ID, err *kerr.Error) *kmsg.DeleteTopicsResponseTopic {
	rt := newDeleteTopicErrorResult(name, id, err.Code)
	rt.ErrorMessage = &err.Description
	if err == kerr.TopicAuthorizationFailed {
		rt.ErrorMessage = authorizationFailedMessage(err)
	}
	return &rt
}

func newDeleteTopicErrorResult(name *string, id kafkaid.ID, errorCode int16) kmsg.DeleteTopicsResponseTopic {
	return kmsg.DeleteTopicsResponseTopic{Topic: name, TopicID: id, ErrorCode: errorCode}
}

// serveCreatePartitions serves CreatePartitions (37), versions 0 to 3. The requested count is
// the total, not the number of new partitions.
func serveCreatePartitions(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.CreatePartitionsRequest) (*kmsg.CreatePartitionsResponse, error) {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	refuse := func(topic string, errorCode int16) {
		resp.Topics = append(resp.Topics, kmsg.CreatePartitionsResponseTopic{
			Topic: topic, ErrorCode: errorCode, ErrorMessage: kmsg.StringPtr(kerr.TypedErrorForCode(errorCode).Description),
		})
	}
	times := make(map[string]int)
	for _, t := range req.Topics {
		times[t.Topic]++
	}
	body, protected := *req, env.protectedTopics(env.Image())
	body.Topics = nil
	for _, t := range req.Topics {
		rt := kmsg.CreatePartitionsResponseTopic{Topic: t.Topic}
		// Duplicate topics need no authorization check, because the controller rejects them as long as it gets each entry.
		switch once := times[t.Topic] == 1; {
		case once && !env.mayAccessTopic(call.Conn, kmsg.ACLOperationAlter, t.Topic):
			rt.ErrorCode = kerr.TopicAuthorizationFailed.Code
		case once && env.authorizePluginChange(call.Conn, &t.UnknownTags, nil) != nil:
			rt.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		case once && slices.Contains(protected, t.Topic):
			rt.ErrorCode, rt.ErrorMessage = kerr.PolicyViolation.Code, &newProtectionError(t.Topic, "stop the registry, which needs one partition").Message
		default:
			body.Topics = append(body.Topics, t)
			continue
		}
		resp.Topics = append(resp.Topics, rt)
	}
	out, err := env.callController(ctx, call, controller.ClientRequest{Body: &body, AllowMutations: call.Meter.MutationChecker(req.Version >= 3)})
	if err != nil {
		for _, t := range body.Topics {
			refuse(t.Topic, controllerErrorCode(err))
		}
		return resp, ctx.Err()
	}
	resp.Topics = append(resp.Topics, out.(*kmsg.CreatePartitionsResponse).Topics...)
	return resp, nil
}
