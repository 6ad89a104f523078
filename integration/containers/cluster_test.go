package containers

import (
	"strings"
	"testing"
)

// TestComposeCluster checks that a cluster of containers keeps its records when a partition leader is
// killed. After the node restarts, kafka-leader-election must make it the leader again.
func TestComposeCluster(t *testing.T) {
	for file, tc := range map[string]struct {
		replicas string // The node ids of kafka-2, kafka-3 and kafka-1.
		others   []string
		parts    string // The partition count of an automatically created topic.
	}{
		"cluster.yml":          {replicas: "2:3:1", parts: "1"},
		"cluster-isolated.yml": {replicas: "5:6:4", parts: "2", others: []string{"controller-1", "controller-2", "controller-3"}},
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			p := newComposeProject(t, file)
			p.mustRun(t, "up", "-d")
			for _, service := range append(tc.others, "kafka-1", "kafka-2", "kafka-3") {
				p.waitUntilHealthy(t, service)
			}
			p.waitForOutput(t, "moldau cluster -b $BOOTSTRAP", "3 brokers")
			p.mustExec(t, "echo 1 | kafka-console-producer --bootstrap-server $BOOTSTRAP --topic made-by-its-writer")
			p.waitForTopic(t, "made-by-its-writer "+tc.parts)
			p.mustExec(t, "kafka-topics --bootstrap-server $BOOTSTRAP --create --topic numbers --replica-assignment "+tc.replicas)
			produce(t, p.addr, "numbers", 0, 100)
			if file == "cluster.yml" {
				p.checkConsole(t, "kafka-3")
			}

			p.mustRun(t, "kill", "kafka-2")
			produce(t, p.addr, "numbers", 100, 200)
			p.mustRun(t, "start", "kafka-2")
			p.waitForOutput(t, "kafka-leader-election --bootstrap-server $BOOTSTRAP --election-type preferred --topic numbers --partition 0",
				"Successfully completed")
			consume(t, p.addr, "numbers", 200)
		})
	}
}

// waitForOutput repeats a shell command until the command succeeds and its output contains want.
func (p *composeProject) waitForOutput(t *testing.T, line, want string) {
	t.Helper()
	eventually(t, want+" from "+line, func() bool {
		out, err := p.exec(t, line)
		return err == nil && strings.Contains(out, want)
	})
}
