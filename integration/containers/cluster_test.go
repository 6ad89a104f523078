package containers

import (
	"fmt"
	"slices"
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

// TestThreeContainersSurviveEachVolumeByDefault destroys the volume of each node in turn. No acknowledged record and no
// committed offset may be lost, although neither the files nor the requests name a replication factor.
func TestThreeContainersSurviveEachVolumeByDefault(t *testing.T) {
	for name, newProject := range map[string]func(*testing.T) *composeProject{
		"cluster.yml": func(t *testing.T) *composeProject { return newComposeProject(t, "cluster.yml") },
		"ZooKeeper":   func(t *testing.T) *composeProject { return newZooKeeperProject(t, "addresses.yml") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const b = " -b kafka-1:19092,kafka-2:19092,kafka-3:19092"
			p := newProject(t)
			p.mustRun(t, "up", "-d")
			p.waitForOutput(t, "moldau cluster"+b, "3 brokers")
			p.mustExec(t, "moldau topics create orders -p 3"+b)

			var written []string
			wantRead := func(flags string, want []string) {
				t.Helper()
				got := strings.Fields(p.mustExec(t, "moldau consume orders"+flags+b))
				if slices.Sort(got); !slices.Equal(got, want) {
					t.Fatalf("consume%s has read %v, want %v", flags, got, want)
				}
			}
			writeAndRead := func() {
				t.Helper()
				for partition := range 3 {
					value := fmt.Sprintf("%02d", len(written))
					p.mustExec(t, fmt.Sprintf("echo %s | moldau produce orders -p %d%s", value, partition, b))
					written = append(written, value)
				}
				wantRead(" --group billing", written[len(written)-3:])
				wantRead("", written)
			}

			writeAndRead()
			for _, id := range []string{"1", "2", "3"} {
				p.destroyWithVolume(t, "kafka-"+id)
				writeAndRead()
				p.mustRun(t, "up", "-d", "--no-deps", "kafka-"+id)
				eventually(t, "a cluster without problems and risks", func() bool {
					out, err := p.exec(t, "moldau cluster status"+b)
					if strings.Contains(out, "has a new disk and does not vote") {
						_, _ = p.exec(t, "moldau cluster replace "+id+" --apply"+b) // The next status shows the result.
					}
					return err == nil && strings.Count(out, " up ") == 3
				})
				writeAndRead()
			}
		})
	}
}

// destroyWithVolume kills the container of a service, and removes it and the volume with its data.
func (p *composeProject) destroyWithVolume(t *testing.T, service string) {
	t.Helper()
	id := strings.TrimSpace(p.mustRun(t, "ps", "-q", service))
	runDocker(t, "exec", id, "test", "-f", "/var/lib/kafka/data/meta.properties")
	volume := runDocker(t, "inspect", "-f", `{{range .Mounts}}{{if eq .Destination "/var/lib/kafka/data"}}{{.Name}}{{end}}{{end}}`, id)
	runDocker(t, "rm", "-fv", id)
	runDocker(t, "volume", "rm", "-f", strings.TrimSpace(volume)) // A volume with a name outlives its container.
}

// waitForOutput repeats a shell command until the command succeeds and its output contains want.
func (p *composeProject) waitForOutput(t *testing.T, line, want string) {
	t.Helper()
	eventually(t, want+" from "+line, func() bool {
		out, err := p.exec(t, line)
		return err == nil && strings.Contains(out, want)
	})
}
