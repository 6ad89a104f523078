package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller/acl"
)

// Authorizer decides whether the ACLs allow an action. security.Authorizer implements it.
type Authorizer interface {
	Allows(action acl.Action, name string) bool
	AllowsAny(action acl.Action) bool
	LogDenial(action acl.Action, name string)
}

const clusterName = acl.ClusterName

func (c *Conn) aclAction(op kmsg.ACLOperation, kind kmsg.ACLResourceType) acl.Action {
	return acl.Action{Principal: c.Principal, Host: c.IP(), Operation: op, ResourceType: kind}
}

// IsAuthorized reports whether the client may do an operation on a resource. It writes denials to
// the audit log.
func (e *Env) IsAuthorized(conn *Conn, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
	allowed := e.hasPermission(conn, op, kind, name)
	if !allowed {
		e.Authorizer.LogDenial(conn.aclAction(op, kind), name)
	}
	return allowed
}

// hasPermission reports whether the client may do an operation on a resource, and logs nothing. Use
// it where a denial does not fail the request: to filter a list, or when another permission may
// still allow the request.
func (e *Env) hasPermission(conn *Conn, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
	return e.Authorizer == nil || e.Authorizer.Allows(conn.aclAction(op, kind), name)
}

func (e *Env) hasClusterPermission(conn *Conn, op kmsg.ACLOperation) bool {
	return e.hasPermission(conn, op, kmsg.ACLResourceTypeCluster, clusterName)
}

// isClusterNode reports whether the client has the permission of a broker or controller.
func (e *Env) isClusterNode(conn *Conn) bool {
	return e.hasClusterPermission(conn, kmsg.ACLOperationClusterAction)
}

// mayProduceIdempotently reports whether the client may get a producer id. The permission to write
// to any topic is enough (KIP-679).
func (e *Env) mayProduceIdempotently(conn *Conn) bool {
	return e.Authorizer == nil || e.Authorizer.AllowsAny(conn.aclAction(kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic)) ||
		e.mayAccessCluster(conn, kmsg.ACLOperationIdempotentWrite)
}

// authorizedTopicFilter returns a function that reports whether the client may do op on a topic, or nil if
// everything is allowed. Other goroutines may call the function, also after the request has ended.
func (e *Env) authorizedTopicFilter(conn *Conn, op kmsg.ACLOperation) func(topic string) bool {
	if e.Authorizer == nil {
		return nil
	}
	action := conn.aclAction(op, kmsg.ACLResourceTypeTopic)
	return func(topic string) bool { return e.Authorizer.Allows(action, topic) }
}

// mayAccessTopic reports whether the client is authorized for an operation on a topic.
func (e *Env) mayAccessTopic(conn *Conn, op kmsg.ACLOperation, topic string) bool {
	return e.IsAuthorized(conn, op, kmsg.ACLResourceTypeTopic, topic)
}

// mayAccessGroup reports whether the client is authorized for an operation on a group.
func (e *Env) mayAccessGroup(conn *Conn, op kmsg.ACLOperation, group string) bool {
	return e.IsAuthorized(conn, op, kmsg.ACLResourceTypeGroup, group)
}

// splitGroupsByAuthorization splits groups into those on which the client may do an operation, and the
// others.
func (e *Env) splitGroupsByAuthorization(conn *Conn, op kmsg.ACLOperation, groups []string) (may, not []string) {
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
func (e *Env) mayAccessCluster(conn *Conn, op kmsg.ACLOperation) bool {
	return e.IsAuthorized(conn, op, kmsg.ACLResourceTypeCluster, clusterName)
}
