package containers

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"
	"github.com/twmb/franz-go/pkg/kadm"
)

// TestSize checks the size of the compressed image, as "make image" prints it.
func TestSize(t *testing.T) {
	const maxBytes = 25_000_000 // docs/reference/image.md promises this.
	docker, err := testcontainers.NewDockerClientWithOpts(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer docker.Close()
	tar, err := docker.ImageSave(t.Context(), []string{imageName()})
	if err != nil {
		t.Fatal(err)
	}
	defer tar.Close()
	gzip := exec.CommandContext(t.Context(), "gzip") // The output of compress/gzip changes by 2 % between releases of Go.
	gzip.Stdin = tar
	compressed, err := gzip.Output()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d bytes compressed", len(compressed))
	if len(compressed) < 1_000_000 || len(compressed) > maxBytes {
		t.Errorf("the image has %d bytes compressed, want at most %d and more than none", len(compressed), maxBytes)
	}
}

// TestHealthy checks that the normal image and the scratch image become healthy without any
// configuration, and that they include Kafka's tools. It runs each image as its default user and as
// an unknown user.
func TestHealthy(t *testing.T) {
	for _, image := range []string{imageName(), imageName() + "-scratch"} {
		for _, user := range []string{"", "4321:4321"} {
			t.Run(image+" as "+user, func(t *testing.T) {
				c := startContainer(t, testcontainers.WithImage(image), testcontainers.WithWaitStrategy(wait.ForHealthCheck()),
					testcontainers.WithConfigModifier(func(cfg *container.Config) {
						if user != "" {
							cfg.User = user
						}
					}))
				produce(t, containerIP(t, c)+":9092", "numbers", 0, 10)
				consume(t, containerIP(t, c)+":9092", "numbers", 10)
				out, code := execInContainer(t, c, "moldau", "tool", "kafka-topics", "--bootstrap-server", "localhost:9092", "--list")
				if code != 0 || !strings.HasSuffix(out, "numbers\n") {
					t.Errorf("kafka-topics printed %q (exit code %d), want numbers at last", out, code)
				}
			})
		}
	}
}

// TestShell checks that typical shell commands of users and compose files work in the image.
func TestShell(t *testing.T) {
	c := startContainer(t, testcontainers.WithWaitStrategy(wait.ForLog(ready).AsRegexp()))
	for command, want := range map[string]string{
		"hostname -i | cut -d. -f4 | grep -c .":                            "1\n",
		"printf 'a\\nb\\n' > /tmp/x && sed -i /a/d /tmp/x && cat /tmp/x":   "b\n",
		"/usr/bin/env bash -c 'x=(1 2 3); [[ ${#x[@]} == 3 ]] && echo ok'": "ok\n",
		"sleep 0.1 && pwd": "/opt/kafka\n",
		"bash /opt/kafka/bin/kafka-topics.sh --version":                   "4.4.0\n",
		"sh /usr/bin/kafka-topics --version":                              "4.4.0\n",
		"/__cacert_entrypoint.sh echo ok":                                 "ok\n",
		"mkdir /kafka/logs /data/logs":                                    "",
		"exec pgrep -f 'kafka[.]Kafka' >/dev/null":                        "",
		"pgrep -x java; echo $?":                                          "1\n",
		"id -u; id -g":                                                    "1000\n0\n",
		"echo x >> /etc/confluent/docker/ensure":                          "",
		"touch /opt/kafka/config/x /etc/kafka/x":                          "",
		"grep ^listeners= /etc/kafka/kafka.properties":                    "listeners=PLAINTEXT://:9092\n",
		"cd /opt/bitnami/kafka/bin && ./kafka-topics.sh --version":        "4.4.0\n",
		"$KAFKA_HOME/bin/kafka-topics.sh --version":                       "4.4.0\n",
		"/entrypoint.sh grep -c ^listeners= $KAFKA_CONF_FILE":             "1\n",
		"exec 3<>/dev/tcp/localhost/9092 && nc localhost 9092 </dev/null": "",
		"curl -s localhost:1; echo $?":                                    "7\n",
		"for p in $(busybox --list); do [ -x /bin/$p ] || echo $p; done":  "",
		"moldau topics list -b localhost:9092 | wc -l":                    "1\n",
	} {
		if out, code := execInContainer(t, c, "sh", "-c", command); code != 0 || out != want {
			t.Errorf("%s: printed %q and exit code %d, want %q", command, out, code, want)
		}
	}
}

// TestQuickStart runs Kafka's quick start with the image's own settings file, and finds and stops the broker as scripts do.
func TestQuickStart(t *testing.T) {
	c := startContainer(t, testcontainers.WithWaitStrategy(wait.ForLog(ready).AsRegexp()), testcontainers.WithCmd("sh", "-c",
		"bin/kafka-storage.sh format --standalone -t $(bin/kafka-storage.sh random-uuid) -c config/server.properties && "+
			"bash bin/kafka-server-start.sh config/server.properties; sleep 600"))
	if out, code := execInContainer(t, c, "sh", "-c", "pgrep -f 'kafka[.]Kafka' && kafka-server-stop"); code != 0 {
		t.Errorf("exit code %d: %s", code, out)
	}
}

// TestLaunchWithoutConfigure checks that the quick start's settings do not take the data off the image's volume.
func TestLaunchWithoutConfigure(t *testing.T) {
	c := startContainer(t, testcontainers.WithWaitStrategy(wait.ForLog(ready).AsRegexp()), testcontainers.WithCmd("/etc/confluent/docker/launch"))
	if out, code := execInContainer(t, c, "ls", "/var/lib/kafka/data/meta.properties"); code != 0 {
		t.Error(out)
	}
}

// TestDialects checks that the broker applies settings from Bitnami-style variables, from KAFKA_
// variables and from a mounted file. Unknown variables and JVM variables must not prevent the start.
func TestDialects(t *testing.T) {
	for name, tc := range map[string]struct {
		env   map[string]string
		files []testcontainers.ContainerFile
		nodes int32
		parts int // The default partition count of a new topic.
	}{
		"bitnami": {
			env: map[string]string{
				"KAFKA_CFG_NODE_ID": "0", "KAFKA_CFG_PROCESS_ROLES": "controller,broker", "KAFKA_CFG_NUM_PARTITIONS": "4",
				"KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@kafka:9093", "ALLOW_PLAINTEXT_LISTENER": "yes",
				"KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER", "KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
				"KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
			},
			nodes: 0, parts: 4,
		},
		"a mounted file and a variable over it": {
			env: map[string]string{"KAFKA_NUM_PARTITIONS": "5"},
			files: []testcontainers.ContainerFile{{
				Reader:            strings.NewReader("node.id=7\nnum.partitions=2\nlisteners=PLAINTEXT://:9092\n"),
				ContainerFilePath: "/mnt/shared/config/server.properties", FileMode: 0o644,
			}},
			nodes: 7, parts: 5,
		},
		"wurstmeister's commands": {
			env: map[string]string{
				"HOSTNAME_COMMAND": "hostname -i", "PORT_COMMAND": "echo 9092", "BROKER_ID_COMMAND": "expr 2 + 3",
				"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://_{HOSTNAME_COMMAND}:_{PORT_COMMAND}",
			},
			nodes: 5, parts: 1,
		},
		"what is unknown, and what is for a JVM": {
			env: map[string]string{
				"KAFKA_HEAP_OPTS": "-Xmx1g", "KAFKA_JMX_PORT": "9101", "KAFKA_NO_SUCH_KEY": "1", "KAFKA_HEAP_OPT": "-Xmx1g",
				"KAFKA_NUM_PARTITIONS": "3",
			},
			nodes: 1, parts: 3,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startContainer(t, testcontainers.WithEnv(tc.env), testcontainers.WithFiles(tc.files...),
				testcontainers.WithWaitStrategy(wait.ForLog(ready).AsRegexp()))
			adm := kadm.NewClient(newClient(t, containerIP(t, c)+":9092"))
			if _, err := adm.CreateTopic(t.Context(), -1, -1, nil, "t"); err != nil {
				t.Fatal(err)
			}
			topics, err := adm.ListTopics(t.Context(), "t")
			if err != nil || len(topics["t"].Partitions) != tc.parts {
				t.Errorf("%d partitions (%v), want %d", len(topics["t"].Partitions), err, tc.parts)
			}
			meta, err := adm.BrokerMetadata(t.Context())
			if err != nil || !slices.Equal(meta.Brokers.NodeIDs(), []int32{tc.nodes}) {
				t.Errorf("nodes %v (%v), want %d", meta.Brokers.NodeIDs(), err, tc.nodes)
			}
		})
	}
}

// TestRefusals checks that the container exits and logs the reason if the broker cannot provide a
// security feature that the environment variables ask for.
func TestRefusals(t *testing.T) {
	for name, tc := range map[string]struct {
		env  map[string]string
		says string
	}{
		"users of bitnami need a SASL listener": {map[string]string{"KAFKA_CLIENT_USERS": "alice"}, "KAFKA_CLIENT_USERS has no effect"},
		"the JAAS file must exist": {
			map[string]string{"KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092", "KAFKA_OPTS": "-Djava.security.auth.login.config=/jaas.conf"},
			"JAAS file: open /jaas.conf",
		},
		"a placeholder needs its command": {map[string]string{"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://_{HOSTNAME_COMMAND}:9092"}, "_{HOSTNAME_COMMAND} stays"},
		"a command must print a value":    {map[string]string{"HOSTNAME_COMMAND": "docker info | cut -c1"}, "HOSTNAME_COMMAND has printed nothing"},
		"TLS needs a certificate":         {map[string]string{"KAFKA_LISTENERS": "SASL_SSL://:9092"}, "there is no certificate"},
		"a custom authorizer cannot run":  {map[string]string{"KAFKA_AUTHORIZER_CLASS_NAME": "com.example.Authorizer"}, "authorizer.class.name"},
	} {
		t.Run(name, func(t *testing.T) {
			c := startContainer(t, testcontainers.WithEnv(tc.env), testcontainers.WithWaitStrategy(wait.ForExit()))
			state, err := c.State(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if log := logOf(t, c); state.ExitCode == 0 || !strings.Contains(log, tc.says) {
				t.Errorf("exit code %d, want another; the log is\n%s\nwithout %q", state.ExitCode, log, tc.says)
			}
		})
	}
}
