package tables

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/plugin/tables/plan"
)

// rights reports whether the ACLs allow a client an operation on a topic. If topic is "", it checks the operation on the cluster.
type rights func(op kmsg.ACLOperation, topic string) bool

// appliesTo reports whether a client's permissions on a topic name also give it access to the table h of that name. Check those
// permissions before this call. In the other order, the topic could be replaced in between, and ACLs for the new topic would open
// the old topic's table.
//
// ACLs refer to topics by name, and a deleted topic's name may get a new owner. So for the table of a deleted topic, the
// client also needs ALTER on the cluster, with which it could grant itself any permission anyway.
func (s *service) appliesTo(h *plan.Head, may rights) bool {
	return s.hasTopic(h) || may(kmsg.ACLOperationAlter, "")
}

func (s *service) hasTopic(h *plan.Head) bool {
	t, ok := s.node.Metadata().Topic(h.Topic)
	return ok && t.ID.String() == h.TopicID
}

var errIsolated = errors.New("this broker is isolated from the controller, so its ACLs and tables may be out of date; ask another one")

// maxUnwatched is the longest pause between two calls of watchContact that still counts as continuous contact with the controller.
// During a longer pause, the broker may have lost that contact and regained it unnoticed.
const maxUnwatched = 4 * tick

// mayHaveOldMetadata reports whether this broker may have missed changes of the cluster metadata, such as new ACLs. That is so while
// it is cut off from the controller, and after it reconnects, until it has confirmed that its metadata is current.
//
// Being able to read __moldau_tables is no proof of current metadata. A broker that is cut off from the controller can still use
// that topic, or wrongly believe that it leads it.
func (s *service) mayHaveOldMetadata(ctx context.Context) bool {
	if s.watchContact() {
		return false
	}
	if s.node.IsCutOff() {
		return true
	}
	_, err := s.node.ConfirmedMetadata(ctx)
	if err == nil {
		s.inContactAt.Store(new(time.Now()))
	}
	return err != nil
}

// watchContact reports whether the broker has stayed in contact with the controller since it last confirmed that its metadata is current.
func (s *service) watchContact() bool {
	last := s.inContactAt.Load()
	if last == nil || time.Since(*last) > maxUnwatched || s.node.IsCutOff() {
		s.inContactAt.CompareAndSwap(last, nil)
		return false
	}
	s.inContactAt.CompareAndSwap(last, new(time.Now()))
	return true
}
