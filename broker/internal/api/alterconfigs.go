package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// serveAlterConfigs serves AlterConfigs (33), versions 0 to 2. The new settings of a resource
// replace all old ones.
func serveAlterConfigs(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.AlterConfigsRequest) (*kmsg.AlterConfigsResponse, error) {
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	resp.Resources = alterResourceConfigs(env, call, req.Resources, true, req.ValidateOnly, changesOfAlterConfigs,
		func(r configResource, errorCode int16, message *string) kmsg.AlterConfigsResponseResource {
			rr := kmsg.NewAlterConfigsResponseResource()
			rr.ResourceType, rr.ResourceName, rr.ErrorCode, rr.ErrorMessage = r.kind, r.name, errorCode, message
			return rr
		},
		func(rest []kmsg.AlterConfigsRequestResource) (map[configResource]kmsg.AlterConfigsResponseResource, error) {
			body := *req
			body.Resources = rest
			out, err := env.sendToControllerOnBehalfOfClient(ctx, call, &body)
			if err != nil {
				return nil, err
			}
			answers := map[configResource]kmsg.AlterConfigsResponseResource{}
			for _, r := range out.(*kmsg.AlterConfigsResponse).Resources {
				answers[configResource{r.ResourceType, r.ResourceName}] = r
			}
			return answers, nil
		})
	return resp, ctx.Err()
}

// serveIncrementalAlterConfigs serves IncrementalAlterConfigs (44), versions 0 and 1. It sets
// or deletes single settings, and adds or removes items of lists.
func serveIncrementalAlterConfigs(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.IncrementalAlterConfigsRequest) (*kmsg.IncrementalAlterConfigsResponse, error) {
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	resp.Resources = alterResourceConfigs(env, call, req.Resources, false, req.ValidateOnly, changesOfIncrementalAlterConfigs,
		func(r configResource, errorCode int16, message *string) kmsg.IncrementalAlterConfigsResponseResource {
			rr := kmsg.NewIncrementalAlterConfigsResponseResource()
			rr.ResourceType, rr.ResourceName, rr.ErrorCode, rr.ErrorMessage = r.kind, r.name, errorCode, message
			return rr
		},
		func(rest []kmsg.IncrementalAlterConfigsRequestResource) (map[configResource]kmsg.IncrementalAlterConfigsResponseResource, error) {
			body := *req
			body.Resources = rest
			out, err := env.sendToControllerOnBehalfOfClient(ctx, call, &body)
			if err != nil {
				return nil, err
			}
			answers := map[configResource]kmsg.IncrementalAlterConfigsResponseResource{}
			for _, r := range out.(*kmsg.IncrementalAlterConfigsResponse).Resources {
				answers[configResource{r.ResourceType, r.ResourceName}] = r
			}
			return answers, nil
		})
	return resp, ctx.Err()
}

// alterResourceConfigs validates the config changes for each resource of a request and sends the valid
// ones to the controller. It returns the results in request order, even if the controller uses
// another order.
func alterResourceConfigs[Q, R any](env *HandlerEnv, call *rpc.Request, asked []Q, older, validateOnly bool, of func(Q) resourceConfigChanges,
	refusal func(r configResource, errorCode int16, message *string) R, control func([]Q) (map[configResource]R, error),
) []R {
	resources, times := make([]resourceConfigChanges, len(asked)), make(map[configResource]int)
	for i, q := range asked {
		resources[i] = of(q)
		times[resources[i].configResource]++
	}
	out := make([]R, len(asked))
	var rest []Q
	var places []int // Indexes in out of the resources sent to the controller.
	for i, q := range asked {
		r := resources[i]
		err := env.checkAlterConfigsResource(call, r, times[r.configResource], older)
		if err == nil {
			err = cmp.Or(env.checkSchemasDoNotExpire(r, older), env.checkTopicChanges(call.Conn, r, older), env.authorizeDeadLetters(call.Conn, r, older))
		}
		if err == nil && r.kind == kmsg.ConfigResourceTypeBrokerLogger { // The controller does not store log levels.
			if !validateOnly {
				env.changeLogLevel(call.Conn, r)
			}
			out[i] = refusal(r.configResource, 0, nil)
			continue
		}
		if err == nil {
			rest, places = append(rest, q), append(places, i)
			continue
		}
		var message *string
		if err.Message != "" {
			message = &err.Message
		}
		out[i] = refusal(r.configResource, err.Kerr.Code, message)
	}
	if len(rest) == 0 {
		return out
	}
	answers, err := control(rest)
	for _, i := range places {
		r := resources[i].configResource
		switch answer, ok := answers[r]; {
		case err != nil:
			out[i] = refusal(r, controllerErrorCode(err), nil)
		case !ok:
			out[i] = refusal(r, kerr.UnknownServerError.Code, new("The controller's response lacks this resource."))
		default:
			out[i] = answer
		}
	}
	return out
}

// configResource is a resource that has settings.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

// resourceConfigChanges holds the config changes that a request asks for on one resource.
type resourceConfigChanges struct {
	configResource
	ops  []controller.ConfigAlteration
	tags *kmsg.Tags // Nil in the older AlterConfigs.
}

func changesOfAlterConfigs(r kmsg.AlterConfigsRequestResource) resourceConfigChanges {
	a := resourceConfigChanges{configResource: configResource{r.ResourceType, r.ResourceName}}
	for _, c := range r.Configs {
		a.ops = append(a.ops, controller.ConfigAlteration{Key: c.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: c.Value})
	}
	return a
}

func changesOfIncrementalAlterConfigs(r kmsg.IncrementalAlterConfigsRequestResource) resourceConfigChanges {
	a := resourceConfigChanges{configResource: configResource{r.ResourceType, r.ResourceName}, tags: &r.UnknownTags}
	for _, c := range r.Configs {
		a.ops = append(a.ops, controller.ConfigAlteration{Key: c.Name, Op: c.Op, Value: c.Value})
	}
	return a
}

// applyTo returns the settings that a resource has after the changes.
func (r resourceConfigChanges) applyTo(before map[string]string, replacesAll bool) map[string]string {
	after := map[string]string{}
	if !replacesAll {
		maps.Copy(after, before)
	}
	for _, o := range r.ops {
		switch {
		case o.Op == kmsg.IncrementalAlterConfigOpDelete || o.Value == nil:
			delete(after, o.Key)
		case o.Op == kmsg.IncrementalAlterConfigOpSet:
			after[o.Key] = *o.Value
		default:
			list, isSet := after[o.Key]
			if !isSet {
				list = controller.KafkaConfigSchema{}.DefaultValue(controller.ConfigResourceType(r.kind), o.Key)
			}
			after[o.Key] = o.AppendOrSubtractListItems(list)
		}
	}
	return after
}

// checkAlterConfigsResource returns an error if the configs of a resource cannot be changed through
// this broker. Like Kafka, it validates the request before it checks authorization. The parameter
// times counts how often the resource appears in the request.
func (e *HandlerEnv) checkAlterConfigsResource(call *rpc.Request, r resourceConfigChanges, times int, older bool) *controller.APIError {
	c := call.Conn
	if times > 1 {
		return newConfigError(kerr.InvalidRequest, "Each resource must appear at most once.")
	}
	if refusal := controller.CheckConfigAlterations(r.ops); refusal != nil {
		return refusal
	}
	logger := r.kind == kmsg.ConfigResourceTypeBrokerLogger
	switch {
	case !resourceTypeHasConfigs(r.kind) || older && logger:
		return newConfigError(kerr.InvalidRequest, "Unknown resource type %d", int8(r.kind))
	case logger || r.kind == kmsg.ConfigResourceTypeBroker:
		if !e.mayAccessCluster(c, kmsg.ACLOperationAlterConfigs) {
			return &controller.APIError{Kerr: kerr.ClusterAuthorizationFailed} // Kafka's brokers send no error message.
		}
		if logger {
			return e.checkLogLevelChange(r)
		}
		return e.checkBrokerConfigChange(call, r, older)
	}
	if refusal := e.authorizePluginChange(c, r.tags, r.ops); refusal != nil {
		return refusal
	}
	return e.authorizeConfigAccess(c, kmsg.ACLOperationAlterConfigs, r.kind, r.name) // Kafka's controllers include an error message.
}

// authorizeDeadLetters demands Write on a group's dead-letter topic from a client that names the topic, or that lets the broker
// copy records to it. The broker writes there on behalf of that client. If the dead letters contain the records, the client
// must also be allowed to read those. A group can subscribe to any topic later, so this takes Read on all topics.
func (e *HandlerEnv) authorizeDeadLetters(conn *rpc.Conn, r resourceConfigChanges, replacesAll bool) *controller.APIError {
	isSet := func(o controller.ConfigAlteration) bool {
		return o.Op != kmsg.IncrementalAlterConfigOpDelete && (o.Key == config.DeadLetterTopic || o.Key == config.DeadLetterCopy)
	}
	if r.kind != kmsg.ConfigResourceTypeGroupConfig || !slices.ContainsFunc(r.ops, isSet) {
		return nil
	}
	next := r.applyTo(e.Image().ResourceConfig(controller.KindGroup, r.name), replacesAll)
	switch topic := strings.TrimSpace(next[config.DeadLetterTopic]); {
	case topic == "":
	case !e.mayAccessTopic(conn, kmsg.ACLOperationWrite, topic):
		return newConfigError(kerr.TopicAuthorizationFailed, "Changing the dead letters of a group requires WRITE permission on its dead-letter topic.")
	case strings.EqualFold(strings.TrimSpace(next[config.DeadLetterCopy]), "true") && !e.mayReadAllTopics(conn):
		return newConfigError(kerr.TopicAuthorizationFailed, "Copying records into dead letters requires READ permission on all topics, or ALTER permission on the cluster.")
	}
	return nil
}

// mayReadAllTopics reports whether the client may read each topic that exists or will be created. A client with Alter on the
// cluster counts, too, because it can give itself any ACL.
func (e *HandlerEnv) mayReadAllTopics(conn *rpc.Conn) bool {
	if e.mayAccessClusterNoAudit(conn, kmsg.ACLOperationAlter) {
		return true
	}
	for t := range e.Image().Topics() { // A Deny ACL can exclude some topics from the wildcard.
		if !config.IsJournalTopic(t.Name) && !e.mayAccessTopic(conn, kmsg.ACLOperationRead, t.Name) {
			return false
		}
	}
	return e.mayAccessTopic(conn, kmsg.ACLOperationRead, "*")
}

// checkBrokerConfigChange validates changes to broker configs. It rejects unknown operations and
// dynamic settings that this broker cannot run with. It also rejects changes to another broker's
// configs, unless the request arrived on a controller listener.
func (e *HandlerEnv) checkBrokerConfigChange(call *rpc.Request, r resourceConfigChanges, replacesAll bool) *controller.APIError {
	if r.name != "" {
		if id, refusal := parseNodeID(r.name); refusal != nil {
			return refusal
		} else if id != e.NodeID && !call.Conn.Controller {
			return newConfigError(kerr.InvalidRequest, "Unexpected broker id, expected %d, but received %s", e.NodeID, r.name)
		}
	}
	for _, o := range r.ops {
		if o.Op < kmsg.IncrementalAlterConfigOpSet || o.Op > kmsg.IncrementalAlterConfigOpSubtract {
			return newConfigError(kerr.InvalidRequest, "Unknown operations type %d", int8(o.Op))
		}
	}
	// The broker that forwarded a request has checked it against its own settings.
	if call.Forwarded && r.name != strconv.Itoa(int(e.NodeID)) {
		return nil
	}
	before := e.Image().ResourceConfig(controller.KindBroker, r.name)
	after := r.applyTo(before, replacesAll)
	if call.Conn.Controller && !call.Forwarded && addsCordonedDir(before, after) {
		return newConfigError(kerr.InvalidConfig,
			"A controller can only remove entries of %s, because it does not know the broker's directories. Send the request to the broker.",
			config.CordonedLogDirs)
	}
	if err := e.Settings.CheckDynamic(r.name, after); err != nil {
		return newConfigError(kerr.InvalidRequest, "%v", err)
	}
	return nil
}

func addsCordonedDir(before, after map[string]string) bool {
	old := config.SplitList(before[config.CordonedLogDirs])
	return slices.ContainsFunc(config.SplitList(after[config.CordonedLogDirs]), func(dir string) bool { return !slices.Contains(old, dir) })
}

func parseNodeID(name string) (int32, *controller.APIError) {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return 0, newConfigError(kerr.InvalidRequest, "Node id must be an integer, but it is: %s", name)
	}
	return int32(id), nil
}
