package api

import (
	"fmt"
	"net"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller/acl"
)

// recordingAuthorizer allows the permissions that grants accepts, and records every permission that was
// checked.
type recordingAuthorizer struct {
	grants func(right string) bool

	mu    sync.Mutex
	asked map[string]bool
}

func (a *recordingAuthorizer) authorize(_ *rpc.Conn, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
	right := strings.TrimSpace(fmt.Sprintf("%v %v %s", op, kind, name))
	a.mu.Lock()
	defer a.mu.Unlock()
	a.asked[right] = true
	return a.grants(right)
}

// authorizeFunc adapts a function to the Authorizer interface. The function gets an empty name if the
// check is for any resource of a type.
type authorizeFunc func(c *rpc.Conn, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool

func (f authorizeFunc) Allows(a acl.AccessRequest, name string) bool {
	return f(&rpc.Conn{Principal: a.Principal, Peer: &net.TCPAddr{IP: a.Host.AsSlice()}}, a.Operation, a.ResourceType, name)
}
func (f authorizeFunc) AllowsAnyResource(a acl.AccessRequest) bool { return f.Allows(a, "") }
func (authorizeFunc) LogDenial(acl.AccessRequest, string)          {}

// denyResourceType returns an authorization function that denies every operation on one resource type, and allows
// everything else.
func denyResourceType(kind kmsg.ACLResourceType) func(*rpc.Conn, kmsg.ACLOperation, kmsg.ACLResourceType, string) bool {
	return func(_ *rpc.Conn, _ kmsg.ACLOperation, k kmsg.ACLResourceType, _ string) bool { return k != kind }
}

// denyOperation allows everything but one operation.
func denyOperation(op kmsg.ACLOperation) func(*rpc.Conn, kmsg.ACLOperation, kmsg.ACLResourceType, string) bool {
	return func(_ *rpc.Conn, o kmsg.ACLOperation, _ kmsg.ACLResourceType, _ string) bool { return o != op }
}
