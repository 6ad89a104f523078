package node

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

// The test needs processes, because the nodes of brokertest do not log in to each other.
func TestApplyLeavesTheUserOfTheNodesAlone(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	free := func() []string {
		return []string{integration.FindFreeAddr(t), integration.FindFreeAddr(t), integration.FindFreeAddr(t)}
	}
	c := cluster.NewStopped(t, free(), free())
	c.EnableSecurity(t)
	c.Start(t)
	const listed, refusal = "users: [{name: node, passwordEnv: NODE}]", "the nodes log in to each other as user node"
	for _, tc := range []struct{ file, password, want string }{
		{listed, "other", refusal},
		{"users: []", "", refusal},
		{listed, "node-secret", "nothing to change"},
	} {
		t.Setenv("NODE", tc.password)
		apply := c.Command(t.Context(), "apply", "-f", "-", "--delete", "users")
		apply.Stdin = strings.NewReader(tc.file)
		if out, err := apply.CombinedOutput(); !strings.Contains(string(out), tc.want) || (err != nil) != (tc.want == refusal) {
			t.Errorf("%s with the password %q: want %q, got %v:\n%s", tc.file, tc.password, tc.want, err, out)
		}
	}
}
