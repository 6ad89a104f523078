package plan

import (
	"slices"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/config"
)

// ShareCopies remembers the local start offsets of share groups that belong to the source, for the time in which no Position tracks
// them. It is needed because a start offset does not show who has set it. The mirror may replace a remembered offset, and takes any
// other for the group's own. For example:
//
//  1. The mirror copies the start offset 40. An operator leaves the group out of --groups, so ShareCopies remembers 40.
//  2. The operator selects the group again. If its local offset is still 40, the mirror replaces it.
//  3. If the local offset is 55 instead, consumers have worked here, so the group has moved.
type ShareCopies struct {
	GroupSet // Its positions have only Here and Sent.
}

func (s *ShareCopies) remember(name string, p client.TopicPartition, sinceMs int64, at *Position) {
	s.set(name, p, sinceMs, &Position{Here: at.Here, Sent: at.Sent})
}

// NoteHandover remembers the start offsets that share groups have in the topics of links when this cluster hands those topics over.
func (s *ShareCopies) NoteHandover(starts Offsets, links map[string]config.MirrorLink) {
	for name, offsets := range starts {
		for p, start := range offsets {
			if link, isHandedOver := links[p.Topic]; isHandedOver {
				s.remember(name, p, link.SinceMs, &Position{Here: start.At})
			}
		}
	}
}

// firstPosition returns the position with which the mirror begins to track a share group, whose local start offset is here.
// In a topic that had records before it became a mirror (isAdopted), an unknown start offset dates from that time, so it is replaced.
func (s *ShareCopies) firstPosition(name string, p client.TopicPartition, sinceMs int64, isAdopted bool, here int64) *Position {
	if was := s.ByName[name].position(p, sinceMs); was != nil {
		return &Position{Here: was.Here, Sent: slices.Clone(was.Sent), Seen: NoOffset}
	}
	if !isAdopted {
		here = NoOffset
	}
	return &Position{Here: here, Seen: NoOffset}
}

// WouldReplace reports whether the mirror would replace here, the local start offset of a share group that it does not track yet.
func (s *ShareCopies) WouldReplace(w World, name string, p client.TopicPartition, here Offset) bool {
	link := w.Local[p.Topic].Link
	return !s.firstPosition(name, p, link.SinceMs, link.Adopted, here.At).isOwn(here, link.SinceMs, true)
}
