package containers

import (
	"strings"
	"testing"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"
)

// TestUserBeforeTheStart checks the tools with --zookeeper: before the first start, in another container while the broker runs,
// and before a restart.
func TestUserBeforeTheStart(t *testing.T) {
	t.Parallel()
	p := newZooKeeperProject(t, "first-user.yml")
	logIn := func(user, mechanism, password string) {
		t.Helper()
		p.waitForOutput(t, "MOLDAU_PASSWORD="+password+" moldau topics list -b kafka:9093 --user "+user+" --mechanism "+mechanism, "orders")
	}
	p.mustRun(t, "up", "-d")
	p.mustExec(t, "cub zk-ready zookeeper:2181 60 && kafka-topics --zookeeper zookeeper:2181 --create --topic orders")
	logIn("alice", "SCRAM-SHA-256", "one")
	p.mustExec(t, "kafka-configs --zookeeper zookeeper:2181 --alter --user bob --add-config 'SCRAM-SHA-256=[password=a],SCRAM-SHA-512=[password=b]'")
	logIn("bob", "SCRAM-SHA-512", "b")
	p.mustRun(t, "restart", "kafka")
	logIn("alice", "SCRAM-SHA-512", "two")
}

// TestRedpandaCluster checks both ways in which files for Redpanda form a cluster. It must survive the loss of its first node.
func TestRedpandaCluster(t *testing.T) {
	const all = "--seeds node-0:33145,node-1:33145,node-2:33145"
	for name, env := range map[string][]string{
		"all are seeds":       {"FIRST_SEEDS=" + all, "SEEDS=" + all},
		"the first one leads": {"FIRST_SEEDS=", "SEEDS=--seeds node-0:33145"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newComposeProject(t, "../../integration/containers/redpanda.yml")
			p.env = append(p.env, env...)
			p.mustRun(t, "up", "-d")
			p.waitForOutput(t, "rpk cluster health -X admin.hosts=node-2:9644", "[0 1 2]")
			p.waitForOutput(t, "moldau cluster -b node-1:9092 | grep -cE 'voter|leader$'", "3")
			p.mustExec(t, "rpk topic create numbers -r 3 --brokers node-1 && seq 3 | rpk topic produce numbers --brokers node-1")
			p.mustRun(t, "kill", "node-0")
			p.waitForOutput(t, `timeout 20 rpk topic consume numbers -n 3 -f '%v ' --brokers node-1`, "1 2 3 ")
		})
	}
}

// TestStartScripts starts the broker through the scripts of the other images. A script of the user must run once, before the broker.
func TestStartScripts(t *testing.T) {
	const initScript = "/docker-entrypoint-initdb.d/first.sh"
	for command, want := range map[string]string{
		"/etc/kafka/docker/run": "ran\n",
		"/opt/bitnami/scripts/kafka/setup.sh && exec /entrypoint.sh /run.sh": "ran\n",
		"start-kafka.sh": "",
		"/opt/bitnami/scripts/kafka/setup.sh; echo broker.rack=r >>$KAFKA_CONF_FILE; " +
			"/run.sh & kafka-configs --bootstrap-server localhost:9092 --describe --all --broker 1 | grep -c broker.rack=r >>/tmp/said; wait": "ran\n1\n",
		// Scripts append commands that need the settings.
		"echo 'grep -c partitions=7 /etc/kafka/kafka.properties >/tmp/said' >>/etc/confluent/docker/ensure; /etc/confluent/docker/run": "1\n",
	} {
		t.Run(command, func(t *testing.T) {
			c := startContainer(t, testcontainers.WithCmd("sh", "-c", command), testcontainers.WithEnv(map[string]string{"KAFKA_NUM_PARTITIONS": "7"}),
				testcontainers.WithFiles(testcontainers.ContainerFile{Reader: strings.NewReader("echo ran >>/tmp/said"), ContainerFilePath: initScript, FileMode: 0o644}),
				testcontainers.WithWaitStrategy(wait.ForLog(ready).AsRegexp()))
			eventually(t, "the scripts to write "+want, func() bool {
				got, _ := execInContainer(t, c, "sh", "-c", "cat /tmp/said 2>/dev/null")
				return got == want
			})
		})
	}
}
