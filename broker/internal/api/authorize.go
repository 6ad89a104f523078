package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller/acl"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Authorizer decides whether the ACLs allow an action. security.Authorizer implements it.
type Authorizer interface {
	Allows(action acl.AccessRequest, name string) bool
	AllowsAnyResource(action acl.AccessRequest) bool
	LogDenial(action acl.AccessRequest, name string)
}

const clusterName = acl.ClusterName

func newACLAccessRequest(c *rpc.Conn, op kmsg.ACLOperation, kind kmsg.ACLResourceType) acl.AccessRequest {
	return acl.AccessRequest{Principal: c.Principal, Host: c.IP(), Operation: op, ResourceType: kind}
}

// IsAuthorized reports whether the client may do an operation on a resource. It writes denials to
// the node's log and to the audit log.
func (e *HandlerEnv) IsAuthorized(conn *rpc.Conn, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
	allowed := e.isAuthorizedNoAudit(conn, op, kind, name)
	if !allowed {
		conn.Notes.AddDenial(op, kind, name)
		e.Authorizer.LogDenial(newACLAccessRequest(conn, op, kind), name)
		e.auditDenial(conn, op, kind, name)
	}
	return allowed
}

// isAuthorizedNoAudit reports whether the client may do an operation on a resource, and logs nothing. Use
// it where a denial does not fail the request: to filter a list, or when another permission may
// still allow the request.
func (e *HandlerEnv) isAuthorizedNoAudit(conn *rpc.Conn, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
	if kind == kmsg.ACLResourceTypeTopic && config.IsJournalTopic(name) {
		// The nodes act on the records of a journal, so a right on all topics must not cover them. An operator needs it
		// for the throttles of a move, and may create any ACL anyway.
		if e.hasClusterActionPermission(conn) {
			return true
		}
		if op != kmsg.ACLOperationDescribe && op != kmsg.ACLOperationDescribeConfigs && !e.mayAccessClusterNoAudit(conn, kmsg.ACLOperationAlter) {
			return false
		}
	}
	return e.Authorizer == nil || e.Authorizer.Allows(newACLAccessRequest(conn, op, kind), name)
}

func (e *HandlerEnv) mayAccessClusterNoAudit(conn *rpc.Conn, op kmsg.ACLOperation) bool {
	return e.isAuthorizedNoAudit(conn, op, kmsg.ACLResourceTypeCluster, clusterName)
}

// hasClusterActionPermission reports whether the client has the CLUSTER_ACTION permission, which
// brokers and controllers use for requests to each other.
func (e *HandlerEnv) hasClusterActionPermission(conn *rpc.Conn) bool {
	return e.mayAccessClusterNoAudit(conn, kmsg.ACLOperationClusterAction)
}

// mayProduceIdempotently reports whether the client may get a producer id. The client needs
// IDEMPOTENT_WRITE on the cluster, or WRITE on at least one topic (KIP-679).
func (e *HandlerEnv) mayProduceIdempotently(conn *rpc.Conn) bool {
	return e.Authorizer == nil || e.Authorizer.AllowsAnyResource(newACLAccessRequest(conn, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic)) ||
		e.mayAccessCluster(conn, kmsg.ACLOperationIdempotentWrite)
}

// authorizedTopicFilter returns a function that reports whether the client may do op on a topic. It
// returns nil if authorization is disabled. Other goroutines may call the function, even after the
// request has ended.
func (e *HandlerEnv) authorizedTopicFilter(conn *rpc.Conn, op kmsg.ACLOperation) func(topic string) bool {
	if e.Authorizer == nil {
		return nil
	}
	action := newACLAccessRequest(conn, op, kmsg.ACLResourceTypeTopic)
	return func(topic string) bool { return e.Authorizer.Allows(action, topic) }
}

// mayAccessTopic reports whether the client is authorized for an operation on a topic.
func (e *HandlerEnv) mayAccessTopic(conn *rpc.Conn, op kmsg.ACLOperation, topic string) bool {
	return e.IsAuthorized(conn, op, kmsg.ACLResourceTypeTopic, topic)
}

// mayAccessGroup reports whether the client is authorized for an operation on a group.
func (e *HandlerEnv) mayAccessGroup(conn *rpc.Conn, op kmsg.ACLOperation, group string) bool {
	return e.IsAuthorized(conn, op, kmsg.ACLResourceTypeGroup, group)
}

// splitGroupsByAuthorization splits groups into two lists: the groups on which the client may do op,
// and the groups on which it may not.
func (e *HandlerEnv) splitGroupsByAuthorization(conn *rpc.Conn, op kmsg.ACLOperation, groups []string) (may, not []string) {
	may = make([]string, 0, len(groups))
	for _, g := range groups {
		if e.mayAccessGroup(conn, op, g) {
			may = append(may, g)
		} else {
			not = append(not, g)
		}
	}
	return may, not
}

// mayAccessCluster reports whether the client is authorized for an operation on the cluster.
func (e *HandlerEnv) mayAccessCluster(conn *rpc.Conn, op kmsg.ACLOperation) bool {
	return e.IsAuthorized(conn, op, kmsg.ACLResourceTypeCluster, clusterName)
}
