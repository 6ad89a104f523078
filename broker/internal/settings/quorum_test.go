package settings

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/protocol/config"
)

func TestParseQuorum(t *testing.T) {
	three := []Voter{{1, "a", 9093}, {2, "b", 9093}, {3, "::1", 9093}}
	tests := map[string]struct {
		roles, voters, servers string
		node                   int32
		want                   Quorum
		alone                  bool
		err                    string
	}{
		"a node that names nobody":          {roles: "broker,controller", node: 1, alone: true},
		"static voters in any order":        {roles: "controller", voters: "3@[::1]:9093,1@a:9093, 2@b:9093", node: 2, want: Quorum{Voters: three}},
		"this node is the only voter":       {roles: "broker,controller", voters: "1@a:9093", node: 1, want: Quorum{Voters: three[:1]}, alone: true},
		"a broker beside its controllers":   {roles: "broker", voters: "1@a:9093,2@b:9093,3@[::1]:9093", node: 7, want: Quorum{Voters: three}},
		"bootstrap servers":                 {roles: "broker", servers: "a:9093,b:9093,a:9093", node: 7, want: Quorum{Servers: []string{"a:9093", "b:9093"}}},
		"voters win over bootstrap servers": {roles: "broker", voters: "1@a:9093", servers: "z:1", node: 7, want: Quorum{Voters: three[:1]}},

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
	for text, want := range map[string]Roles{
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

func TestNodesOfOneMachineFindEachOther(t *testing.T) {
	for _, tc := range []struct{ own, servers, others string }{
		{"127.0.0.1", "127.0.0.1:9093,127.0.0.2:9093,127.0.0.3:9093", "127.0.0.2:9093,127.0.0.3:9093"},
		{"127.0.0.2", "localhost:9093,127.0.0.2:9093,127.0.0.3:9093", "127.0.0.3:9093,localhost:9093"},
		{"localhost", "127.0.0.1:9093", ""},
		{"", "localhost:9093", ""},
	} {
		s, err := Parse(map[string]string{
			"process.roles": "broker,controller", "node.id": "1", "controller.listener.names": "CONTROLLER", "controller.quorum.bootstrap.servers": tc.servers,
			"listeners": "PLAINTEXT://localhost:9092,CONTROLLER://" + tc.own + ":9093",
		}, t.TempDir(), "")
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(slices.Sorted(slices.Values(s.Quorum.Servers)), ","); got != tc.others || !s.Quorum.ListsSelf {
			t.Errorf("the node on %q takes %q for the others, want %q", tc.own, got, tc.others)
		}
	}
}
