package tables

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/service/tables/keeper"
	"github.com/moldau-broker/moldau/internal/table/plan"
)

// rights reports whether a client has a right on a topic, or on the cluster if that is "".
type rights func(op kmsg.ACLOperation, topic string) bool

// appliesTo reports whether a client's rights on the name of a table's topic count for the table. Check those rights
// first, so that the metadata here is not older than the ACLs.
//
// ACLs name topics, and a name may get another owner once its topic is deleted. So the table of a deleted topic is only
// for those with Alter on the cluster, who can give themselves any right.
func (s *service) appliesTo(h *plan.Head, may rights) bool {
	return s.hasTopic(h) || may(kmsg.ACLOperationAlter, "")
}

func (s *service) hasTopic(h *plan.Head) bool {
	t, ok := s.node.Metadata().Topic(h.Topic)
	return ok && keeper.TopicIDText(t.ID) == h.TopicID
}
