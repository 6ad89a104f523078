package datadir

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker/internal/settings"
)

func TestClusterIDFollowsFromVoters(t *testing.T) {
	id := func(text string) string {
		voters, err := settings.ParseVoters(text)
		if err != nil {
			t.Fatal(err)
		}
		return clusterIDFromVoters(voters)
	}
	first := id("1@a:9093,2@b:9093,3@c:9093")
	if len(first) != 22 || strings.HasPrefix(first, "-") {
		t.Errorf("%q is no cluster id of Kafka's form", first)
	}
	if other := id("3@c:9093,1@a:9093,2@b:9093"); other != first {
		t.Errorf("another order gives another id: %s and %s", first, other)
	}
	if other := id("1@a:9093,2@b:9093,3@c:9094"); other == first {
		t.Error("another list gives the same id")
	}
}

// TestNewClusterID checks that a node counts as a single-node cluster only if its settings name no other
// node. It also checks the cluster id with which the node would format its directory.
func TestNewClusterID(t *testing.T) {
	listeners := "PLAINTEXT://:9092,CONTROLLER://:9093"
	for name, tt := range map[string]struct {
		settings map[string]string
		alone    bool
		id       string // The new cluster id. "" means a random id, and "-" means an error.
	}{
		"no settings":                {nil, true, ""},
		"Kafka's own settings":       {map[string]string{"listeners": listeners, "controller.quorum.bootstrap.servers": "localhost:9093"}, true, ""},
		"its own name":               {map[string]string{"listeners": listeners, "advertised.listeners": "PLAINTEXT://kafka:9092", "controller.quorum.bootstrap.servers": "kafka:9093"}, true, ""},
		"another port":               {map[string]string{"listeners": listeners, "controller.quorum.bootstrap.servers": "localhost:9094"}, false, "-"},
		"another host":               {map[string]string{"listeners": listeners, "controller.quorum.bootstrap.servers": "localhost:9093,other:9093"}, false, "-"},
		"the only voter":             {map[string]string{"listeners": listeners, "controller.quorum.voters": "1@anything:9093"}, true, ""},
		"one of two voters":          {map[string]string{"listeners": listeners, "controller.quorum.voters": "1@a:9093,2@b:9093"}, false, "xLHavau2QJmNUqwWHhMnhQ"},
		"a broker beside two voters": {map[string]string{"node.id": "3", "process.roles": "broker", "controller.quorum.voters": "2@b:9093,1@a:9093"}, false, "xLHavau2QJmNUqwWHhMnhQ"},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := settings.Parse(tt.settings, "d", "")
			if err != nil {
				t.Fatal(err)
			}
			id, err := newClusterID(s)
			if s.IsSingleNode() != tt.alone || (err != nil) != (tt.id == "-") || err == nil && tt.id != "" && id != tt.id {
				t.Errorf("alone %v, cluster id %q, %v", s.IsSingleNode(), id, err)
			}
		})
	}
}
