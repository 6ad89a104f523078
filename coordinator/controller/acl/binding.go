// Package acl decides what a client may do, with the rules of Kafka's StandardAuthorizer (KIP-801).
// It does no I/O. Start reading at Index.Authorize.
//
// Super users and the audit log are in broker/internal/security.
package acl

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Binding is one ACL. It allows or denies one operation on the matching resources, for a principal
// that connects from a given host.
type Binding = metadata.AccessControlEntryRecord

// ClusterName is the name of the only resource of the type CLUSTER.
const ClusterName = "kafka-cluster"

// wildcard stands for all resource names or all hosts, and anyPrincipal for all principals.
const (
	wildcard     = "*"
	anyPrincipal = "User:*"
)

// Filter selects ACLs, as in DescribeAcls and DeleteAcls. A field that is nil or ANY matches every
// value.
type Filter kmsg.DeleteACLsRequestFilter

// Matches reports whether the filter selects b.
func (f *Filter) Matches(b *Binding) bool {
	return (f.ResourceType == kmsg.ACLResourceTypeAny || int8(f.ResourceType) == b.ResourceType) &&
		(f.Operation == kmsg.ACLOperationAny || int8(f.Operation) == b.Operation) &&
		(f.PermissionType == kmsg.ACLPermissionTypeAny || int8(f.PermissionType) == b.PermissionType) &&
		isNilOrEqual(f.Principal, b.Principal) && isNilOrEqual(f.Host, b.Host) && f.matchesName(b)
}

func (f *Filter) matchesName(b *Binding) bool {
	switch {
	case f.ResourcePatternType != kmsg.ACLResourcePatternTypeMatch:
		return isNilOrEqual(f.ResourceName, b.ResourceName) &&
			(f.ResourcePatternType == kmsg.ACLResourcePatternTypeAny || int8(f.ResourcePatternType) == b.PatternType)
	case f.ResourceName == nil:
		return true
	case hasPrefixedPattern(b):
		return strings.HasPrefix(*f.ResourceName, b.ResourceName)
	}
	return b.ResourceName == *f.ResourceName || b.ResourceName == wildcard
}

func isNilOrEqual(filter *string, value string) bool { return filter == nil || *filter == value }

func hasPrefixedPattern(b *Binding) bool {
	return b.PatternType == int8(kmsg.ACLResourcePatternTypePrefixed)
}

func hasAllowPermission(b *Binding) bool {
	return b.PermissionType == int8(kmsg.ACLPermissionTypeAllow)
}

// coversOperation reports whether the ACL applies to the operation. An ALLOW ACL also covers implied
// operations: for example, READ implies DESCRIBE. A DENY ACL does not cover them.
func coversOperation(b *Binding, op kmsg.ACLOperation) bool {
	switch kmsg.ACLOperation(b.Operation) {
	case op, kmsg.ACLOperationAll:
		return true
	case kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter:
		return hasAllowPermission(b) && op == kmsg.ACLOperationDescribe
	case kmsg.ACLOperationAlterConfigs:
		return hasAllowPermission(b) && op == kmsg.ACLOperationDescribeConfigs
	}
	return false
}
