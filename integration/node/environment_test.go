package node

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

const (
	readyLine = "Transitioning from RECOVERY to RUNNING"
	clusterID = "4L6g3nShT-eMCtK--X86sw"
)

// TestEnvironment checks that the binary starts with the environment variables and start commands of
// each supported Kafka image. The broker must serve clients, print the log line that test harnesses
// wait for, and keep its data across kill -9. The test needs no container engine;
// integration/containers tests the same with the real image.
func TestEnvironment(t *testing.T) {
	for name, tc := range map[string]struct {
		env    func(port string) []string
		file   string                       // The content of the config file. PORT and DIR are placeholders.
		before func(file string) [][]string // Commands that run before the broker starts.
		serve  func(file string) []string
		prints string
	}{
		"apache/kafka": {
			env: func(port string) []string {
				return []string{
					"CLUSTER_ID=" + clusterID, "KAFKA_NODE_ID=1", "KAFKA_PROCESS_ROLES=broker,controller",
					"KAFKA_LISTENERS=HOST://127.0.0.1:" + port + ",CONTROLLER://127.0.0.1:0", "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
					"KAFKA_ADVERTISED_LISTENERS=HOST://127.0.0.1:" + port + ",",
					"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,HOST:PLAINTEXT",
					"KAFKA_INTER_BROKER_LISTENER_NAME=HOST", "KAFKA_CREATE_TOPICS=numbers:1:1", "MOLDAU_ZOOKEEPER_DISCOVERY=false",
				}
			},
			serve: func(string) []string { return []string{"serve", "--from-environment"} },
		},
		"confluentinc/cp-kafka by Testcontainers": {
			env: func(port string) []string {
				return []string{
					"CLUSTER_ID=" + clusterID, "KAFKA_NODE_ID=1", "KAFKA_PROCESS_ROLES=broker,controller",
					"KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094", "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
					"KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:" + port + ",CONTROLLER://127.0.0.1:0",
					"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT", "KAFKA_JMX_PORT=9101",
				}
			},
			before: func(file string) [][]string {
				return [][]string{
					{"environment", "--write-config", file},
					{"tool", "kafka-storage", "format", "--ignore-formatted", "-t", clusterID, "-c", file},
				}
			},
			serve:  func(file string) []string { return []string{"serve", "--from-environment", "--config", file} },
			prints: "Formatting metadata directory",
		},
		"bitnami/kafka": {
			env: func(port string) []string {
				return []string{
					"KAFKA_CFG_NODE_ID=0", "KAFKA_CFG_PROCESS_ROLES=controller,broker", "KAFKA_KRAFT_CLUSTER_ID=" + clusterID,
					"KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka:9093", "KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER",
					"KAFKA_CFG_LISTENERS=PLAINTEXT://127.0.0.1:" + port + ",CONTROLLER://127.0.0.1:0", "ALLOW_PLAINTEXT_LISTENER=yes",
					"KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
				}
			},
			serve: func(string) []string { return []string{"serve", "--from-environment"} },
		},
		"wurstmeister/kafka": {
			env: func(port string) []string {
				return []string{
					"KAFKA_BROKER_ID=-1", "KAFKA_ADVERTISED_HOST_NAME=127.0.0.1", "KAFKA_ADVERTISED_PORT=" + port, "KAFKA_PORT=" + port,
					"KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181", "KAFKA_CREATE_TOPICS=numbers:1:1",
					"MOLDAU_ZOOKEEPER_DISCOVERY=false", // No ZooKeeper runs here. ../zookeeper has the tests with one.
				}
			},
			serve:  func(string) []string { return []string{"serve", "--from-environment"} },
			prints: "[KafkaServer id=",
		},
		"Strimzi's container": {
			file: "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://127.0.0.1:PORT,CONTROLLER://127.0.0.1:0\n" +
				"controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9094\n" +
				"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\nlog.dirs=DIR\n",
			before: func(file string) [][]string {
				return [][]string{{"tool", "kafka-storage.sh", "format", "-t=" + clusterID, "-c", file, "--ignore-formatted"}}
			},
			serve:  func(file string) []string { return []string{"tool", "kafka-server-start.sh", file} },
			prints: "Formatting metadata directory",
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := integration.NewMoldauBroker(t)
			m.Address = integration.FindFreeAddr(t)
			_, port, err := net.SplitHostPort(m.Address)
			if err != nil {
				t.Fatal(err)
			}
			if tc.env != nil {
				m.Env = append(tc.env(port), "KAFKA_LOG_DIRS="+m.DataDir)
			}
			file := filepath.Join(t.TempDir(), "server.properties")
			text := strings.NewReplacer("PORT", port, "DIR", filepath.ToSlash(m.DataDir)).Replace(tc.file)
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
			start := func(times int) {
				if tc.before != nil {
					for _, args := range tc.before(file) {
						runCommand(t, m, args)
					}
				}
				m.StartProcess(t, tc.serve(file))
				m.Process.AwaitStartup(t, func() bool { return strings.Count(m.LogOutput(), readyLine) == times })
			}
			start(1)
			produceAndCheckNumbers(t, m.Address, 0, 100)
			m.Kill(t)
			start(2)
			produceAndCheckNumbers(t, m.Address, 100, 200)
			m.Stop(t)
			if log := m.LogOutput(); !strings.Contains(log, tc.prints) || !strings.Contains(log, "broker stopped") {
				t.Errorf("the log lacks %q or the clean end:\n%s", tc.prints, log)
			}
		})
	}
}

// runCommand runs the broker binary with args and waits until it exits. The output goes to the log of m.
func runCommand(t *testing.T, m *integration.MoldauBroker, args []string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), m.Bin, args...)
	cmd.Env = append(cmd.Environ(), m.Env...)
	cmd.Stdout, cmd.Stderr = &m.Log, &m.Log
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, m.Log.String())
	}
}

// produceAndCheckNumbers produces the numbers in [from, to). It then checks that the topic has all numbers in [0,
// to), in order.
func produceAndCheckNumbers(t *testing.T, addr string, from, to int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), integration.ReadyIn)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("numbers"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for i := from; i < to; i++ {
		cl.Produce(ctx, &kgo.Record{Topic: "numbers", Value: fmt.Append(nil, i)}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("number %d: %v", i, err)
			}
		})
	}
	if err := cl.Flush(ctx); err != nil {
		t.Fatal(err)
	}
	for next := 0; next < to; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("%d of %d numbers: %v", next, to, err)
		}
		for _, r := range fetches.Records() {
			if want := fmt.Sprint(next); string(r.Value) != want {
				t.Fatalf("number %d is %q", next, r.Value)
			}
			next++
		}
	}
}
