package node

import (
	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// newRecorder returns the recorder of a node's clients. It reads the metadata only while it records a client's
// request. The node has an image by then.
func newRecorder(n *Node) *recorder.Recorder {
	return recorder.New(recorder.Options{
		NodeID: n.Settings.NodeID, Logger: n.Logger, Story: n.Harness.Story,
		OwnClientIDs: []string{host.ConsoleClientID, host.HealthCheckClientID},
		TopicName: func(id kafkaid.ID) string {
			if t, ok := n.images.Newest().TopicByID(id); ok {
				return t.Name
			}
			return ""
		},
		IsBroker: func(id int32) bool {
			_, ok := n.images.Newest().Broker(id)
			return ok
		},
	})
}
