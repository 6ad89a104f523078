package formation

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func testController(id int32) UnformattedController {
	return UnformattedController{ID: id, Directory: kafkaid.ID{1, byte(id)}, Host: "host", Port: uint16(9000 + id)}
}

func TestDecide(t *testing.T) {
	one, two, three := testController(1), testController(2), testController(3)
	wiped := two
	wiped.Directory = kafkaid.ID{9}
	servers := []string{"a", "b", "c"}
	tests := map[string]struct {
		self     *UnformattedController
		answers  map[string]ClusterIDProbeResponse
		want     BootstrapPlan
		conflict bool
	}{
		"nobody answers":           {&one, nil, BootstrapPlan{Wait: servers}, false},
		"one controller is not up": {&one, map[string]ClusterIDProbeResponse{"a": {Node: one}, "c": {Node: three}}, BootstrapPlan{Wait: []string{"b"}}, false},
		"all are empty":            {&two, map[string]ClusterIDProbeResponse{"a": {Node: three}, "b": {Node: two}, "c": {Node: one}}, BootstrapPlan{Found: []UnformattedController{one, two, three}}, false},
		"one address names a node twice": {
			&two, map[string]ClusterIDProbeResponse{"a": {Node: one}, "b": {Node: two}, "c": {Node: one}}, BootstrapPlan{Found: []UnformattedController{one, two}}, false,
		},
		"a cluster exists, others are down":    {&one, map[string]ClusterIDProbeResponse{"b": {ClusterID: "x"}}, BootstrapPlan{Join: "x"}, false},
		"a cluster exists beside empty nodes":  {&one, map[string]ClusterIDProbeResponse{"a": {Node: one}, "b": {ClusterID: "x"}, "c": {Node: three}}, BootstrapPlan{Join: "x"}, false},
		"a node that is not in the list waits": {&UnformattedController{ID: 4, Directory: kafkaid.ID{4}}, map[string]ClusterIDProbeResponse{"a": {Node: one}, "b": {Node: two}, "c": {Node: three}}, BootstrapPlan{Wait: servers}, false},
		"a broker founds nothing":              {nil, map[string]ClusterIDProbeResponse{"a": {Node: one}, "b": {Node: two}, "c": {Node: three}}, BootstrapPlan{Wait: servers}, false},
		"two clusters":                         {&one, map[string]ClusterIDProbeResponse{"a": {ClusterID: "x"}, "b": {ClusterID: "y"}}, BootstrapPlan{}, true},
		"two nodes with one id":                {&one, map[string]ClusterIDProbeResponse{"a": {Node: one}, "b": {Node: two}, "c": {Node: wiped}}, BootstrapPlan{}, true},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			got, err := ChooseBootstrapPlan(tt.self, servers, tt.answers)
			var conflict *BootstrapConflictError
			if errors.As(err, &conflict) != tt.conflict {
				t.Fatalf("error %v", err)
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestFoundersAgree checks that unformatted controllers always form one cluster. They probe each
// other in a random order, each has the address list in a different order, and some of them restart.
func TestFoundersAgree(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := rapid.IntRange(1, 5).Draw(rt, "nodes")
		nodes := map[string]UnformattedController{}
		var servers []string
		for i := range n {
			nodes[string(rune('a'+i))] = testController(int32(i))
			servers = append(servers, string(rune('a'+i)))
		}
		clusters, heard, up := map[string]string{}, map[string]map[string]ClusterIDProbeResponse{}, map[string]bool{}
		for len(clusters) < n {
			who := rapid.SampledFrom(servers).Draw(rt, "who")
			if clusters[who] != "" {
				continue
			}
			if !up[who] || rapid.IntRange(0, 9).Draw(rt, "restart") == 0 {
				up[who], heard[who] = true, map[string]ClusterIDProbeResponse{} // A restart keeps the directory id.
			}
			if whom := rapid.SampledFrom(servers).Draw(rt, "whom"); up[whom] {
				heard[who][whom] = ClusterIDProbeResponse{ClusterID: clusters[whom]}
				if clusters[whom] == "" {
					heard[who][whom] = ClusterIDProbeResponse{Node: nodes[whom]}
				}
			}
			self := nodes[who]
			plan, err := ChooseBootstrapPlan(&self, rapid.Permutation(servers).Draw(rt, "order"), heard[who])
			if err != nil {
				rt.Fatal(err)
			}
			switch {
			case plan.Found != nil:
				id := DeriveClusterID(plan.Found)
				clusters[who] = string(id[:])
			case plan.Join != "":
				clusters[who] = plan.Join
			}
		}
		for who, id := range clusters {
			if id != clusters["a"] {
				rt.Fatalf("nodes a and %s are in two clusters", who)
			}
		}
	})
}
