package testapi

import (
	"errors"
	"fmt"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
)

type storyOutput struct {
	Text string `json:"text" doc:"The events for a person, with hints at likely mistakes. The text can change in any release."`
}

func (c operationContext) tellStory(emptyPayload) (storyOutput, error) {
	return storyOutput{c.cluster.Story(testcluster.LinesInReport)}, nil
}

type eventList struct {
	Events []testcluster.Event `json:"events" doc:"In the order in which each first occurred. At most 2,000, and 250 of one client."`
}

func (c operationContext) listEvents(emptyPayload) (eventList, error) {
	return eventList{c.cluster.Events()}, nil
}

// addStoryToTimeout adds what the clients did to the error of a wait that has timed out. It returns other errors unchanged.
func (c operationContext) addStoryToTimeout(err error) error {
	if _, ok := errors.AsType[*testcluster.TimeoutError](err); !ok {
		return err
	}
	return fmt.Errorf("%w\n%s", err, c.cluster.Story(testcluster.LinesInError))
}
