package tables

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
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

var errIsolated = errors.New("this broker is isolated from the controller, so its ACLs and tables may be out of date; ask another one")

// maxUnwatched is how long nobody may have seen the contact with the controller, before the metadata is in doubt.
const maxUnwatched = 4 * tick

// mayHaveOldMetadata matters because a broker that is cut off still follows the journal, and can still write to it. It may
// also believe that it leads the journal, and miss newer commits. When its contact is back, it has not yet applied what it has missed.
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

// watchContact reports whether the broker has had contact with the controller since it last had all metadata.
func (s *service) watchContact() bool {
	last := s.inContactAt.Load()
	if last == nil || time.Since(*last) > maxUnwatched || s.node.IsCutOff() {
		s.inContactAt.CompareAndSwap(last, nil)
		return false
	}
	s.inContactAt.CompareAndSwap(last, new(time.Now()))
	return true
}
