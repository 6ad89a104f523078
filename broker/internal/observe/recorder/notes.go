package recorder

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Notes is what the handler learns about the current request of a connection, beyond what the response says. Only the
// connection's goroutine may use it. A nil *Notes belongs to a request that is not recorded, and ignores all calls.
type Notes struct {
	isTraced   bool
	isInjected bool
	subject    subject
	denials    []denial
}

// Reset forgets the previous request. isTraced is the result of Recorder.IsTraced for the next one.
func (n *Notes) Reset(isTraced bool) { *n = Notes{isTraced: isTraced} }

// IsTraced reports whether the request needs an Outcome even if it has no error.
func (n *Notes) IsTraced() bool { return n != nil && n.isTraced }

// AddRequest notes the subject of the decoded request. It allocates only if the request is traced.
func (n *Notes) AddRequest(req kmsg.Request) {
	if n != nil {
		n.subject = subjectOf(req, n.isTraced)
	}
}

// AddCreatedTopic notes that a Metadata request has created a topic automatically.
func (n *Notes) AddCreatedTopic(name string) {
	if n != nil && len(n.subject.createdTopics) < maxResults {
		n.subject.createdTopics = append(n.subject.createdTopics, name)
	}
}

// AddDenial notes a permission that the ACLs did not grant. It explains the request's authorization errors.
func (n *Notes) AddDenial(op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) {
	if d := (denial{op, kind, name}); n != nil && len(n.denials) < maxResults && !slices.Contains(n.denials, d) {
		n.denials = append(n.denials, d)
	}
}

// MarkInjected notes that the handler's error, which closes the connection, comes from a test's fault.
func (n *Notes) MarkInjected() {
	if n != nil {
		n.isInjected = true
	}
}

type denial struct {
	operation kmsg.ACLOperation
	kind      kmsg.ACLResourceType
	name      string
}
