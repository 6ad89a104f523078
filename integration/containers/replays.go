package containers

import (
	"fmt"
	"maps"
	"strings"
)

// containerStartupSpec describes how a Testcontainers module for a language other than Go starts a Kafka
// container. The container first waits for a startup script. When the module knows the mapped port,
// it copies the script into the container. It then waits for a log line that shows that the broker
// is ready.
type containerStartupSpec struct {
	env        map[string]string
	entrypoint []string // Nil keeps the image's entrypoint.
	command    []string
	port       string // The port for clients outside of the container.
	script     string // The path of the script in the container.
	mode       int64
	// body returns the text of the startup script, given the container's mapped HOST:PORT,
	// host name and IP address.
	body func(mapped, hostname, ip string) string
	// byUser is true if the startup script is created by a shell inside the container, so that the
	// container's user owns the file.
	byUser bool
	waits  string // A regular expression for the log line to wait for.
	prints string // Expected output of the tools that the script calls, or empty.
}

// buildWaitAndRunScriptCommand returns a command that waits for a script and runs it.
func buildWaitAndRunScriptCommand(test, script, runs string) string {
	return fmt.Sprintf("while [ ! %s %s ]; do sleep 0.1; done; %s", test, script, runs)
}

func joinLines(l ...string) string { return strings.Join(l, "\n") + "\n" }

// commonEnv returns the environment variables that almost all Testcontainers modules set, plus the
// given extra variables.
func commonEnv(more map[string]string) map[string]string {
	env := map[string]string{
		"KAFKA_BROKER_ID":                                "1",
		"KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR":         "1",
		"KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS":             "1",
		"KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
		"KAFKA_TRANSACTION_STATE_LOG_MIN_ISR":            "1",
		"KAFKA_LOG_FLUSH_INTERVAL_MESSAGES":              "9223372036854775807",
		"KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS":         "0",
		"KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE":         "false",
	}
	maps.Copy(env, more)
	return env
}

// kraftEnv returns the environment variables for a combined broker and controller. Clients use the
// listener PLAINTEXT on the given port, and other containers use the listener BROKER.
func kraftEnv(port, broker string) map[string]string {
	return commonEnv(map[string]string{
		"CLUSTER_ID":                           "4L6g3nShT-eMCtK--X86sw",
		"KAFKA_NODE_ID":                        "1",
		"KAFKA_PROCESS_ROLES":                  "broker,controller",
		"KAFKA_CONTROLLER_LISTENER_NAMES":      "CONTROLLER",
		"KAFKA_CONTROLLER_QUORUM_VOTERS":       "1@localhost:9094",
		"KAFKA_LISTENERS":                      "BROKER://0.0.0.0:" + broker + ",CONTROLLER://0.0.0.0:9094,PLAINTEXT://0.0.0.0:" + port,
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"KAFKA_INTER_BROKER_LISTENER_NAME":     "BROKER",
	})
}

// zookeeperEnv returns the environment variables for a ZooKeeper-based broker (before Kafka 4.0).
func zookeeperEnv(port, broker string) map[string]string {
	return commonEnv(map[string]string{
		"KAFKA_LISTENERS":                      "PLAINTEXT://0.0.0.0:" + port + ",BROKER://0.0.0.0:" + broker,
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
		"KAFKA_INTER_BROKER_LISTENER_NAME":     "BROKER",
	})
}

const (
	kraftReady = `Transitioning from RECOVERY to RUNNING`
	started    = `Kafka Server started`
	zkReady    = `\[KafkaServer id=\d+\] started`

	formatted   = "Formatting metadata directory"
	noZooKeeper = "no ZooKeeper was started"
)

// startZooKeeper holds the shell commands that start ZooKeeper in the container. Startup scripts for
// Kafka versions before 4.0 contain these commands.
var startZooKeeper = joinLines(
	"echo 'clientPort=2181' > zookeeper.properties",
	"echo 'dataDir=/var/lib/zookeeper/data' >> zookeeper.properties",
	"echo 'dataLogDir=/var/lib/zookeeper/log' >> zookeeper.properties",
	"zookeeper-server-start zookeeper.properties &",
	"export KAFKA_ZOOKEEPER_CONNECT='localhost:2181'",
)

// formatInConfigure holds shell commands that edit the image's configure script, so that this script
// also formats the data directory.
var formatInConfigure = joinLines(
	"sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure",
	`echo 'kafka-storage format --ignore-formatted -t "4L6g3nShT-eMCtK--X86sw" -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure`,
)

func formatAdvertisedListenersEnv(mapped, broker string) string {
	return "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://" + mapped + ",BROKER://" + broker + "\n"
}

// testcontainersJavaSpecs returns the startup sequences of the three Kafka modules of testcontainers-java: one
// for Apache's image, and a current and an older one for Confluent's image.
func testcontainersJavaSpecs() map[string]containerStartupSpec {
	const script = "/tmp/testcontainers_start.sh"
	wait := []string{"sh", "-c", buildWaitAndRunScriptCommand("-f", script, script)}
	modern := func(run string) containerStartupSpec {
		return containerStartupSpec{
			env: kraftEnv("9092", "9093"), command: wait, port: "9092/tcp", script: script, mode: 0o777, waits: kraftReady,
			body: func(mapped, hostname, _ string) string {
				return "#!/bin/bash\n" + formatAdvertisedListenersEnv(mapped, hostname+":9093") + run + "\n"
			},
		}
	}
	older := func(env map[string]string, waits, first, prints string) containerStartupSpec {
		return containerStartupSpec{
			env: env, entrypoint: wait[:1], command: wait[1:], port: "9093/tcp", script: script, mode: 0o777, waits: waits,
			prints: prints,
			body: func(mapped, hostname, _ string) string {
				return "#!/bin/bash\n" + formatAdvertisedListenersEnv(mapped, hostname+":9092") + first +
					"echo '' > /etc/confluent/docker/ensure\n/etc/confluent/docker/run\n"
			},
		}
	}
	// The module for Node.js prints a line before its loop, and copies the script when it has seen that line.
	node := older(kraftEnv("9093", "9092"), kraftReady, "", "")
	node.command = []string{"-c", "echo 'Waiting for script...'; " + wait[2]}
	return map[string]containerStartupSpec{
		"java apache/kafka":                     modern("/etc/kafka/docker/run"),
		"java confluentinc/cp-kafka":            modern("/etc/confluent/docker/run"),
		"java before 1.20, KRaft":               older(kraftEnv("9093", "9092"), kraftReady, formatInConfigure, formatted),
		"java before 1.20, ZooKeeper":           older(zookeeperEnv("9093", "9092"), zkReady, startZooKeeper, noZooKeeper),
		"node confluentinc/cp-kafka, plaintext": node,
	}
}

// testcontainersPythonSpecs returns the startup sequences of testcontainers-python. Their script finds the
// broker's address with "hostname -i".
func testcontainersPythonSpecs() map[string]containerStartupSpec {
	const script = "/tc-start.sh"
	of := func(env map[string]string, waits, first, prints string) containerStartupSpec {
		return containerStartupSpec{
			env: env, command: []string{"sh", "-c", buildWaitAndRunScriptCommand("-f", script, "sh "+script)}, port: "9093/tcp",
			script: script, mode: 0o644, waits: waits, prints: prints,
			body: func(mapped, _, _ string) string {
				return "#!/bin/bash\n" + first + formatAdvertisedListenersEnv(mapped, "$(hostname -i):9092") +
					". /etc/confluent/docker/bash-config\n/etc/confluent/docker/configure\n/etc/confluent/docker/launch\n"
			},
		}
	}
	env := kraftEnv("9093", "9092")
	env["CLUSTER_ID"] = "MkU3OEVBNTcwNTJENDM2Qk"
	return map[string]containerStartupSpec{
		"python KRaft":     of(env, started, formatInConfigure, formatted),
		"python ZooKeeper": of(zookeeperEnv("9093", "9092"), zkReady, startZooKeeper, noZooKeeper),
	}
}

// testcontainersDotnetSpecs returns the startup sequences of testcontainers-dotnet. Their advertised.listeners
// value ends with a comma.
func testcontainersDotnetSpecs() map[string]containerStartupSpec {
	const script = "/testcontainers.sh"
	of := func(run string) containerStartupSpec {
		return containerStartupSpec{
			env: kraftEnv("9092", "9093"), entrypoint: []string{"/bin/sh", "-c"}, command: []string{buildWaitAndRunScriptCommand("-f", script, script)},
			port: "9092/tcp", script: script, mode: 0o755, waits: kraftReady,
			body: func(mapped, _, ip string) string {
				return "#!/bin/bash\nexport KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://" + mapped + ",BROKER://" + ip + ":9093,\nexec " + run + "\n"
			},
		}
	}
	return map[string]containerStartupSpec{
		".NET apache/kafka":          of("/etc/kafka/docker/run"),
		".NET confluentinc/cp-kafka": of("/etc/confluent/docker/run"),
	}
}

// testcontainersRustSpecs returns the steps that testcontainers-rs uses to start the apache/kafka
// image. The start script is written to /opt/kafka with the permissions of the container's user.
func testcontainersRustSpecs() map[string]containerStartupSpec {
	const script = "/opt/kafka/testcontainers_start.sh"
	return map[string]containerStartupSpec{"rust apache/kafka": {
		env: kraftEnv("9092", "9093"), entrypoint: []string{"bash"},
		command: []string{"-c", buildWaitAndRunScriptCommand("-f", script, "chmod 755 "+script+" && "+script)},
		port:    "9092/tcp", script: script, byUser: true, waits: started,
		body: func(mapped, _, _ string) string {
			return "#!/usr/bin/env bash\n" + formatAdvertisedListenersEnv(mapped, "localhost:9093") + "/etc/kafka/docker/run \n"
		},
	}}
}

// strimziContainerSpecs returns the startup sequence of Strimzi's test container. Its script writes
// a server.properties file and calls Kafka's scripts by relative paths.
//
// Strimzi gives the script the file mode 700 in decimal, which is 0o1274. With this mode, the file's
// group may execute the script, but the file's owner may not.
func strimziContainerSpecs() map[string]containerStartupSpec {
	const script = "/testcontainers_start.sh"
	return map[string]containerStartupSpec{"strimzi": {
		command: []string{"sh", "-c", buildWaitAndRunScriptCommand("-x", script, script)},
		port:    "9092/tcp", script: script, mode: 700, waits: kraftReady, prints: formatted,
		body: func(mapped, hostname, _ string) string {
			const file = "/opt/kafka/config/kraft/server.properties"
			return "#!/bin/bash\ncat > " + file + " <<EOF\n" + joinLines(
				"process.roles=broker,controller", "node.id=1", "broker.id=1",
				"listeners=PLAINTEXT://0.0.0.0:9092,BROKER1://0.0.0.0:9091,CONTROLLER://0.0.0.0:9094",
				"advertised.listeners=PLAINTEXT://"+mapped+",BROKER1://"+hostname+":9091",
				"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKER1:PLAINTEXT,CONTROLLER:PLAINTEXT",
				"inter.broker.listener.name=BROKER1", "controller.listener.names=CONTROLLER",
				"controller.quorum.voters=1@localhost:9094", "log.dirs=/tmp/default-log-dir",
				"offsets.topic.replication.factor=1", "group.initial.rebalance.delay.ms=0",
			) + "EOF\n" +
				"bin/kafka-storage.sh format -t=\"4L6g3nShT-eMCtK--X86sw\" -c " + file + "\n" +
				"bin/kafka-server-start.sh " + file + "\n"
		},
	}}
}

// allTestcontainersSpecs returns the startup sequences of all Testcontainers modules by name.
func allTestcontainersSpecs() map[string]containerStartupSpec {
	out := map[string]containerStartupSpec{}
	for _, some := range []map[string]containerStartupSpec{testcontainersJavaSpecs(), testcontainersPythonSpecs(), testcontainersDotnetSpecs(), testcontainersRustSpecs(), strimziContainerSpecs()} {
		maps.Copy(out, some)
	}
	return out
}
