package broker

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/protocol/config"
)

func TestParseQuorum(t *testing.T) {
	three := []voter{{1, "a", 9093}, {2, "b", 9093}, {3, "::1", 9093}}
	tests := map[string]struct {
		roles, voters, servers string
		node                   int32
		want                   quorumSettings
		alone                  bool
		err                    string
	}{
		"a node that names nobody":          {roles: "broker,controller", node: 1, alone: true},
		"static voters in any order":        {roles: "controller", voters: "3@[::1]:9093,1@a:9093, 2@b:9093", node: 2, want: quorumSettings{Voters: three}},
		"this node is the only voter":       {roles: "broker,controller", voters: "1@a:9093", node: 1, want: quorumSettings{Voters: three[:1]}, alone: true},
		"a broker beside its controllers":   {roles: "broker", voters: "1@a:9093,2@b:9093,3@[::1]:9093", node: 7, want: quorumSettings{Voters: three}},
		"bootstrap servers":                 {roles: "broker", servers: "a:9093,b:9093,a:9093", node: 7, want: quorumSettings{Servers: []string{"a:9093", "b:9093"}}},
		"voters win over bootstrap servers": {roles: "broker", voters: "1@a:9093", servers: "z:1", node: 7, want: quorumSettings{Voters: three[:1]}},

		"a controller that is no voter":    {roles: "controller", voters: "1@a:9093", node: 2, err: "has to be in the list"},
		"a voter that is no controller":    {roles: "broker", voters: "1@a:9093", node: 1, err: "must not be in the list"},
		"a broker that knows nobody":       {roles: "broker", node: 1, err: "needs the addresses"},
		"two voters with one id":           {roles: "controller", voters: "1@a:9093,1@b:9093", node: 1, err: "same id"},
		"a voter without an id":            {roles: "controller", voters: "a:9093", node: 1, err: "ID@HOST:PORT"},
		"a voter without a port":           {roles: "controller", voters: "1@a", node: 1, err: "HOST:PORT"},
		"a port that nobody can listen on": {roles: "controller", voters: "1@a:0", node: 1, err: "1 to 65535"},
		"a server without a host":          {roles: "broker", servers: ":9093", node: 1, err: "HOST:PORT"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			r, err := parseRoles(tt.roles)
			if err != nil {
				t.Fatal(err)
			}
			got, err := parseQuorum(config.LayeredSettings{Static: map[string]string{
				"controller.quorum.voters": tt.voters, "controller.quorum.bootstrap.servers": tt.servers,
			}}.BrokerSettingGetter(), tt.node, r)
			if tt.err != "" {
				if err == nil || !strings.Contains(err.Error(), tt.err) {
					t.Errorf("error %v, want one that says %q", err, tt.err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Error(diff)
			}
			if got.IsSingleNode(tt.node) != tt.alone {
				t.Errorf("alone %v, want %v", got.IsSingleNode(tt.node), tt.alone)
			}
		})
	}
}

func TestParseRoles(t *testing.T) {
	for text, want := range map[string]processRoles{
		"broker": {Broker: true}, "controller": {Controller: true}, "controller, broker": {Broker: true, Controller: true},
	} {
		if got, err := parseRoles(text); err != nil || got != want {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "leader", "broker;controller"} {
		if _, err := parseRoles(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestClusterIDFollowsFromVoters(t *testing.T) {
	id := func(text string) string {
		voters, err := parseVoters(text)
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

// TestAlone checks that a node counts as a single-node cluster only if its settings name no other
// node. It also checks the cluster id with which the node would format its directory.
func TestAlone(t *testing.T) {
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
			s, err := resolveSettings(Config{Dir: "d", Settings: tt.settings})
			if err != nil {
				t.Fatal(err)
			}
			id, err := s.newClusterID()
			if s.isSingleNode() != tt.alone || (err != nil) != (tt.id == "-") || err == nil && tt.id != "" && id != tt.id {
				t.Errorf("alone %v, cluster id %q, %v", s.isSingleNode(), id, err)
			}
		})
	}
}
