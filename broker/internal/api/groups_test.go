package api

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	record "github.com/moldau-broker/moldau/protocol/metadata"
)

// TestGroupCluster checks the topics, racks and group configs that the group coordinator gets with a
// request.
func TestGroupCluster(t *testing.T) {
	n := newNode(t, 1)
	n.commitMetadata(&record.RegisterBrokerRecord{BrokerID: 2, BrokerEpoch: 22, LogDirs: []kafkaid.ID{{2}}, Rack: kmsg.StringPtr("east")})
	id := n.createTopic("t", 1, 2, 1, 2)
	n.createTopic("u", 2, 1)
	n.commitMetadata(&record.ConfigRecord{ResourceType: 32, ResourceName: "g", Name: "consumer.session.timeout.ms", Value: kmsg.StringPtr("9")})
	call := rawRequestOf(kmsg.NewPtrHeartbeatRequest())
	rq := n.newGroupCoordinatorRequest(call, kmsg.NewPtrHeartbeatRequest())
	if rq.ClientID != "test-client" || rq.ClientHost != "/" || rq.Visible != nil {
		t.Errorf("%+v", rq)
	}
	c := rq.Cluster
	if c.Version() != n.image().Offset {
		t.Errorf("version %d of %d", c.Version(), n.image().Offset)
	}
	byName, ok := c.Topic("t")
	byID, ok2 := c.TopicByID(id)
	if !ok || !ok2 || byName.Name != "t" || byID.Name != "t" || byName.ID != id || byName.Partitions != 2 || byID.Partitions != 2 {
		t.Errorf("%+v, %+v", byName, byID)
	}
	if got := byName.Racks(1); !slices.Equal(got, []string{"east"}) {
		t.Errorf("racks %q: broker 1 has none", got)
	}
	if got := byName.Racks(2); got != nil {
		t.Errorf("racks of no partition: %q", got)
	}
	if _, ok := c.Topic("none"); ok {
		t.Error("there is no such topic")
	}
	if _, ok := c.TopicByID(kafkaid.ID{9}); ok {
		t.Error("there is no such id")
	}
	if got := slices.Collect(c.TopicNames()); !slices.Equal(got, []string{"t", "u"}) {
		t.Errorf("topics %q", got)
	}
	for name := range c.TopicNames() {
		if name != "t" {
			t.Errorf("%q after the end", name)
		}
		break
	}
	if got := c.GroupConfig("g"); len(got) != 1 || got["consumer.session.timeout.ms"] != "45000" { // Raised to the broker's minimum.
		t.Errorf("settings of g: %v", got)
	}
	if got := c.GroupConfig("h"); len(got) != 0 {
		t.Errorf("settings of h: %v", got)
	}
}
