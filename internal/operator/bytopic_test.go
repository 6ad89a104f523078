package operator

import (
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/internal/operator/placement"
)

func TestRefusalsOfTheUsersTopicsComeFirst(t *testing.T) {
	s := &State{internal: map[string]bool{"__transaction_state": true, "orders": false}}
	got := s.ByTopic([]placement.Refusal{{Partition: "__transaction_state-0"}, {Partition: "orders-0"}, {Partition: "orders-1"}})
	if want := []placement.Refusal{{Partition: "orders-0 (and 1 more of orders)"}, {Partition: "__transaction_state-0"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
