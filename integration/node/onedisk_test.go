package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
)

// configureByVariables returns a way to configure a node as the image with this prefix does.
func configureByVariables(prefix string, more ...string) func(*testing.T, *integration.MoldauBroker, []string) []string {
	return func(_ *testing.T, b *integration.MoldauBroker, settings []string) []string {
		b.Env = append(b.Env, more...)
		for _, s := range settings {
			name, value, _ := strings.Cut(s, "=")
			b.Env = append(b.Env, prefix+strings.ToUpper(strings.ReplaceAll(name, ".", "_"))+"="+value)
		}
		return []string{"--from-environment"}
	}
}

func TestThreeNodesSurviveEachDiskByDefault(t *testing.T) {
	for name, configure := range map[string]func(t *testing.T, b *integration.MoldauBroker, settings []string) (args []string){
		"properties": func(t *testing.T, _ *integration.MoldauBroker, settings []string) []string {
			file := filepath.Join(t.TempDir(), "server.properties")
			if err := os.WriteFile(file, []byte(strings.Join(settings, "\n")), 0o600); err != nil {
				t.Fatal(err)
			}
			return []string{"--config", file}
		},
		"flags": func(_ *testing.T, _ *integration.MoldauBroker, settings []string) (args []string) {
			for _, s := range settings {
				args = append(args, "--set", s)
			}
			return args
		},
		"variables of a compose file": configureByVariables("KAFKA_", "CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qk"),
		"variables of Bitnami":        configureByVariables("KAFKA_CFG_"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var nodes []*integration.MoldauBroker
			var controllers, voters []string
			for i := range 3 {
				nodes, controllers = append(nodes, integration.NewMoldauBroker(t)), append(controllers, integration.FindFreeAddr(t))
				nodes[i].Address, voters = integration.FindFreeAddr(t), append(voters, fmt.Sprintf("%d@%s", i+1, controllers[i]))
			}
			args := map[*integration.MoldauBroker][]string{}
			for i, b := range nodes {
				args[b] = configure(t, b, []string{
					fmt.Sprint("node.id=", i+1), "process.roles=broker,controller", "log.dirs=" + b.DataDir, "controller.listener.names=CONTROLLER",
					"listeners=PLAINTEXT://" + b.Address + ",CONTROLLER://" + controllers[i], "controller.quorum.voters=" + strings.Join(voters, ","),
				})
			}
			cluster.DestroyEachDisk(t, nodes, func(b *integration.MoldauBroker) { b.StartProcess(t, append([]string{"serve"}, args[b]...)) })
		})
	}
}
