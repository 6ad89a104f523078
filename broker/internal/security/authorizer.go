package security

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/ratelog"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/controller/acl"
	"github.com/moldau-broker/moldau/protocol/config"
)

// standardAuthorizer is the value of authorizer.class.name that enables ACLs.
const standardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// Authorizer checks actions against the newest ACLs that this node knows. Until the node has read
// the metadata, only super users are allowed. An Authorizer is safe for concurrent use.
type Authorizer struct {
	superUsers   map[string]bool // Kafka's super.users.
	allowIfNoACL bool            // Kafka's allow.everyone.if.no.acl.found.
	// openQuorum lets controllers elect a leader before they know the ACLs, without being super users.
	// Files for ZooKeeper had no need for that, and everybody who reaches their ZooKeeper is trusted anyway.
	openQuorum bool
	image      func() *controller.Image
	audit      *ratelog.Logger
}

// newAuthorizer returns nil if the settings do not enable ACLs.
func newAuthorizer(cfg Config) (*Authorizer, error) {
	switch class := cfg.Settings["authorizer.class.name"]; class {
	case "":
		return nil, nil
	case standardAuthorizer:
	case "kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer": // These older Kafka authorizers had the same rules.
	default:
		return nil, fmt.Errorf("authorizer.class.name names the Java class %s, which Moldau cannot run; use %s", class, standardAuthorizer)
	}
	a := &Authorizer{
		superUsers: map[string]bool{}, allowIfNoACL: cfg.Settings["allow.everyone.if.no.acl.found"] == "true",
		image: cfg.Image, audit: ratelog.New(cfg.Logger.With(slog.String("logger", "kafka.authorizer.logger"))),
	}
	a.openQuorum = a.allowIfNoACL && cfg.Settings[config.ZooKeeperDiscovery] == "true"
	for principal := range strings.SplitSeq(cfg.Settings["super.users"], ";") {
		switch principal = strings.TrimSpace(principal); {
		case principal == "":
		case !strings.Contains(principal, ":"):
			return nil, fmt.Errorf("super.users has %q; write User:%[1]s, and separate users with semicolons", principal)
		case strings.Contains(strings.ReplaceAll(principal, " ", ""), ",User:"):
			return nil, fmt.Errorf("super.users has %q; separate users with semicolons", principal)
		default:
			a.superUsers[principal] = true
		}
	}
	return a, nil
}

// Allows reports whether an action on the named resource is allowed. It does not allocate.
func (a *Authorizer) Allows(action acl.AccessRequest, name string) bool {
	if a.superUsers[action.Principal] {
		return true
	}
	im := a.image()
	if im == nil {
		return a.openQuorum && action.Operation == kmsg.ACLOperationClusterAction
	}
	decision := im.ACLIndex().Authorize(&action, name)
	return decision == acl.Allowed || decision == acl.NoACLs && a.allowIfNoACL
}

// IsSuperUser reports whether a principal is in super.users, so that no ACL applies to it.
func (a *Authorizer) IsSuperUser(principal string) bool { return a.superUsers[principal] }

// AllowsAnyResource reports whether an action is allowed on at least one resource of its type.
func (a *Authorizer) AllowsAnyResource(action acl.AccessRequest) bool {
	im := a.image()
	return a.Allows(action, acl.UnusedName) || im != nil && im.ACLIndex().AllowsAnyResource(&action)
}

// LogDenial writes a denied action to the node's log. The log is rate limited. If the limit drops
// lines, the next line says how many were dropped.
func (a *Authorizer) LogDenial(action acl.AccessRequest, name string) {
	reason := "no ACL allows it"
	if im := a.image(); im == nil {
		reason = "the ACLs are not loaded yet; controllers must be in super.users"
	} else if im.ACLIndex().Authorize(&action, name) == acl.Denied {
		reason = "an ACL denies it"
	}
	const maxNameBytes = 512 // The client chooses the name.
	a.audit.Warn(context.Background(), "access denied",
		slog.String("principal", action.Principal), slog.String("host", action.Host.String()),
		slog.String("operation", action.Operation.String()), slog.String("resource_type", action.ResourceType.String()),
		slog.String("resource", name[:min(len(name), maxNameBytes)]), slog.String("reason", reason))
}
