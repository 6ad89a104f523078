package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/config"
)

// testCluster is a cluster with the topic "orders", whose six partitions have 1.25 MiB each.
type testCluster struct {
	*brokertest.Cluster

	t  *testing.T
	cl *client.Client
}

const (
	orderCount = 6 * 20
	slowly     = " --apply --throttle 100KiB" // A partition takes 13 s.
)

// inCluster runs a test on a cluster whose orders are on the given brokers.
func inCluster(t *testing.T, nodes int, replicas []int32, test func(testCluster), options ...brokertest.Option) {
	synctest.Test(t, func(t *testing.T) {
		c := testCluster{Cluster: brokertest.Start(t, append(options, brokertest.Nodes(nodes))...), t: t}
		c.cl, _ = client.NewClient(30*time.Second, kgo.SeedBrokers(c.Addrs()...), kgo.Dialer(c.Dial))
		defer c.cl.Close()
		topic := kmsg.CreateTopicsRequestTopic{Topic: "orders", NumPartitions: -1, ReplicationFactor: -1}
		for n := range int32(6) {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: n, Replicas: replicas})
		}
		if _, err := c.Do(t.Context(), &kmsg.CreateTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}); err != nil {
			t.Fatal(err)
		}
		c.WaitForTopic("orders")
		for i := range int32(orderCount) {
			c.Produce("orders", brokertest.Record{Partition: i % 6, Value: make([]byte, 64<<10)})
		}
		test(c)
		if got := len(c.Records("orders")); got != orderCount {
			t.Errorf("%d of %d records are left", got, orderCount)
		}
		if left := c.throttles(); len(left) > 0 {
			t.Errorf("throttles are left: %v", left)
		}
	})
}

// wait lets time pass in the bubble.
func (testCluster) wait(d time.Duration) { time.Sleep(d) }

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func (c testCluster) try(ctx context.Context, dial dialFunc, line string) (string, error) {
	// A real command needs a moment to start. Without it, a broker may not have applied what the test did last.
	c.wait(time.Millisecond)
	var out strings.Builder
	cmd := clusterCommand(&app{bootstrap: c.Addr(), timeout: 30 * time.Second, dial: dial})
	cmd.SetArgs(strings.Fields(line))
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SilenceUsage = true
	err := cmd.ExecuteContext(ctx)
	return out.String(), err
}

// run runs `moldau cluster LINE`, and checks its exit code and output.
func (c testCluster) run(line string, code int, patterns ...string) string {
	c.t.Helper()
	out, err := c.try(c.t.Context(), c.Dial, line)
	if ExitCode(err) != code {
		c.t.Errorf("%s: exit code %d, want %d:\n%s", line, ExitCode(err), code, out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out) {
			c.t.Errorf("%s: no %q in:\n%s", line, pattern, out)
		}
	}
	return out
}

// inBackground starts work, and returns when partitions have been moving for a moment.
func (c testCluster) inBackground(work func()) (wait func()) {
	var running sync.WaitGroup
	running.Go(work)
	time.Sleep(5 * time.Second)
	if len(c.moves()) == 0 || len(c.throttles()) != 4 {
		c.t.Errorf("the moves are %v, and the throttles %v", c.moves(), c.throttles())
	}
	return running.Wait
}

func (c testCluster) moves() []client.Reassignment {
	moves, err := c.cl.ListReassignments(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return moves
}

func (c testCluster) throttles() (set []string) {
	time.Sleep(time.Second) // For all brokers to hear of a change.
	found, err := c.cl.ReadSettings(c.t.Context(), client.AnyBroker, []client.Resource{client.AllBrokers, client.TopicResource("orders")},
		slices.Concat(config.ThrottleRates, config.ThrottleLists)...)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, settings := range found {
		for name, s := range settings {
			if s.IsOwn {
				set = append(set, name+"="+s.Value)
			}
		}
	}
	return set
}

// wantReplicas checks how many replicas of the orders each broker has, and that none moves.
func (c testCluster) wantReplicas(want ...int) {
	c.t.Helper()
	time.Sleep(time.Second)
	m, err := c.cl.ReadMetadata(c.t.Context(), client.AnyBroker, []string{"orders"})
	if err != nil {
		c.t.Fatal(err)
	}
	got := make([]int, len(want))
	for _, p := range m.Topics[0].Partitions {
		for _, id := range p.Replicas {
			got[id-1]++
		}
	}
	if !slices.Equal(got, want) || len(c.moves()) > 0 {
		c.t.Errorf("the brokers have %v replicas, want %v; the moves are %v", got, want, c.moves())
	}
}

func TestBalanceHasPreviewThrottleAndProgress(t *testing.T) {
	inCluster(t, 3, []int32{1}, func(c testCluster) {
		c.run("balance", 0, `1\. move 4 partitions, copying 5.0 MiB in about 1s at 50.0 MiB/s`, `\n1 +- +6 +2 `, "Add --apply")
		var report struct {
			Moves   []struct{ From, To []int32 }
			Applied bool
		}
		if err := json.Unmarshal([]byte(c.run("balance --format json", 0, `"rejected": \[\]`)), &report); err != nil || len(report.Moves) != 4 || report.Applied {
			c.t.Errorf("%+v, %v", report, err)
		}
		c.wantReplicas(6, 0, 0)
		began := time.Now()
		wait := c.inBackground(func() { c.run("balance"+slowly, 0, `\[#+\.+\] +\d\d% `, `100%  4 of 4 partitions`, "done") })
		c.run("status", ExitAtRisk, "0 partitions under-replicated", `orders +\d +\[1\] +\[2\] +[\d.]+ .*B of 1.3 MiB`)
		wait()
		if took := time.Since(began); took < 30*time.Second || took > 80*time.Second {
			c.t.Errorf("5 MiB from one broker at 100 KiB/s took %v", took)
		}
		c.wantReplicas(2, 2, 2)
		c.run("balance --apply", 0, "nothing to change")
	})
}

func TestInterruptCancelsTheMoves(t *testing.T) {
	inCluster(t, 3, []int32{1, 2}, func(c testCluster) {
		ctx, interrupt := context.WithCancel(c.t.Context())
		wait := c.inBackground(func() {
			if out, err := c.try(ctx, c.Dial, "drain 1"+slowly); err == nil || !strings.Contains(out, "cancelled 6 reassignments") {
				c.t.Errorf("%v:\n%s", err, out)
			}
		})
		interrupt()
		wait()
		if left := c.throttles(); len(left) > 0 {
			c.t.Errorf("throttles are left: %v", left)
		}
		c.wantReplicas(6, 6, 0)
		c.run("drain 1 --apply", 0)
		c.wantReplicas(0, 6, 6)
		c.run("balance", 0, "nothing to change", "broker 1 is cordoned")
	})
}

// deadConn is a connection of a process that can be killed.
type deadConn struct {
	net.Conn

	alive context.Context
}

func (c deadConn) Write(p []byte) (int, error) {
	if c.alive.Err() != nil {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

func TestControllerRemovesTheThrottleOfAKilledCommand(t *testing.T) {
	slow.Test(t)
	for name, failover := range map[string]bool{"the same controller": false, "the next controller": true} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, []int32{1}, func(c testCluster) {
				alive, kill := context.WithCancel(c.t.Context())
				wait := c.inBackground(func() {
					c.try(alive, func(ctx context.Context, network, address string) (net.Conn, error) {
						conn, err := c.Dial(ctx, network, address)
						return deadConn{conn, alive}, err
					}, "set-replication orders 2"+slowly)
				})
				kill()
				wait()
				if controller := c.Controller(); failover {
					c.Stop(controller)
					c.Restart(controller)
				}
				time.Sleep(15 * time.Second)
				if len(c.moves()) == 0 || len(c.throttles()) != 4 {
					c.t.Errorf("the moves are %v, and the throttles %v", c.moves(), c.throttles())
				}
				time.Sleep(2 * time.Minute)
				c.wantReplicas(6, 3, 3)
			})
		})
	}
}

func TestAnotherBrokerTakesOverFromADeadTarget(t *testing.T) {
	inCluster(t, 3, []int32{1}, func(c testCluster) {
		wait := c.inBackground(func() {
			c.run("drain 1 --broker-timeout 20s"+slowly, 0, "broker 3 is down", "cancelled 3 reassignments", "done")
		})
		c.Kill(3)
		wait()
		c.wantReplicas(0, 6, 0)
	})
}

func TestTwoOperatorsAtOnce(t *testing.T) {
	inCluster(t, 4, []int32{1, 2}, func(c testCluster) {
		var operators sync.WaitGroup
		for _, line := range []string{"drain 1", "drain 2", "balance"} {
			operators.Go(func() { c.run(line+" --apply --throttle 1MiB", 0, "done") })
		}
		operators.Wait()
		c.wantReplicas(0, 0, 6, 6)
	})
}

func TestThrottleOfTheOperatorStays(t *testing.T) {
	inCluster(t, 3, []int32{1}, func(c testCluster) {
		change := func(value *string) {
			if err := c.cl.ChangeSettings(c.t.Context(), client.SettingChanges{client.AllBrokers: {config.ThrottleRates[0]: value}}); err != nil {
				c.t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		change(new("1000000"))
		c.run("balance --apply", 0, "its own leader.replication.throttled.rate=1000000 applies")
		time.Sleep(time.Minute)
		if got := fmt.Sprint(c.throttles()); got != "[leader.replication.throttled.rate=1000000]" {
			c.t.Errorf("the throttles are %s", got)
		}
		change(nil)
	})
}

func TestRefusalsChangeNothing(t *testing.T) {
	inCluster(t, 4, []int32{1, 2, 3}, func(c testCluster) {
		c.run("set-replication orders 1 --apply", 1, "orders-0 .and 5 more of orders. +1 replicas are fewer than its min.insync.replicas of 2")
		c.run("set-replication orders 5 --apply", 1, "orders-0: it needs 5 brokers")
		c.run("drain 1 --apply", 1, `orders-0: it is in the racks \["" "a"\]`)
		c.run("drain 9", ExitNotThere)
		c.run("set-replication none 2", ExitNotThere)
		c.run("drain x", ExitUsage)
		c.run("balance --throttle 50", ExitUsage, "unit")
		c.run("replace 2 --with 2", 1, "another broker")
		c.wantReplicas(6, 6, 6, 0)
		if out := c.run("balance", 0); strings.Contains(out, "cordoned") {
			c.t.Errorf("a refused drain has cordoned its broker:\n%s", out)
		}
		c.run("set-replication orders 2 --apply", 0)
		c.wantReplicas(6, 3, 3, 0)
	}, brokertest.NodeConfig(1, "broker.rack=a"), brokertest.Config("min.insync.replicas=2"))
}

func TestGrowRaisesReplicasAndMinISR(t *testing.T) {
	inCluster(t, 3, []int32{1}, func(c testCluster) {
		c.cl.FindTxnCoordinators(c.t.Context(), "writer")
		c.WaitForTopic("__transaction_state")
		c.run("", 0, "risk: __transaction_state, orders have one replica")
		c.run("status", ExitAtRisk, "would not survive")
		c.run("may-stop 1", 1, `cannot be stopped safely: orders-0 \(and 5 more of orders\) would have no leader`) // The internal topic may be on any node.
		c.run("grow --replication-factor 4", 1, "4 replicas need 4 brokers")
		c.run("grow --apply", 0, "(?s)move 7 partitions.*replicas=2 for the cluster",
			"broker 2 has transaction.state.log.replication.factor=1")
		c.wantReplicas(6, 6, 6)
		c.run("grow", 0, "nothing to change")
		c.run("status", 0)

		c.run("may-stop 1", 0, "node 1 can be stopped safely")
		c.run("may-stop 1 --permanent", 1, "orders-0 .* would lose a replica")
		c.Kill(3) // The controller may not know yet.
		c.run("may-stop 1", 1)
		time.Sleep(30 * time.Second)
		c.run("may-stop 1", 1, "would lose its majority", "orders-0 .* would have 1 replica in sync, but min.insync.replicas requires 2")
		c.run("may-stop 3 --format json", 0, `"may_stop": true`)
		var waiting sync.WaitGroup
		waiting.Go(func() { c.run("may-stop 1 --wait", 0) })
		time.Sleep(5 * time.Second)
		c.Restart(3)
		waiting.Wait()
	}, brokertest.Config("transaction.state.log.replication.factor=1", "min.insync.replicas=1"))
}

func TestGrowTakesTheTopicOfTheRegistryAlong(t *testing.T) {
	inCluster(t, 3, []int32{1}, func(c testCluster) {
		if _, err := c.cl.CreateTopic(c.t.Context(), 1, 1, map[string]*string{"min.insync.replicas": new("1")}, "shapes"); err != nil {
			c.t.Fatal(err)
		}
		c.WaitForTopic("shapes")
		c.run("grow --topic orders", 0, "move 7 partitions", "min.insync.replicas=2 for orders, shapes")
	}, brokertest.Config("moldau.registry.topic=shapes", "min.insync.replicas=1"))
}

// withFrozen returns a dialer for which a broker accepts connections, and never answers.
func (c testCluster) withFrozen(address string) dialFunc {
	return func(ctx context.Context, network, to string) (net.Conn, error) {
		if to != address {
			return c.Dial(ctx, network, to)
		}
		conn, _ := net.Pipe()
		return conn, nil
	}
}

func TestCommandsDoNotWaitForAFrozenBootstrapServer(t *testing.T) {
	inCluster(t, 3, []int32{1, 2, 3}, func(c testCluster) {
		frozen := c.Addrs()[0]
		c.Kill(1)
		time.Sleep(30 * time.Second)
		for line, want := range map[string]string{"status": "broker 1 is down", "may-stop 2": "would lose its majority", "balance": "broker 1 is down"} {
			began := time.Now()
			out, _ := c.try(c.t.Context(), c.withFrozen(frozen), line)
			if took := time.Since(began); took > 5*time.Second || !strings.Contains(out, want) {
				c.t.Errorf("%s took %v:\n%s", line, took, out)
			}
		}
		c.Restart(1)
	})
}

func TestGrowDoesNotCountAFrozenBroker(t *testing.T) {
	inCluster(t, 4, []int32{1}, func(c testCluster) {
		if out, _ := c.try(c.t.Context(), c.withFrozen(c.Addrs()[3]), "grow --brokers 4"); !strings.Contains(out, "only 3 of 4 brokers are up") {
			c.t.Error(out)
		}
	})
}

func TestRemoveKnowsThatAnUnregisteredNodeDoesNotRun(t *testing.T) {
	inCluster(t, 4, []int32{1}, func(c testCluster) {
		c.run("remove 4 --apply", 0, "node 4 is still running")
		c.Stop(4)
		if out := c.run("remove 4 --apply", 0, "unregister node 4"); strings.Contains(out, "node 4 is still running") {
			c.t.Error(out)
		}
	})
}

// A chart lowers the number of its brokers, and later raises it again.
func TestRemovedBrokerLeavesNothingBehind(t *testing.T) {
	inCluster(t, 4, []int32{1, 2, 4}, func(c testCluster) {
		c.run("remove 4 --apply", 0, "cordon broker 4", "node 4 is still running")
		c.run("remove 4 --stopped --apply", 1, "broker 4 is still running")
		var removing sync.WaitGroup
		removing.Go(func() { c.run("remove 4 --stopped --apply", 0, "unregister node 4") })
		c.wait(5 * time.Second)
		c.Stop(4)
		removing.Wait()
		c.wait(time.Second) // The controller answers before broker 1 has applied the change.
		if left, err := c.cl.RegisteredBrokers(c.t.Context(), 1); err != nil || len(left) != 3 {
			c.t.Errorf("the registered brokers are %v (%v), want three", left, err)
		}
		c.run("remove 4 --stopped --apply", 0)
		c.run("remove 7 --apply", ExitNotThere, "node 7")
		c.Restart(4)
		c.run("balance --apply", 0)
		c.wantReplicas(4, 5, 5, 4)
	})
}

func TestStatusLooksPastABrokerThatIsCutOff(t *testing.T) {
	inCluster(t, 3, []int32{1, 2, 3}, func(c testCluster) {
		for node := 1; node <= 3; node++ {
			c.Isolate(node)
			time.Sleep(30 * time.Second)
			c.run("status", 1, fmt.Sprintf("broker %d is down", node))
			c.Heal()
			time.Sleep(30 * time.Second)
		}
	})
}

func TestReplaceMovesTheReplicasOfADeadFixedVoter(t *testing.T) {
	inCluster(t, 4, []int32{1, 2, 3}, func(c testCluster) {
		c.Kill(1)
		time.Sleep(30 * time.Second)
		c.run("replace 1 --with 4 --apply", 0, "only the replicas move")
		c.Restart(1)
		c.run("drain 1", 0, `^1\. cordon broker 1.*\n\nThis is a preview`) // No move is left.
	})
}

func TestBalanceGivesARestartedBrokerItsLeadersBack(t *testing.T) {
	inCluster(t, 3, []int32{1, 2, 3}, func(c testCluster) {
		c.run("balance --apply", 0)
		c.Stop(2)
		c.Restart(2)
		c.wait(20 * time.Second)
		c.run("status", 0, `\n2 .* up +0 +6 `)
		c.run("balance --apply", 0)
		c.wait(time.Second)
		c.run("status", 0, `\n2 .* up +2 +6 `)
	})
}

func TestStatusRaisesNoAlarmAboutARemovedNode(t *testing.T) {
	inCluster(t, 4, []int32{1, 2}, func(c testCluster) {
		id := c.Controller()
		c.wait(time.Minute) // The active controller fetches nothing meanwhile.
		c.run(fmt.Sprintf("remove %d --apply", id), 0)
		for range 20 {
			c.run("", 0)
			c.wait(250 * time.Millisecond)
		}
		c.Stop(id)
		c.run(fmt.Sprintf("remove %d --stopped --apply", id), 0)
		c.wait(10 * time.Second)
		if out := c.run("", 0); strings.Contains(out, fmt.Sprintf("\n%d ", id)) {
			c.t.Errorf("node %d is still listed:\n%s", id, out)
		}
	})
}

func TestRefusalsNameAWayOnIfTheOnlyReplicaIsGone(t *testing.T) {
	inCluster(t, 4, []int32{4}, func(c testCluster) {
		c.Kill(4)
		c.wait(30 * time.Second)
		for _, line := range []string{"replace 4 --with 3 --apply", "remove 4 --apply", "drain 4", "recover --apply"} {
			c.run(line, 1, "delete the topic", "empty data directory")
		}
		c.Restart(4)
	})
}

func TestStatusNamesEachTopicAtRisk(t *testing.T) {
	inCluster(t, 3, []int32{1, 2, 3}, func(c testCluster) {
		c.CreateTopic("defaults", 1)
		c.run("status", 0)
		c.CreateTopic("alone", 1, "min.insync.replicas=1")
		c.CreateTopic("strict", 1, "min.insync.replicas=3")
		_, err := c.cl.CreateTopics(c.t.Context(), 1, 1, nil, "a", "b")
		mustNotFail(c.t, err)
		c.WaitForTopic("b")
		c.run("status", ExitAtRisk, "risk: a, b have one replica", "risk: alone has min.insync.replicas=1", "risk: strict has no more replicas")
		c.run("grow --topic alone --topic a --topic b --apply", 0)
		c.DeleteTopic("strict")
		c.run("status", 0)
	})
}

func TestOnlyReplicaTakesWritesWhileItMoves(t *testing.T) {
	inCluster(t, 3, []int32{1}, func(c testCluster) {
		c.run("balance", 0, "move 4 partitions")
		wait := c.inBackground(func() { c.run("drain 1"+slowly, 0) })
		c.Within(time.Second).Produce("orders", brokertest.Record{Value: []byte("during the move")})
		c.run("status", ExitAtRisk, "risk: orders has one replica")
		c.run("drain 1", 0, `\d\. wait for the ongoing reassignment of 6 partitions`)
		wait()
		c.wait(time.Second)
		_, err := c.cl.DeleteRecords(c.t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 1}}}) // inCluster counts the records.
		mustNotFail(c.t, err)
	})
}
